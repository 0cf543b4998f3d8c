//! Mistakes that `milena topic restore` undoes, in a cluster whose only setting is its bucket.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};

use milena_harness::command::{CommandLine, assert_contains, stderr, succeeded};
use milena_harness::group_client::write_in_open_transaction;
use milena_harness::process::broker::{batch, now_ms, produce, until};
use milena_harness::process::cluster::Cluster;
use milena_harness::rest_client::{Reply, http_get, send_http};
use milena_harness::settings::HTTP;
use serde_json::json;

struct Shop {
    cluster: Cluster,
    root: tempfile::TempDir,
}

impl Shop {
    /// Starts a cluster whose topic `orders` has the records `a`, `b` and `c`.
    fn start(nodes: usize, more: &[&str]) -> Self {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("bucket")).unwrap();
        let url = format!("milena.tier.url=file://{}/bucket", root.path().display());
        let cluster = Cluster::live(nodes, &[&[url.as_str()], more].concat());
        cluster.run("topic create orders --partitions 1");
        cluster.run_with_input("topic produce orders", "a\nb\nc\n");
        Self { cluster, root }
    }

    fn records(&self, topic: &str) -> String {
        self.cluster.run(&format!("topic consume {topic} --exit --format %o=%s,"))
    }

    /// Lets the group `billing` read one record, and saves its offset.
    fn read_one(&self) {
        self.cluster.run("group seek billing --topic orders --to 1");
        self.cluster.until_success("tier flush");
    }

    fn unread(&self, topic: &str) -> String {
        self.cluster.run(&format!("topic consume {topic} --group billing --exit --format %s,"))
    }

    fn set_store_away(&self, is_away: bool) {
        let [bucket, away] = ["bucket", "away"].map(|name| self.root.path().join(name));
        if is_away { fs::rename(bucket, away) } else { fs::rename(away, bucket) }.unwrap();
    }
}

/// Returns a time after all earlier records and saved offsets, and before all later ones.
fn between_writes() -> i64 {
    let time = now_ms() + 1;
    until("the next millisecond", || now_ms() > time);
    time
}

#[test]
fn a_deleted_topic_returns_with_its_last_records_and_its_offsets() {
    let shop = Shop::start(3, &[]);
    shop.cluster.run("group seek billing --topic orders --to 1");
    shop.cluster.run_with_input("topic produce orders", "d\n");
    assert_contains(&stderr(&shop.cluster.output("topic delete orders")), &["can be undone for"]);
    shop.cluster.until_propagated();
    shop.cluster.assert_prints("topic restore orders", &["orders restored", "billing"]);
    assert_eq!(shop.records("orders"), "0=a,1=b,2=c,3=d,");
    assert_eq!(shop.unread("orders"), "b,c,d,");
}

#[test]
fn a_trim_is_undone_in_a_copy_that_ends_at_a_time() {
    let shop = Shop::start(3, &[]);
    shop.read_one();
    let time = between_writes();
    shop.cluster.run_with_input("topic produce orders", "bad\n");
    shop.cluster.run("group seek billing --topic orders --to end");
    shop.cluster.run("topic trim orders --all");
    shop.cluster.until_success("tier flush");

    let restore = format!("topic restore orders --as old --until {time}");
    let preview = shop.cluster.json(&format!("{restore} --dry-run"));
    assert_eq!(preview["offsets"][0]["end_offset"], 3);
    assert_eq!(preview["groups"][0]["offsets"], json!({ "0": 1 }));
    assert!(!shop.cluster.run("topic list").contains("old"));
    assert_eq!(shop.cluster.json(&restore)["offsets"], preview["offsets"]);
    assert_eq!(shop.records("old"), "0=a,1=b,2=c,");
    assert_eq!(shop.unread("old"), "b,c,");

    shop.cluster.run("topic restore orders --as whole");
    assert_eq!(shop.records("whole"), "0=a,1=b,2=c,3=bad,");
    assert_eq!(shop.unread("whole"), "b,c,bad,", "the group may have jumped over the trim");
    assert_eq!(shop.records("orders"), "");
}

#[test]
fn a_deletion_under_a_running_producer_keeps_every_acknowledged_record() {
    let shop = Shop::start(3, &["auto.create.topics.enable=false"]);
    let (mut connection, is_deleted) =
        (shop.cluster.leader("orders").connect(), AtomicBool::new(false));
    let end = std::thread::scope(|scope| {
        let producer = scope.spawn(|| {
            let mut end = 0;
            while !is_deleted.load(Ordering::Relaxed) {
                let response = produce(&mut connection, "orders", batch(&[now_ms()]), -1);
                if response.error_code.is_none() {
                    end = response.base_offset.0 + 1;
                }
            }
            end
        });
        let deleted = shop.cluster.output("topic delete orders");
        is_deleted.store(true, Ordering::Relaxed);
        succeeded(deleted);
        producer.join().unwrap()
    });
    shop.cluster.until_propagated();
    let restored = shop.cluster.json("topic restore orders --dry-run");
    assert!(
        end > 3 && restored["offsets"][0]["end_offset"].as_i64() >= Some(end),
        "{end}: {restored}"
    );
}

#[test]
fn a_mistaken_retention_is_undone_over_http() {
    let shop = Shop::start(1, &[HTTP, "remote.log.manager.task.interval.ms=100"]);
    shop.cluster.run("topic alter orders --set retention.ms=1s --yes");
    until("the records expire", || shop.records("orders").is_empty());
    let node = shop.cluster.nodes[0].process();
    let cluster = http_get(node, "/v3/clusters").json()["data"][0]["cluster_id"].clone();
    let path = format!("/v3/clusters/{}/topics/orders/records:restore", cluster.as_str().unwrap());
    let dry_run = r#"{"new_topic_name": "old", "validate_only": true}"#;
    assert_eq!(Reply::read(send_http(node, "", ("POST", &path), dry_run)).status, 200);
    shop.cluster.assert_fails("topic restore old --resume", &["No restore has created"]);
    let reply = Reply::read(send_http(node, "", ("POST", &path), r#"{"new_topic_name": "old"}"#));
    let (status, restored) = (reply.status, reply.json());
    assert_eq!((status, &restored["partitions"][0]["latest_offset"]), (200, &json!(3)));
    assert_eq!(shop.records("old"), "0=a,1=b,2=c,");
}

#[test]
fn a_deleted_topic_is_copied_while_a_new_one_has_its_name() {
    let shop = Shop::start(1, &[]);
    shop.cluster.run("topic delete orders");
    shop.cluster.run("topic create orders --partitions 1");
    shop.cluster.run_with_input("topic produce orders", "new\n");
    shop.cluster.assert_fails("topic restore orders", &["--as"]);
    shop.cluster.assert_prints("topic restore orders --as old", &["from the deleted topic"]);
    assert_eq!(shop.records("old"), "0=a,1=b,2=c,");
    assert_eq!(shop.records("orders"), "0=new,");
}

#[test]
fn a_switch_off_is_undone_after_the_deletion_of_its_topic() {
    let shop = Shop::start(1, &[]);
    shop.cluster.run("tier flush");
    let off = "--set remote.storage.enable=false --set remote.log.delete.on.disable=true";
    shop.cluster.run(&format!("topic alter orders {off} --set milena.undo.ms=7200000 --yes"));
    shop.cluster.run("topic delete orders");
    let status = shop.cluster.json("tier status");
    let deleted = status["deleted_topics"].as_object().and_then(|it| it.values().next());
    let remaining = deleted.and_then(|it| it["remaining_seconds"].as_i64());
    assert!(remaining.is_some_and(|it| it <= 7200), "{status}");
    shop.cluster.run("topic restore orders");
    assert_eq!(shop.records("orders"), "0=a,1=b,2=c,");
}

#[test]
fn nothing_is_removed_that_the_bucket_lacks() {
    let shop = Shop::start(1, &[]);
    shop.set_store_away(true);
    shop.cluster.assert_fails("topic trim orders --all --timeout 4", &["milena.undo.ms=0"]);
    shop.cluster.assert_fails("topic delete orders --timeout 4", &["milena.undo.ms=0"]);
    assert_eq!(shop.records("orders"), "0=a,1=b,2=c,");
    shop.cluster.run("topic alter orders --set milena.undo.ms=0");
    assert_contains(&stderr(&shop.cluster.output("topic delete orders")), &["cannot be undone"]);
}

#[test]
fn a_deletion_waits_for_the_bucket_before_the_upgrade_is_finished_too() {
    let shop = Shop::start(1, &["milena.initial.version=6"]);
    shop.cluster.run("topic alter orders --set remote.storage.enable=true");
    shop.cluster.until_success("tier flush");
    shop.set_store_away(true);
    shop.cluster.run_with_input("topic produce orders", "d\n");
    shop.cluster.assert_fails("topic delete orders --timeout 4", &["could not be undone"]);
}

#[test]
fn the_undo_of_a_deletion_leaves_an_earlier_trim_in_place_once_its_output_is_uploaded() {
    let shop = Shop::start(1, &[]);
    for command in ["trim orders --before 2", "delete orders", "restore orders"] {
        shop.cluster.run(&format!("topic {command}"));
    }
    assert_eq!(shop.records("orders"), "2=c,");

    shop.cluster.run("topic create invoices --partitions 1");
    write_in_open_transaction(&mut shop.cluster.connect(), "id", "invoices", now_ms());
    shop.cluster.run("group seek billing --topic orders --to 3");
    for command in ["trim orders --all", "delete orders --timeout 8", "restore orders"] {
        shop.cluster.run(&format!("topic {command}"));
    }
    assert_eq!(shop.records("orders"), "2=c,", "a restored cluster would need it");
}

#[test]
fn a_purge_of_a_mistyped_name_does_not_succeed() {
    Shop::start(1, &[])
        .cluster
        .assert_fails("topic purge ordres", &["no topic is named", "orders"]);
}

#[test]
fn a_topic_does_not_return_under_a_running_group() {
    let shop = Shop::start(1, &[]);
    shop.read_one();
    shop.cluster.run("topic create other --partitions 1");
    let member = shop.cluster.spawn("topic consume other --group billing");
    until("the member", || shop.cluster.run("group describe billing").contains("other"));
    shop.cluster.run("topic delete orders");
    shop.cluster.assert_fails("topic restore orders", &["could skip records: billing"]);

    shop.cluster.assert_prints("topic restore orders --as old", &["not set: it has members"]);
    member.signal("TERM");
    until("the offsets", || shop.cluster.run("topic restore old --resume").contains("  set  "));
    assert_eq!(shop.unread("old"), "b,c,");
}

#[test]
fn a_resumed_restore_skips_nothing_of_a_trim_that_the_bucket_has_yet_to_follow() {
    let shop = Shop::start(1, &[]);
    shop.read_one();
    shop.cluster.run("group seek billing --topic orders --to end");
    shop.cluster.run("topic create other --partitions 1");
    let member = shop.cluster.spawn("topic consume other --group billing");
    until("the member", || shop.cluster.run("group describe billing").contains("other"));
    shop.cluster.run("topic trim orders --all");

    shop.cluster.assert_prints("topic restore orders --as old", &["not set: it has members"]);
    member.signal("TERM");
    until("the offsets", || shop.cluster.run("topic restore old --resume").contains("  set  "));
    assert_eq!(shop.unread("old"), "b,c,");
}
