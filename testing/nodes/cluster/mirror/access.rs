//! ACLs, quotas, and a source that authenticates and authorizes its clients.

use std::fs;
use std::path::Path;

use milena_cluster::mirror::commands::MirrorCommand;
use milena_cluster::mirror::ledger::FenceMethod;
use milena_cluster::mirror::settings::LinkSettings;
use milena_harness::background::Background;
use milena_harness::command::{CommandLine, milena_at, stdout_of};
use milena_harness::files::files_ending;
use milena_harness::process::broker::until;
use milena_harness::process::cluster::free_ports;
use milena_harness::process::secure_node::SecureNode;
use milena_harness::process::serve;
use milena_harness::settings::{ANONYMOUS_ADMIN, AUTHORIZER};
use milena_reports::mirror::CheckScope;

use super::fixture::start;
use super::link::{Link, NAME, from};

const PASSWORD: &str = "correct-horse-battery";

#[test]
fn acls_and_quotas_follow_and_only_copied_ones_are_removed() {
    let [source, destination] = [(); 2].map(|()| start(1, &[AUTHORIZER, ANONYMOUS_ADMIN]));
    source.create("t", 1, 1, &[]);
    for (cluster, user) in [(&source, "alice"), (&destination, "carol")] {
        cluster.run(&format!("acl add {user} read --topic t"));
        cluster.run(&format!("quota set producer_byte_rate=1000 --user {user}"));
    }
    let settings = LinkSettings { copies_acls: true, copies_quotas: true, ..from(&source) };
    let _link = Link::create(&destination, settings);
    let lists = |user| ["acl list", "quota list"].map(|it| destination.run(it).contains(user));
    until("both are copied", || lists("alice") == [true; 2]);
    source.run("acl remove alice read --topic t");
    source.run("quota remove producer_byte_rate --user alice");
    until("both are removed", || lists("alice") == [false; 2]);
    assert_eq!(lists("carol"), [true; 2]);
}

/// Whether a file below the path contains the password.
fn has_password(path: &Path) -> bool {
    let bytes = fs::read(path).unwrap_or_default();
    String::from_utf8_lossy(&bytes).contains(PASSWORD)
        || files_ending(path, "").iter().any(|entry| has_password(entry))
}

/// Expects a hidden group, which holds the promotion back. Returns once the fence is lifted.
fn cancel_a_promotion_without_permissions(source: &SecureNode, link: &Link) {
    source.run("acl add mirror alter --cluster");
    let (topics, fence) = (Vec::new(), FenceMethod::ReadOnly);
    link.execute(MirrorCommand::Promote { link: NAME.into(), topics, fence });
    link.until_coordinator("the fence", |it| {
        it.promotion_wait.as_ref().is_some_and(|wait| wait.starts_with("the group offsets"))
    });
    source.run("acl remove mirror alter --cluster");
    source.run("acl remove mirror describe-configs --topic t --topic other --topic *");
    link.until_coordinator("the unreadable fence", |it| {
        it.promotion_wait.as_ref().is_some_and(|wait| wait.contains("DESCRIBE_CONFIGS"))
    });
    link.resume();
    link.until_coordinator("the fence is remembered", |it| {
        it.error.as_ref().is_some_and(|error| error.contains("may be left at the source"))
    });
    source.run("acl add mirror alter --cluster");
    until("the fence is lifted", || {
        link.topic("t").is_some_and(|it| it.entry.held_fence.is_none())
    });
}

#[test]
fn a_revoked_permission_stops_one_topic_of_a_secure_source_and_no_password_leaks() {
    let source = SecureNode::founder(&[]);
    let [credentials, data] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let file = credentials.path().join("source.properties");
    let add = format!("user add mirror --password-file - --client-config={}", file.display());
    source.run_with_input(&add, PASSWORD);
    source.run("topic create t other --partitions 1");
    source.run("acl add mirror read describe-configs --topic t --topic other");
    source.run("acl add mirror describe-configs describe --topic *");
    let write_both = || {
        source.run_with_input("topic produce t", "x\n");
        source.run_with_input("topic produce other", "x\n");
    };
    write_both();

    let address = format!("127.0.0.1:{}", free_ports(1)[0]);
    let listeners = format!("listeners=PLAINTEXT://{address}");
    let directory = format!("milena.mirror.config.dir={}", credentials.path().display());
    let mut command = serve(data.path(), &[&listeners, &directory]);
    let mut destination = Background::spawn(command.args(["--log-level", "debug"]));
    destination.until_started();
    let settings = LinkSettings {
        bootstrap: format!("127.0.0.1:{}", source.client_port),
        config_file: Some("source.properties".into()),
        ..LinkSettings::default()
    };
    let link = Link::create_at(&address, settings.clone());
    link.until_copied("t", 1);

    source.run("acl remove mirror read --topic t");
    link.until_stopped("t", "denied");
    write_both();
    link.until_copied("other", 2);
    source.run("acl add mirror read --topic t");
    link.until_copied("t", 2);

    let warnings = link.check(&settings, CheckScope::Link).warnings;
    assert!(warnings.iter().any(|it| it.contains("shows no group")), "{warnings:?}");
    source.run("acl add mirror describe --group g");
    source.run("topic consume t --group g --count 1");
    link.until_coordinator("the group", |it| it.group_count == 1 && it.offsets_wait.is_none());
    source.run("acl remove mirror describe --group g");
    link.until_coordinator("the hidden group", |it| {
        it.skipped_groups.contains_key("g") && it.offsets_wait.is_some()
    });

    cancel_a_promotion_without_permissions(&source, &link);
    write_both();

    // A wrong password that contains the right one shows what errors repeat.
    let properties = fs::read_to_string(&file).unwrap();
    fs::write(&file, properties.replace(PASSWORD, &format!("{PASSWORD}-2"))).unwrap();
    let rejected = link.check(&settings, CheckScope::Link);
    assert!(rejected.error.is_some());
    let export = stdout_of(&mut milena_at(&address, "export"));
    let reports = format!("{:?} {rejected:?}", link.reports());
    for text in [export, reports, destination.stdout(), destination.stderr()] {
        assert!(!text.contains(PASSWORD), "{text}");
    }
    assert!(!has_password(data.path()), "the data directory has the password");
}
