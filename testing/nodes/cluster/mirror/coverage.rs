//! What a link copies besides records, and how it reports the rest.

use milena_harness::command::{
    CommandLine, assert_contains, assert_exit, milena_line, stdout, stdout_of,
};
use milena_harness::process::broker::{keyed_with, now_ms, until, until_produced};
use milena_harness::process::cluster::Cluster;
use milena_harness::process::secure_node::SecureNode;
use milena_harness::settings::{ANONYMOUS_ADMIN, AUTHORIZER};
use milena_protocol::record::BatchOptions;

use super::fixture::{mirrored, start, until_equal, write};

fn create(source: &Cluster, destination: &Cluster, options: &str) -> String {
    destination.run(format!("mirror create dr --from {} {options}", source.address()).trim())
}

fn until_prints(cluster: &Cluster, line: &str, text: &str) {
    until(&format!("`{line}` prints {text}"), || stdout(&cluster.output(line)).contains(text));
}

#[test]
fn inherited_limits_are_copied_and_other_defaults_are_reported() {
    let defaults = [
        "log.message.timestamp.after.max.ms=9223372036854775807",
        "log.cleaner.max.compaction.lag.ms=77",
        "log.roll.ms=99000",
    ];
    let (source, destination) = (start(1, &defaults), start(1, &[]));
    source.create("t", 1, 1, &[]);
    assert_contains(&create(&source, &destination, ""), &["without segment.ms=99000."]);
    destination.assert_prints("topic describe t", &["max.compaction.lag.ms = 77"]);
    destination.run("mirror promote dr");
    let tomorrow = keyed_with(BatchOptions::default(), now_ms() + 86_400_000, &["a=1"]);
    assert_eq!(until_produced(&mut destination.connect(), "t", tomorrow).0, 0);
}

#[test]
fn differing_defaults_do_not_crowd_out_a_skipped_topic() {
    let (source, destination) = (start(1, &["log.roll.ms=99000"]), start(1, &[]));
    source.run("topic create a z");
    destination.run("topic create z");
    create(&source, &destination, "");
    until_prints(&destination, "mirror status dr", "topic a: it is copied without segment.ms");
    destination.assert_prints("mirror status dr", &["Not copied:\n  topic z:"]);
}

#[test]
fn an_unlisted_setting_is_removed_with_the_sources() {
    let (source, destination, _link) = mirrored(&[("milena.conditional.append", "optional")]);
    destination.assert_prints("topic describe t", &["conditional"]);
    source.run("topic alter t --unset milena.conditional.append");
    destination.run("mirror promote dr");
    assert!(!destination.run("topic describe t").contains("conditional"));
}

#[test]
fn a_topic_that_is_deleted_after_a_drill_is_copied_again() {
    let (source, destination, link) = mirrored(&[]);
    destination.run("mirror failover dr --topic t");
    write(&destination, "t", "drill=1");
    destination.assert_prints("mirror status dr", &["topic t: it is failed over"]);
    destination.run("topic delete t");
    link.until_copied("t", 1);
    until_equal(&source, &destination, "t");
}

#[test]
fn a_promoted_topic_that_is_deleted_is_reported() {
    let (source, destination) = (start(1, &[]), start(1, &[]));
    source.run("topic create a b");
    create(&source, &destination, "");
    destination.run("mirror promote dr --topic a");
    destination.run("topic delete a");
    for line in ["mirror status dr", "mirror verify dr", "cluster health"] {
        until_prints(&destination, line, "it was promoted and then deleted here");
    }
    destination.assert_fails("mirror verify dr", &["selected topics are not copied"]);
    destination.run("mirror verify dr --topic b");
}

#[test]
fn patterns_can_be_listed_with_commas_and_one_without_a_match_is_named() {
    let (source, destination) = (start(1, &[]), start(1, &[]));
    source.run("topic create a bb c");
    let created = create(&source, &destination, "--exclude-topics a,b{1,2},typo");
    assert_contains(&created, &["created: 1 topic", "--exclude-topics 'typo' matches nothing"]);
}

#[test]
fn create_status_health_and_promote_name_what_an_application_lacks() {
    let (source, destination) = (start(1, &[]), start(1, &[]));
    source.run("topic create in app-store-changelog unrelated --partitions 1");
    write(&source, "in", "a=1");
    source.run("topic consume in --group app --exit");
    let line = "topic app-store-changelog: group app: it uses this topic";
    let created = create(&source, &destination, "--topics in");
    assert!(created.contains(line) && !created.contains("unrelated"), "{created}");
    until_prints(&destination, "mirror status dr", line);
    until_prints(&destination, "cluster health", "app-store-changelog of link dr");
    assert_exit(&destination.output("mirror promote dr"), 0, &[line]);
}

#[test]
fn a_mirror_is_marked_until_it_is_promoted() {
    let (_source, destination, _link) = mirrored(&[]);
    destination.assert_prints("topic list", &["MIRROR OF LINK", "dr"]);
    destination.assert_prints("topic describe t", &["read-only; see `milena mirror status dr`"]);
    assert_eq!(destination.json("topic list")[0]["mirror_link"], "dr");
    destination.run("mirror promote dr");
    assert!(!destination.run("topic list").contains("MIRROR"));
}

#[test]
fn schemas_acls_quotas_and_passwords_are_named_until_they_are_here() {
    let [source, destination] = [(); 2].map(|()| start(1, &[AUTHORIZER, ANONYMOUS_ADMIN]));
    let add_user = |it: &Cluster| it.run_with_input("user add alice --password-file -", "a-secret");
    source.create("t", 1, 1, &[]);
    source.create("_schemas", 1, 1, &[("cleanup.policy", "compact")]);
    source.run("acl add alice read --topic t");
    source.run("quota set producer_byte_rate=1000 --user alice");
    add_user(&source);
    let lines = ["lacks these schemas", "without --acls", "without --quotas", "alice"];
    assert_contains(&create(&source, &destination, "--topics t"), &lines);
    until_prints(&destination, "mirror status dr", "no password here: alice");
    destination.assert_prints("mirror status dr", &lines);
    add_user(&destination);
    destination.run("mirror alter dr --topics t,_schemas --acls --quotas");
    until("the report is empty", || !destination.run("mirror status dr").contains("Not copied"));
}

#[test]
fn create_warns_that_a_destination_without_an_authorizer_takes_no_acls() {
    let (source, destination) = (start(1, &[AUTHORIZER, ANONYMOUS_ADMIN]), start(1, &[]));
    let printed = create(&source, &destination, "--acls --dry-run");
    assert_contains(&printed, &["cannot be copied: in this cluster"]);
}

#[test]
fn hidden_mirrors_are_neither_reported_as_missing_nor_as_promoted() {
    let (source, destination) = (start(1, &[]), SecureNode::founder(&[]));
    let file = destination.file("operator.properties").display().to_string();
    source.run("topic create a b");
    let add = format!("user add operator --password-file - --client-config={file}");
    destination.run_with_input(&add, "a-secret");
    destination.run("acl add operator alter --cluster");
    let line = format!("mirror create dr --from {} --command-config {file}", source.address());
    let printed = stdout_of(&mut milena_line(&line));
    assert!(printed.contains("2 topics") && !printed.contains("do not exist"), "{printed}");
    let promotion = milena_line(&format!("mirror promote dr --command-config {file}")).output();
    assert_exit(&promotion.unwrap(), 1, &["needs DESCRIBE"]);
}

#[test]
fn health_does_not_name_the_quotas_that_differ() {
    let (source, destination) = (start(1, &[]), start(1, &[]));
    source.run("quota set producer_byte_rate=1000 --user alice");
    destination.run("quota set producer_byte_rate=2000 --user alice");
    assert_contains(&create(&source, &destination, "--quotas"), &["of user alice differs"]);
    until_prints(&destination, "cluster health", "ACLs or quotas differ");
    assert!(!stdout(&destination.output("cluster health")).contains("alice"));
}
