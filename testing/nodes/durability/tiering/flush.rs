//! Uploads that do not wait for the interval.

use milena_harness::command::{CommandLine, succeeded};
use milena_harness::group_client::{commit_without_membership, write_in_open_transaction};
use milena_harness::process::broker::{batch, now_ms, until};
use milena_harness::zookeeper_client::{LISTENER, ZooKeeperConnection};
use milena_zookeeper::wire::CreateMode;

use super::fixture::Tiered;

/// A node that has three records and a group's offset, and would upload them in an hour.
fn with_fresh_records(more: &[&str]) -> Tiered {
    let tiered = Tiered::start(1, &[&["milena.tier.upload.interval.ms=3600000"], more].concat());
    tiered.create(&[("remote.storage.enable", "true")]);
    // The records that a new leader finds are uploaded at once.
    until("the claim", || tiered.folder().join("manifest").exists());
    tiered.write(batch(&[now_ms(); 3]));
    commit_without_membership(&mut tiered.connect(), "g", ("t", 0, 2));
    tiered
}

#[track_caller]
fn assert_restorable(tiered: &Tiered) {
    let saved = tiered.json(&format!("restore {} --dry-run", tiered.url()));
    assert!(saved["topics"][0]["offsets"] == 3 && saved["groups"] == 1, "{saved}");
}

#[test]
fn a_flush_returns_when_everything_committed_is_in_the_bucket() {
    let tiered = with_fresh_records(&[]);
    tiered.run("tier flush");
    assert_restorable(&tiered);
    write_in_open_transaction(&mut tiered.connect(), "id", "t", now_ms());
    for (topic, reason) in
        [("t", "a transaction is open from offset 3"), ("u", "no tiered topic u")]
    {
        tiered.assert_fails(&format!("tier flush {topic} --timeout 3"), &[reason]);
    }
}

#[test]
fn a_node_that_stops_flushes_first() {
    let mut tiered = with_fresh_records(&[]);
    assert!(tiered.cluster.node(1).stop().success());
    assert_restorable(&tiered);
}

#[test]
fn lost_offsets_and_a_lost_tree_are_named_and_a_flush_saves_them_again() {
    let tiered = with_fresh_records(&[LISTENER]);
    let mut client = ZooKeeperConnection::open(tiered.elected().process());
    client.create("/a", b"", CreateMode::Persistent).unwrap();
    tiered.run("tier flush");
    for folder in ["cluster/offsets", "cluster/zookeeper"] {
        std::fs::remove_dir_all(tiered.bucket().join(folder)).unwrap();
    }
    let url = tiered.url();
    let verified = tiered.on_bucket("verify").stderr;
    for report in [verified, tiered.output(&format!("restore {url} --dry-run")).stdout] {
        let report = String::from_utf8(report).unwrap();
        assert!(report.contains("the offsets of some groups: cluster/offsets/"), "{report}");
    }
    tiered.run("tier flush");
    succeeded(tiered.on_bucket("verify"));
    assert_restorable(&tiered);
}

#[test]
fn a_flush_into_a_replaced_bucket_includes_idle_partitions() {
    let tiered = with_fresh_records(&[]);
    tiered.run("tier flush");
    tiered.set_store_away(true);
    std::fs::create_dir(tiered.bucket()).unwrap();
    tiered.run("cluster config set milena.tier.overwrite.bucket=true");
    tiered.run("tier flush");
    succeeded(tiered.on_bucket("verify"));
    assert_restorable(&tiered);
}

#[test]
fn a_flush_fails_if_uploaded_records_are_in_neither_tier() {
    let tiered = Tiered::offloaded(batch(&[1]));
    std::fs::remove_file(&tiered.objects()[0]).unwrap();
    tiered.until_unhealthy("t-0");
    tiered.assert_fails("tier flush", &["t-0 has lost uploaded records"]);
}

#[test]
fn a_flush_waits_for_metadata_from_after_the_last_change_of_the_settings() {
    let tiered = with_fresh_records(&[]);
    tiered.run("topic alter t --set remote.log.delete.on.disable=true");
    let saved = || std::fs::read(tiered.bucket().join("cluster/metadata")).unwrap();
    until("the save", || String::from_utf8_lossy(&saved()).contains("delete.on.disable"));
    tiered.run("tier flush");
    let before = saved();
    for value in ["false", "true"] {
        assert!(tiered.alter(&[("remote.storage.enable", value)]).is_none());
    }
    tiered.run("tier flush");
    assert!(saved() != before, "a late save of the switch-off could still replace it");
    assert_restorable(&tiered);
}

#[test]
fn earlier_metadata_that_is_put_back_is_saved_again() {
    let tiered = Tiered::with_topic(&[("remote.storage.enable", "true")]);
    tiered.write(batch(&[now_ms()]));
    tiered.run("tier flush");
    let path = tiered.bucket().join("cluster/metadata");
    let earlier = std::fs::read(&path).unwrap();
    assert!(tiered.alter(&[("retention.ms", "-1")]).is_none());
    tiered.run("tier flush");
    std::fs::write(&path, &earlier).unwrap();
    until("the next save", || std::fs::read(&path).unwrap() != earlier);
}

#[test]
fn a_flush_ends_while_the_settings_keep_changing() {
    let tiered = with_fresh_records(&[]);
    let mut retention_ms = 1_000_000_000_u64;
    let mut change = || {
        retention_ms += 1;
        assert!(tiered.alter(&[("retention.ms", &retention_ms.to_string())]).is_none());
    };
    change();
    let mut flush = tiered.command("tier flush --timeout 30").spawn().unwrap();
    while flush.try_wait().unwrap().is_none() {
        change();
    }
    assert!(flush.wait().unwrap().success());
    assert_restorable(&tiered);
}
