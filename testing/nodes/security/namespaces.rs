//! Teams in one cluster: limits, what owners may do, groups of users, and usage.

use std::fs;

use milena_harness::command::{CommandLine, assert_contains, assert_exit, stderr, succeeded};
use milena_harness::process::broker::until;
use milena_harness::process::cluster::Cluster;
use milena_harness::process::shell::Shell;
use milena_harness::rest_client::http_get;
use milena_harness::settings::HTTP;
use serde_json::Value;

/// Starts a node on which alice owns `pay`, through a group, and has created `pay.orders`.
fn with_owner(settings: &[&str]) -> Shell {
    let shell = Shell::start_with(settings);
    shell.run("user group add pay-devs alice");
    shell.run("namespace create pay --owner Group:pay-devs --label cost_center=4711");
    let create = "topic create pay.orders --partitions 1";
    until(create, || shell.output_as("alice", create).status.success());
    shell
}

fn run_as(shell: &Shell, user: &str, line: &str) -> String {
    succeeded(shell.output_as(user, line))
}

fn json_as(shell: &Shell, user: &str, line: &str) -> Value {
    serde_json::from_str(&run_as(shell, user, &format!("{line} --json"))).unwrap()
}

#[test]
fn a_full_namespace_rejects_only_its_own_writes_until_it_has_room() {
    let cluster = Cluster::live(3, &[]);
    cluster.run("namespace create pay --limit disk=100kB");
    cluster.run("topic create pay.a pay.big shop.a --partitions 1");
    cluster.until_propagated();
    cluster.run_with_input("topic produce pay.big", format!("{}\n", "x".repeat(40_000)));
    let write = |topic: &str| cluster.output_with_input(&format!("topic produce {topic}"), "y\n");
    until("three replicas exceed the limit", || stderr(&write("pay.a")).contains("its disk limit"));
    succeeded(write("shop.a"));
    assert_eq!(cluster.run("topic consume pay.big --exit").len(), 40_001);
    cluster.until_prints("namespace describe pay", "rejects writes");
    cluster.run("topic delete pay.big");
    until("the namespace has room", || write("pay.a").status.success());
}

#[test]
fn a_full_namespace_takes_tombstones_up_to_a_reserve() {
    let shell = Shell::start();
    shell.run("namespace create pay --limit disk=1kB");
    shell.run("topic create pay.a --partitions 1 --config cleanup.policy=compact");
    let write = |value: &str| {
        let line = "topic produce pay.a --key-delimiter : --null";
        shell.output_with_input(line, format!("k:{value}\n"))
    };
    until("it is full", || stderr(&write(&"v".repeat(2000))).contains("its disk limit"));
    succeeded(write(""));
    let large = format!("{}:\n", "k".repeat(600_000));
    let line = "topic produce pay.a --key-delimiter : --null";
    (0..2).for_each(|_| drop(shell.run_with_input(line, &large)));
    until("the reserve is used up", || stderr(&write("")).contains("the reserve for tombstones"));
}

#[test]
fn an_owner_shares_its_topic_and_sees_who_uses_it() {
    let shell = with_owner(&[]);
    run_as(&shell, "alice", "topic produce pay.orders");
    run_as(&shell, "alice", "acl add bob read describe-configs --topic pay.orders");
    let read = "topic consume pay.orders --exit";
    until(read, || shell.output_as("bob", read).stdout == b"from alice\n");
    let described = &json_as(&shell, "alice", "topic describe pay.orders")[0];
    assert!(described["partitions"][0]["bytes"].as_u64() > Some(0), "{described}");
    let clients = described["usage"]["clients"].as_array().unwrap().iter();
    let mut uses =
        Vec::from_iter(clients.map(|it| format!("{} {}", it["principal"], it["direction"])));
    uses.sort();
    assert_eq!(uses, [r#""User:alice" "write""#, r#""User:bob" "read""#]);

    let shown = run_as(&shell, "bob", "topic describe pay.orders");
    assert_contains(&shown, &["size      unknown", "read      unknown"]);
    assert!(!shown.contains("alice"), "{shown}");
}

#[test]
fn an_owner_changes_and_sees_only_the_acls_of_its_namespace() {
    let shell = with_owner(&[]);
    shell.run("acl add bob read --topic shop.orders");
    for outside in
        ["read --topic shop.a", "read --topic pay --prefixed", "read --topic pay.a --deny"]
    {
        assert_exit(&shell.output_as("alice", &format!("acl add bob {outside}")), 1, &[]);
    }
    run_as(&shell, "alice", "acl add bob read --topic pay.orders");
    assert!(!run_as(&shell, "alice", "acl list").contains("shop"));
    run_as(&shell, "alice", "acl remove bob");
    let left = shell.run("acl list bob");
    assert!(left.contains("shop.orders") && !left.contains("pay.orders"), "{left}");
}

#[test]
fn an_owner_has_a_queue_with_its_dead_letters_and_sees_its_quota() {
    let shell = with_owner(&[]);
    shell.run("quota set --user Group:pay-devs producer_byte_rate=1000000");
    shell.run("quota set --user bob producer_byte_rate=2000000");
    run_as(&shell, "alice", "queue create pay.jobs");
    let produce = "topic produce dlq.pay.jobs -H __dlq.errors.topic=pay.jobs";
    run_as(&shell, "alice", produce);
    for sent in ["1 record sent back\n", "0 records sent back\n"] {
        assert_eq!(run_as(&shell, "alice", "topic dead-letters dlq.pay.jobs --send-back"), sent);
    }
    let quotas = run_as(&shell, "alice", "quota list");
    assert!(quotas.contains("Group:pay-devs") && !quotas.contains("bob"), "{quotas}");
}

#[test]
fn an_owner_undoes_a_deletion_unless_that_came_before_its_namespace() {
    let bucket = tempfile::tempdir().unwrap();
    fs::create_dir(bucket.path().join("b")).unwrap();
    let shell = with_owner(&[&format!("milena.tier.url=file://{}/b", bucket.path().display())]);
    run_as(&shell, "alice", "topic produce pay.orders");
    run_as(&shell, "alice", "topic delete pay.orders");
    run_as(&shell, "alice", "topic restore pay.orders");
    assert_eq!(run_as(&shell, "alice", "topic consume pay.orders --exit"), "from alice\n");

    shell.run("topic create shop.secret");
    shell.run_with_input("topic produce shop.secret", "x\n");
    shell.run("topic delete shop.secret");
    shell.run("namespace alter pay --prefix shop.");
    for line in ["topic restore shop.secret", "topic purge shop.secret --yes"] {
        assert_exit(&shell.output_as("alice", line), 1, &[]);
    }
    shell.run("topic restore shop.secret");
}

#[test]
fn a_dry_run_fails_for_a_user_whom_the_change_denies() {
    let bucket = tempfile::tempdir().unwrap();
    let shell = with_owner(&[&format!("milena.tier.url=file://{}", bucket.path().display())]);
    run_as(&shell, "alice", "topic produce pay.orders");
    shell.until_success("tier flush");
    shell.run("acl add bob alter --cluster");
    shell.run("acl add bob describe --topic * --group *");
    shell.run("acl add alice describe --cluster");
    shell.run("acl add alice read --group other");
    shell.run("topic create other");
    shell.run("acl add alice describe --topic other");
    shell.write("none.toml", "acl = []");
    shell.write(
        "own.toml",
        "[[acl]]\nprincipal = 'alice'\noperations = ['read']\ntopics = ['pay.a']",
    );
    let passes = |(user, line): &(&str, &str)| {
        shell.output_as(user, &format!("{line} --dry-run")).status.success()
    };
    let (copy, purge) = ("topic restore pay.orders --as pay.old", "topic purge pay.orders");
    let seek = "group seek pay.readers --topic pay.orders --to beginning";
    let denied = [
        ("bob", copy),
        ("bob", purge),
        ("bob", seek),
        ("alice", "group seek other --topic other --to beginning"),
        ("alice", "topic restore pay.orders --as other.old"),
        ("alice", "apply -f none.toml --prune acls"),
        ("alice", "apply -f own.toml"),
    ];
    let passed = Vec::from_iter(denied.into_iter().filter(passes));
    assert!(passed.is_empty(), "{passed:?}");
    for allowed in
        [("alice", copy), ("alice", purge), ("alice", seek), ("bob", "apply -f own.toml")]
    {
        assert!(passes(&allowed), "{allowed:?}");
    }
    assert!(!shell.run("acl list alice").contains("pay.a"));
}

#[test]
fn a_queue_takes_over_no_group_of_hidden_topics() {
    let shell = with_owner(&[]);
    shell.run("group config pay.jobs --set errors.deadletterqueue.topic.name=dlq.pay.jobs");
    shell.run("queue create shop.jobs --group pay.jobs");
    let created = shell.output_as("alice", "queue create pay.jobs --attempts 3");
    assert_exit(&created, 1, &["consumes other topics"]);
}

#[test]
fn acl_check_explains_defined_and_claimed_groups() {
    let shell = with_owner(&[]);
    let allowed = |who: &str| {
        shell.json(&format!("acl check {who} --topic pay.orders"))[0]["is_allowed"] == true
    };
    let cases = ["alice read", "bob read", "bob read --member-of pay-devs", "Group:pay-devs read"];
    assert_eq!(cases.map(allowed), [true, false, true, true]);
    shell.assert_prints("acl check alice read --topic pay.orders", &["Group:pay-devs has alice"]);
}

#[test]
fn a_later_user_of_the_same_name_inherits_no_group_and_no_namespace() {
    let shell = with_owner(&[]);
    shell.run("user add alice --generate");
    shell.run("namespace create shop --owner alice");
    shell.run("user remove alice");
    let all = [shell.run("user group list"), shell.run("namespace list"), shell.run("acl list")];
    assert!(!all.concat().contains("alice"), "{all:?}");
}

#[test]
fn unused_topics_are_those_without_a_writer_or_a_reader() {
    let shell = with_owner(&[]);
    shell.run("topic create pay.idle shop.idle");
    run_as(&shell, "alice", "topic produce pay.orders");
    let found = json_as(&shell, "alice", "topic unused");
    assert_eq!(found["topics"].as_array().map(Vec::len), Some(1), "{found}");
    assert_eq!(found["topics"][0]["name"], "pay.idle");
    shell.assert_fails("topic unused --since 30d", &["only known since"]);
}

#[test]
fn the_client_list_names_the_user_of_a_client_without_metrics() {
    let shell = Shell::with_topic("t");
    let _consumer = shell.spawn("topic consume t");
    shell.until_prints("client list", "User:ANONYMOUS");
}

#[test]
fn metrics_and_the_console_show_the_usage_of_a_namespace() {
    let shell = with_owner(&[HTTP, "http.authentication=optional"]);
    shell.run("namespace alter pay --limit partitions=10");
    run_as(&shell, "alice", "topic produce pay.orders");
    let page = http_get(&shell.node, "/console/namespaces/pay").body;
    assert_contains(&page, &["1 of 10", "Group:pay-devs", "cost_center = 4711"]);
    let metrics = http_get(&shell.node, "/metrics").body;
    for series in [
        "milena_namespace_bytes_in_total{namespace=\"pay\"",
        "milena_principal_bytes_in_total{principal=\"User:alice\"",
    ] {
        let line = metrics.lines().find(|line| line.starts_with(series));
        assert!(line.is_some_and(|line| !line.ends_with(" 0")), "{series}: {line:?}");
    }
}

#[test]
fn automatic_creation_takes_an_allowed_count_instead_of_the_default_of_the_broker() {
    let shell = Shell::start_with(&["num.partitions=1"]);
    shell.run("namespace create pay --rule partitions=3..");
    shell.run_with_input("topic produce pay.a", "x\n");
    assert_eq!(shell.json("topic describe pay.a")[0]["partitions"].as_array().unwrap().len(), 3);
}

#[test]
fn an_owner_reads_and_writes_only_its_own_notes_in_the_topic_that_all_share() {
    let shell = with_owner(&[]);
    let notes = "__milena_dead_letters";
    let settings = "-p 9 -c cleanup.policy=delete -c max.message.bytes=1000";
    run_as(&shell, "alice", &format!("topic create {notes} {settings}"));
    let described = &shell.json(&format!("topic describe {notes}"))[0];
    assert_eq!(described["partitions"].as_array().unwrap().len(), 1);
    shell.run("topic create shop.shared shop.hidden --partitions 1");
    shell.run("acl add alice read --topic shop.shared");
    let [own, shared, hidden] = ["pay.orders", "shop.shared", "shop.hidden"].map(|name| {
        shell.json(&format!("topic describe {name}"))[0]["id"].as_str().unwrap().to_owned()
    });
    let produce = format!("topic produce {notes} --key-delimiter :");
    let write = |(key, bytes): (String, usize)| {
        let note = format!("{key}:{}\n", "1".repeat(bytes));
        shell.output_as_with_input("alice", &produce, note).status.success()
    };
    let keys = [format!("{own} 1"), format!("{own} 00"), format!("{shared} 0"), "x 0".to_owned()];
    let (is_admitted, are_admitted) =
        (write((format!("{own} 0"), 2000)), keys.map(|it| write((it, 1))));
    shell.run_with_input(&produce, format!("{hidden} 0:2\n{own} 0:3\n"));
    shell.run_with_input(&produce, format!("{hidden} 0:4\n"));
    let read = run_as(&shell, "alice", &format!("topic consume {notes} --exit"));
    let read = read.replace(&"1".repeat(2000), "long");
    assert_eq!((is_admitted, are_admitted, &*read), (true, [false; 4], "long\n3\n"));
}

#[test]
fn the_bucket_limit_counts_what_has_been_uploaded() {
    let bucket = tempfile::tempdir().unwrap();
    let shell = with_owner(&[&format!("milena.tier.url=file://{}", bucket.path().display())]);
    shell.run("namespace alter pay --limit bucket=1kB");
    let usage = || shell.json("namespace describe pay")["usage"].clone();
    until("an empty topic has a size", || usage()["bucket_bytes"] == 0);
    shell.run_with_input("topic produce pay.orders", format!("{}\n", "x".repeat(2000)));
    shell.until_success("tier flush");
    until("it is full", || usage()["is_full"] == true);
    assert_exit(&shell.output_as("alice", "topic produce pay.orders"), 1, &["its bucket limit"]);
}

#[test]
fn a_trim_of_all_records_opens_a_full_namespace() {
    let shell = Shell::start();
    shell.run("namespace create pay --limit disk=10kB");
    shell.run("topic create pay.a --partitions 1");
    shell.run_with_input("topic produce pay.a", format!("{}\n", "x".repeat(20_000)));
    let is_full = || shell.json("namespace describe pay")["usage"]["is_full"] == true;
    until("it is full", is_full);
    shell.run("topic trim pay.a --all");
    until("it has room", || !is_full());
}

#[test]
fn a_removed_owner_keeps_only_the_acls_from_an_administrator() {
    let shell = with_owner(&[]);
    let grant = "acl add alice read --topic pay.orders";
    assert_exit(&shell.output_as("alice", grant), 1, &["as an owner of namespace pay"]);
    shell.run(grant);
    assert_exit(&shell.output("user group remove pay-devs alice"), 0, &["still has 1 ACL"]);
}
