//! ACLs and quotas across promotions and reversals. `mirror_access_sim` in `milena-cluster` has the
//! rules, and these show that real nodes apply them.

use milena_harness::command::{CommandLine, assert_contains, outcome};
use milena_harness::process::cluster::Cluster;
use milena_harness::settings::{ANONYMOUS_ADMIN, AUTHORIZER};

use super::fixture::start;
use super::link::{Link, NAME};

/// Two clusters, the first of which has the topics `t` and `u` and has run these commands.
fn clusters(commands: &[&str]) -> [Cluster; 2] {
    let clusters = [(); 2].map(|()| start(1, &[AUTHORIZER, ANONYMOUS_ADMIN]));
    clusters[0].run("topic create t u --partitions 1");
    run_all(&clusters[0], commands);
    clusters
}

fn run_all(cluster: &Cluster, commands: &[&str]) {
    for command in commands {
        cluster.run(command);
    }
}

/// Creates or reverses a link, and returns what the command prints.
fn follow(destination: &Cluster, verb: &str, source: &Cluster, options: &str) -> String {
    let line = format!("mirror {verb} {NAME} --from {} {options}", source.address());
    let (has_succeeded, text) = outcome(destination.output(&line));
    assert!(has_succeeded, "{text}");
    destination.run(&format!("mirror status {NAME} --wait"));
    text
}

/// A changed setting makes the link compare ACLs and quotas at once.
fn compare(destination: &Cluster) {
    destination.run(&format!("mirror alter {NAME} --connections 7"));
    Link::at(destination.address()).until_next_round();
}

fn promote(cluster: &Cluster, options: &str) {
    cluster.run(&format!("mirror promote {NAME} {options}"));
}

fn entries(cluster: &Cluster) -> String {
    cluster.run("acl list") + &cluster.run("quota list")
}

#[test]
fn what_is_revoked_before_or_after_a_reversal_stays_revoked() {
    let [old, new] = clusters(&[
        "acl add early read --topic t --group g",
        "acl add late read --topic t --group g",
        "quota set producer_byte_rate=1000 --user alice",
    ]);
    follow(&new, "create", &old, "--acls --quotas");
    promote(&new, "");
    new.run("acl remove early read --topic t --group g");
    new.run("quota set producer_byte_rate=2000 --user alice");
    let printed = follow(&old, "reverse", &new, "--acls --quotas");
    assert_contains(&printed, &["remove the ACL", "User:early", "of user alice to 2000"]);
    new.run("acl remove late read --topic t --group g");
    let expected = entries(&new);
    promote(&old, "");
    follow(&new, "reverse", &old, "--acls --quotas");
    assert_eq!([entries(&old), entries(&new)], [expected.as_str(); 2]);
}

#[test]
fn a_link_in_the_other_direction_says_that_it_yields() {
    let [east, west] = clusters(&[]);
    west.run("topic create w --partitions 1");
    follow(&west, "create", &east, "--acls");
    assert_contains(&follow(&east, "create", &west, "--acls"), &["copies them from this cluster"]);
}

#[test]
fn a_link_ends_with_its_last_topic_until_it_selects_more() {
    let [old, new] = clusters(&["acl add alice write --txn x --topic t"]);
    let expected = entries(&old);
    follow(&new, "create", &old, "--acls --exclude-topics next");
    promote(&new, "--topic t");
    promote(&new, "--topic u");
    run_all(&old, &["acl remove alice write --txn x", "topic create stray next"]);
    compare(&new);
    assert_eq!(entries(&new), expected);
    assert!(!new.run("topic list").contains("stray"));
    new.run(&format!("mirror alter {NAME} --exclude-topics stray"));
    new.until_prints("topic list", "next");
}

#[test]
fn a_reversal_removes_the_acl_of_the_fence() {
    let [old, new] = clusters(&["acl add alice write --topic *"]);
    let expected = entries(&old);
    follow(&new, "create", &old, "");
    promote(&new, "--fence acl");
    assert_ne!(entries(&old), expected);
    follow(&old, "reverse", &new, "");
    assert_eq!(entries(&old), expected);
}

#[test]
fn a_link_that_failed_over_topic_by_topic_stays_ended_when_another_takes_its_topics() {
    let [old, new] = clusters(&[]);
    follow(&new, "create", &old, "--acls");
    new.run(&format!("mirror failover {NAME} --topic t --topic u"));
    follow(&old, "reverse", &new, "");
    promote(&old, "");
    new.run(&format!("mirror reverse other --from {}", old.address()));
    assert_eq!(new.report(&format!("mirror status {NAME}"))["is_switched"], true);
}

#[test]
fn a_promotion_waits_while_copied_permissions_cannot_be_compared() {
    let old = start(1, &[AUTHORIZER, "allow.everyone.if.no.acl.found=true"]);
    let new = start(1, &[AUTHORIZER, ANONYMOUS_ADMIN]);
    old.create("t", 1, 1, &[]);
    run_all(&old, &["acl add ANONYMOUS all --cluster", "quota set producer_byte_rate=9 --user a"]);
    follow(&new, "create", &old, "--quotas");
    old.run("acl add ANONYMOUS describe --cluster --deny");
    let _promotion = new.spawn(&format!("mirror promote {NAME}"));
    Link::at(new.address()).until_coordinator("the wait", |it| {
        it.promotion_wait.as_ref().is_some_and(|wait| wait.contains("--quotas=false"))
    });
    new.run(&format!("mirror alter {NAME} --quotas=false"));
    new.assert_fails(&format!("mirror alter {NAME} --acls"), &["denies DESCRIBE"]);
    promote(&new, "");
}

#[test]
fn a_source_that_returns_after_a_failover_grants_nothing() {
    let [mut old, new] = clusters(&["acl add alice read --group g"]);
    follow(&new, "create", &old, "--acls");
    let frozen = old.node(1).pause();
    // This begins a comparison, which waits for the source.
    new.run(&format!("mirror alter {NAME} --connections 7"));
    new.run(&format!("mirror failover {NAME} --yes"));
    new.run("acl remove alice read --group g");
    frozen.resume();
    Link::at(new.address()).until_next_round();
    assert!(!entries(&new).contains("alice"), "the revoked ACL is back");
}
