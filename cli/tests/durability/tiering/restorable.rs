//! The time as of which the cluster can be restored, and the rebuild of a lost manifest.

use milena_harness::process::broker::{batch, now_ms, until};
use milena_harness::rest_client::call;
use milena_protocol::error_code::ErrorCode;
use serde_json::Value;

use super::fixture::{EARLIEST, LATEST_TIERED, OFFLOADED, Tiered, consume, metric, offsets};

fn url(tiered: &Tiered) -> String {
    format!("file://{}", tiered.bucket().display())
}

fn json(tiered: &Tiered, arguments: &[&str]) -> Value {
    let output = tiered.output(&[arguments, &["--json"]].concat());
    serde_json::from_slice(&output.stdout).unwrap_or_default()
}

/// The time from `tier status`, REST, the metric, `tier verify` and `restore`; 0 for none.
fn restorable_as_of(tiered: &Tiered) -> [i64; 5] {
    let (node, url) = (tiered.elected(), url(tiered));
    let get =
        |path: &str| serde_json::from_str::<Value>(&call(node, "GET", path, "").body).unwrap();
    let cluster = get("/v3/clusters")["data"][0]["cluster_id"].take();
    let time = |report: Value| report["restorable_as_of_ms"].as_i64().unwrap_or(0);
    [
        time(json(tiered, &["tier", "status"])),
        time(get(&format!("/v3/clusters/{}/tier", cluster.as_str().unwrap()))),
        (metric(node, "milena_tier_restorable_timestamp_seconds{topic=\"t\"}") * 1000.0) as i64,
        time(json(tiered, &["tier", "verify", &url])),
        time(json(tiered, &["restore", &url, "--dry-run"])),
    ]
}

#[test]
fn the_restorable_time_follows_an_idle_topic_and_stops_before_what_is_not_uploaded() {
    let tiered = Tiered::start(1, &[]);
    tiered.create(&[("remote.storage.enable", "true"), ("retention.ms", "-1")]);
    tiered.write(batch(&[1]));
    until("the upload", || tiered.offset(LATEST_TIERED) == 0);
    let idle_at = now_ms();
    until("a later time", || restorable_as_of(&tiered).iter().all(|at| *at > idle_at));
    tiered.run(&["topic", "alter", "t", "--set", "remote.copy.lag.ms=3600000"]);
    tiered.write(batch(&[2]));
    let written_at = now_ms();
    until("upload lag", || {
        metric(tiered.elected(), "milena_tier_upload_lag_seconds{topic=\"t\"}") > 1.0
    });
    let times = restorable_as_of(&tiered);
    assert!(times.iter().all(|at| (idle_at..=written_at).contains(at)), "{times:?}");
    tiered.run(&["tier", "flush"]);
    until("a later time", || restorable_as_of(&tiered).iter().all(|at| *at > written_at));
    let printed = String::from_utf8(tiered.output(&["tier", "status"]).stdout).unwrap();
    assert!(printed.contains("restorable as of 2"), "{printed}");
}

#[test]
fn a_bucket_that_has_lost_an_object_is_not_restorable() {
    let tiered = Tiered::start(1, &[]);
    tiered.create(&OFFLOADED);
    tiered.write(batch(&[1]));
    tiered.until_offloaded();
    until("a time", || !restorable_as_of(&tiered).contains(&0));
    std::fs::remove_file(&tiered.objects()[0]).unwrap();
    until("no time", || restorable_as_of(&tiered) == [0; 5]);
}

/// A running node that has never read its lost manifest, and whose offsets 1 to 3 are only in the
/// bucket. Offset 0 is deleted.
fn with_a_lost_manifest() -> Tiered {
    let mut tiered = Tiered::start(1, &[]);
    tiered.create(&OFFLOADED);
    for timestamp in 0..4 {
        tiered.write(batch(&[timestamp]));
        tiered.until_offloaded();
    }
    tiered.delete_records(1);
    until("the deletion", || tiered.objects().len() == 3);
    tiered.run(&["tier", "flush"]);
    let manifest = tiered.folder().join("manifest");
    tiered.cluster.node(1).stop();
    std::fs::remove_file(manifest).unwrap();
    tiered.cluster.node(1).start();
    until("a report", || tiered.problems().contains("milena tier rebuild"));
    tiered
}

#[test]
fn a_lost_manifest_is_rebuilt_while_the_node_runs() {
    let tiered = with_a_lost_manifest();
    let rebuild =
        |more: &[&str]| json(&tiered, &[&["tier", "rebuild", &url(&tiered)], more].concat());
    let planned = rebuild(&["--dry-run"]);
    assert_eq!(planned["partitions"][0]["offsets"]["end"], 4, "{planned}");
    assert_eq!(tiered.write(batch(&[4])), 4);
    assert_eq!(rebuild(&[]), planned);
    assert_eq!(rebuild(&[])["partitions"], Value::Array(Vec::new()));
    tiered.until_offloaded();
    assert_eq!(offsets(&consume(&mut tiered.connect(), tiered.offset(EARLIEST))), [1, 2, 3, 4]);
    tiered.run(&["tier", "verify", &url(&tiered)]);
    until("no problem", || tiered.problems().is_empty());
}

#[test]
fn a_rebuilt_manifest_hides_no_damaged_object() {
    let tiered = with_a_lost_manifest();
    let damaged = tiered.objects().remove(1);
    std::fs::write(tiered.folder().join("manifest"), "damaged").unwrap();
    std::fs::write(&damaged, &std::fs::read(&damaged).unwrap()[..80]).unwrap();
    let output = tiered.output(&["tier", "rebuild", &url(&tiered)]);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains("no object has offsets 2 to 2"), "{error}");
    assert!(damaged.with_extension("unused").exists());
    assert_eq!(offsets(&consume(&mut tiered.connect(), 3)), [3]);
    assert!(!tiered.output(&["tier", "verify", &url(&tiered)]).status.success());
    tiered.delete_records(3);
    until("no problem", || tiered.problems().is_empty());
}

#[test]
fn a_rebuild_names_the_offsets_that_a_compacted_topic_may_have_lost() {
    let tiered = with_a_lost_manifest();
    assert_eq!(tiered.alter(&[("cleanup.policy", "compact")]), ErrorCode::NONE);
    std::fs::remove_file(tiered.objects().remove(1)).unwrap();
    until("the saved policy", || is_gap_reported(&tiered, 2));
}

#[test]
fn a_rebuild_names_the_offsets_of_a_lost_last_object() {
    let mut tiered = Tiered::start(1, &[]);
    tiered.create(&OFFLOADED);
    for timestamp in 0..2 {
        tiered.write(batch(&[timestamp]));
        tiered.until_offloaded();
    }
    tiered.run(&["tier", "flush"]);
    let lost = [tiered.objects().remove(1), tiered.folder().join("manifest")];
    tiered.cluster.node(1).stop();
    lost.iter().for_each(|path| std::fs::remove_file(path).unwrap());
    assert!(is_gap_reported(&tiered, 1));
}

fn is_gap_reported(tiered: &Tiered, offset: i64) -> bool {
    let output = tiered.output(&["tier", "rebuild", &url(tiered), "--dry-run"]);
    let report = format!("offsets {offset} to {offset}; unless compaction");
    !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(&report)
}

#[test]
fn the_lost_manifest_of_a_deleted_topic_is_named_and_rebuilt_after_its_restore() {
    let tiered = with_a_lost_manifest();
    let id = json(&tiered, &["tier", "verify", &url(&tiered)])["topics"][0]["id"].take();
    tiered.run(&["topic", "delete", "t"]);
    until("a report that starts with the topic's id", || {
        let report = json(&tiered, &["tier", "verify", &url(&tiered)]);
        report["damage"][0].as_str().is_some_and(|it| it.starts_with(id.as_str().unwrap()))
    });
    tiered.run(&["topic", "restore", "t"]);
    until("the rebuild", || {
        json(&tiered, &["tier", "rebuild", &url(&tiered)])["partitions"][0]["offsets"]["end"] == 4
    });
    assert_eq!(offsets(&consume(&mut tiered.connect(), 1)), [1, 2, 3]);
}
