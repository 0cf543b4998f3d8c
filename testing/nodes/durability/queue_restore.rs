//! Queues after a restore from the bucket, and after an export.

use milena_harness::command::{CommandLine, assert_contains};
use milena_harness::files::files_ending;
use milena_harness::process::Process;
use milena_harness::process::broker::{now_ms, until};
use serde_json::json;

use super::bucket_restore::Site;
use crate::queue_work::{
    SCHEDULED, accept, add_partition_without_workers, assert_has_settings, begin_work,
    continue_work, finish_added_partition, finish_work, pass_through, send,
};

const SETTINGS: [&str; 1] = ["share.coordinator.state.topic.num.partitions=2"];
const TIERED: &str = "--config remote.storage.enable=true";

fn start() -> (Site, Process) {
    let site = Site::new();
    let node = site.start("old", &SETTINGS);
    node.run(&format!("topic create t due {SCHEDULED} {TIERED}"));
    (site, node)
}

fn restore(site: &Site, old: Process, name: &str) -> Process {
    old.run("tier flush");
    old.kill();
    site.restore(name);
    site.start(name, &SETTINGS)
}

fn stop_uploads(node: &Process) {
    node.run("tier flush");
    node.run("topic alter t --set remote.log.copy.disable=true");
}

#[test]
fn after_two_restores_no_record_is_repeated_early_or_out_of_order() {
    let (site, old) = start();
    begin_work(&old);
    let new = restore(&site, restore(&site, old, "second"), "third");
    assert_has_settings(&new);
    new.run("topic delete t --yes");
    new.run("topic restore t");
    new.run("topic restore t --as u");
    finish_work(&new, "t");
    finish_work(&new, "u");
}

#[test]
fn a_record_at_a_finished_offset_that_was_not_uploaded_is_delivered() {
    let (site, old) = start();
    begin_work(&old);
    stop_uploads(&old);
    continue_work(&old, "t");
    // This saves the group, and does not wait for `t`.
    old.run("tier flush due");
    old.kill();
    site.restore("new");
    finish_work(&site.start("new", &SETTINGS), "t");
}

#[test]
fn a_seek_in_a_later_leader_epoch_is_not_taken_for_lost_records() {
    let (site, old) = start();
    send(&old, "t", "skipped");
    let new = restore(&site, old, "new");
    send(&new, "t", "skipped");
    new.run("group seek workers --share --topic t --to 2");
    continue_work(&new, "t");
}

#[test]
fn a_restored_group_starts_at_the_beginning_of_an_added_partition() {
    let (site, old) = start();
    add_partition_without_workers(&old);
    let new = restore(&site, old, "new");
    finish_added_partition(&new);

    // A trim of finished jobs is undone without a repeat, although the saved progress is older.
    new.run("topic trim t --all --yes");
    let restored = new.json("topic restore t --as u");
    assert_eq!(restored["groups"][0]["offsets"], json!({ "0": 1, "1": 1 }));
}

#[test]
fn the_undo_of_two_trims_returns_only_the_dropped_job() {
    let (_site, node) = start();
    node.run("group seek workers --share --topic t --to 0");
    send(&node, "t", "dropped");
    node.run("topic trim t --all --yes");
    continue_work(&node, "t");
    node.run("topic trim t --all --yes");
    node.run("topic restore t --as u");
    accept(&node, "u", &["dropped"]);
    continue_work(&node, "u");
}

#[test]
fn a_seek_in_another_partition_does_not_skip_an_added_one() {
    let (_site, node) = start();
    add_partition_without_workers(&node);
    node.run("group seek workers --topic t --partition 0 --to end");
    finish_added_partition(&node);
}

#[test]
fn the_records_of_an_added_partition_count_as_lag_without_workers() {
    let (_site, node) = start();
    add_partition_without_workers(&node);
    finish_added_partition(&node);
}

#[test]
fn a_restored_target_gets_no_record_again_or_early() {
    let (site, old) = start();
    old.run("topic alter t --set milena.schedule.target=due");
    send(&old, "t --delay 12h", "scheduled");
    pass_through(&old, "t", "due", "one");
    let new = restore(&site, old, "new");
    assert_eq!(pass_through(&new, "t", "due", "two"), "one,two,");

    new.run("topic delete t --yes");
    new.run("topic restore t");
    assert_eq!(pass_through(&new, "t", "due", "three"), "one,two,three,");

    new.run("topic trim t --all --yes");
    // This stores that the progress has passed the scheduled record.
    pass_through(&new, "t", "due", "four");
    new.run("topic restore t --as u");
    new.run("topic delete t --yes");
    let preview = new.json("topic restore u --as t --dry-run");
    new.run("topic restore u --as t");
    assert_eq!(pass_through(&new, "t", "due", "five"), "one,two,three,four,five,");
    assert_contains(&preview["warnings"].to_string(), &["dropped unfinished jobs"]);
    let start = &new.json("group describe __milena_schedule")["partitions"][0]["committed"];
    assert_eq!(*start, 0, "the trimmed record waits again");

    let id = new.json("topic describe t")[0]["id"].as_str().unwrap().to_owned();
    // The newest versions of the offsets then lack the topic.
    new.run("topic delete t --yes");
    for offset in 0..4 {
        new.run("tier flush");
        new.run(&format!("group seek __milena_schedule --topic u --to {offset}"));
    }
    let third = restore(&site, new, "third");
    third.run(&format!("topic restore t --id={id}"));
    assert_eq!(pass_through(&third, "t", "due", "six"), "one,two,three,four,five,six,");
}

#[test]
fn without_versions_a_copy_is_uploaded_before_the_state_that_finishes_its_record() {
    let site = Site::new();
    let settings =
        [SETTINGS[0], "milena.tier.upload.interval.ms=3600000", "milena.initial.version=6"];
    let old = site.start("old", &settings);
    old.run(&format!("topic create t due {SCHEDULED} {TIERED}"));
    old.run("topic alter t --set milena.schedule.target=due");
    pass_through(&old, "t", "due", "one");
    old.run("tier flush t");
    old.kill();
    site.restore_undated("new");
    assert_eq!(pass_through(&site.start("new", &SETTINGS), "t", "due", "two"), "one,two,");
}

const SEND_BACK: &str = "topic dead-letters dlq --send-back";

/// Starts a cluster that uploads only on request, with the dead letters `one` and `two` of `t`.
fn with_letters() -> (Site, Process) {
    let site = Site::new();
    let old = site.start("old", &["milena.tier.upload.interval.ms=3600000", SETTINGS[0]]);
    old.run(&format!("topic create t dlq --partitions 1 {TIERED}"));
    send(&old, "dlq -H __dlq.errors.topic=t", "one\ntwo");
    (site, old)
}

/// As [`with_letters`], after `one` was sent back.
fn with_sent_letter() -> (Site, Process) {
    let (site, old) = with_letters();
    old.run(&format!("{SEND_BACK} --search one"));
    (site, old)
}

/// Sends the pending letters back, and returns all jobs.
fn finish_letters(node: &Process) -> String {
    node.run(SEND_BACK);
    node.run("topic consume t --offset beginning --exit --format %s,")
}

#[test]
fn after_two_restores_a_letter_whose_job_is_deleted_is_not_sent_again() {
    let (site, old) = with_sent_letter();
    old.run("topic alter t --set milena.undo.ms=0");
    old.run("topic trim t --all --yes");
    let new = restore(&site, restore(&site, old, "second"), "third");
    assert_eq!(finish_letters(&new), "two,");
}

#[test]
fn a_resent_job_is_uploaded_before_its_mark() {
    let (site, old) = with_sent_letter();
    old.run("tier flush dlq");
    old.kill();
    let missing = site.restore("new")["missing"].to_string();
    assert!(!missing.contains("__milena_dead_letters"), "{missing}");
    let new = site.start("new", &SETTINGS);
    assert_eq!(new.run(SEND_BACK), "1 record sent back\n");
    assert_eq!(finish_letters(&new), "one,two,");
}

#[test]
fn a_restore_marks_exactly_the_letters_whose_jobs_are_in_the_bucket() {
    let (site, old) = with_sent_letter();
    old.run("topic alter __milena_dead_letters --set remote.storage.enable=true");
    stop_uploads(&old);
    old.run(SEND_BACK);
    old.run("tier flush __milena_dead_letters");
    old.kill();
    // As if the cluster had failed before it saved the marks.
    for owner in files_ending(&site.path("bucket/cluster/shares"), "") {
        let _ = std::fs::remove_file(owner.join("-1"));
    }
    site.restore("new");
    assert_eq!(finish_letters(&site.start("new", &SETTINGS)), "one,two,");
}

#[test]
fn the_search_for_resent_jobs_blocks_send_backs_and_outlasts_a_restart() {
    let (site, old) = with_sent_letter();
    old.run(&format!("topic create u --partitions 1 {TIERED}"));
    send(&old, "u", "failed");
    send(&old, "dlq -H __dlq.errors.topic=u", "other");
    old.run("topic alter dlq --set errors.deadletterqueue.group.enable=true");
    old.run("tier flush");
    let jobs =
        format!("bucket/topics/{}/0", old.json("topic describe u")[0]["id"].as_str().unwrap());
    old.kill();
    for owner in files_ending(&site.path("bucket/cluster/shares"), "") {
        std::fs::remove_file(owner.join("-1")).unwrap();
    }
    site.restore("new");
    let (manifest, aside) = (site.path(&jobs).join("manifest"), site.path("manifest"));
    std::fs::rename(&manifest, &aside).unwrap();
    std::fs::create_dir(&manifest).unwrap();
    let new = site.start("new", &[SETTINGS[0], "request.timeout.ms=1000"]);
    until("the saved marks", || !site.path("new/restore-notes").exists());
    new.assert_fails(&format!("{SEND_BACK} --search one --timeout 2"), &["COORDINATOR_LOAD"]);
    assert_contains(&last_mark(&new), &["milena.search-from"]);
    new.kill();
    std::fs::remove_dir(&manifest).unwrap();
    std::fs::rename(&aside, &manifest).unwrap();
    let new = site.start("new", &SETTINGS);
    assert_eq!(finish_letters(&new), "one,two,");
    assert!(!last_mark(&new).contains("milena.search-from"));
}

fn last_mark(node: &Process) -> String {
    let marks = node.run("topic consume __milena_dead_letters --offset beginning --exit --json");
    marks.lines().last().unwrap_or_default().to_owned()
}

#[test]
fn an_unfinished_search_continues_after_a_restore_and_before_a_send_back() {
    let (site, old) = with_letters();
    let (headers, ts) = (["milena.sent-back", "dlq-0@0"], now_ms() - 3_600_000);
    send(
        &old,
        "t --input json",
        &json!({ "payload": "one", "ts": ts, "headers": headers }).to_string(),
    );
    old.run(&format!("{SEND_BACK} --search two"));
    let mark = format!("{} 0=1", old.json("topic describe dlq")[0]["id"].as_str().unwrap());
    let notes = "__milena_dead_letters -H milena.search-from=0 --key-delimiter =";
    send(&old, notes, &mark);
    let new = restore(&site, old, "new");
    until("the search", || !new.run("topic dead-letters dlq").contains("one"));
    // A mirror copies such a mark too, and nothing there searches as far back.
    send(&new, notes, &mark);
    assert_eq!(finish_letters(&new), "one,two,");
}

/// Starts a cluster whose letter `four` has the offset of one that was sent back, and then lost.
fn with_reused_offset() -> (Site, Process) {
    let (site, node) = with_sent_letter();
    node.run("tier flush");
    node.run("topic alter dlq --set remote.log.copy.disable=true");
    send(&node, "dlq -H __dlq.errors.topic=t", "three");
    node.run(SEND_BACK);
    node.run("topic delete dlq --yes");
    node.run("topic restore dlq");
    send(&node, "dlq -H __dlq.errors.topic=t", "four");
    (site, node)
}

#[test]
fn a_new_letter_at_a_reused_offset_is_pending_after_a_restore_of_the_cluster() {
    let (site, old) = with_reused_offset();
    old.run("topic alter dlq --set remote.log.copy.disable=false");
    assert_eq!(finish_letters(&restore(&site, old, "new")), "one,two,three,four,");
}

#[test]
fn a_new_letter_at_a_reused_offset_is_pending() {
    let (_site, node) = with_reused_offset();
    assert_eq!(finish_letters(&node), "one,two,three,four,");
    assert_eq!(node.run(SEND_BACK), "0 records sent back\n");
}

#[test]
fn marks_are_restored_although_the_saved_metadata_lacks_their_topic() {
    let (site, old) = with_letters();
    old.run("tier flush");
    let path = site.path("bucket/cluster/metadata");
    let earlier = std::fs::read(&path).unwrap();
    old.run(&format!("{SEND_BACK} --search one"));
    old.run("tier flush");
    old.kill();
    std::fs::write(path, earlier).unwrap();
    site.restore("new");
    assert_eq!(finish_letters(&site.start("new", &SETTINGS)), "one,two,");
}

#[test]
fn a_mark_has_a_leader_epoch_only_from_level_6() {
    for (level, has_epoch) in [(0, false), (6, true)] {
        let site = Site::new();
        let node = site.start("node", &[&format!("milena.initial.version={level}")]);
        node.run("topic create t dlq --partitions 1");
        send(&node, "dlq -H __dlq.errors.topic=t", "one");
        node.run(SEND_BACK);
        let marks =
            node.run("topic consume __milena_dead_letters --offset beginning --exit --json");
        assert_eq!(marks.contains("milena.leader-epoch"), has_epoch, "level {level}: {marks}");
    }
}

#[test]
fn a_mark_of_a_missing_partition_stops_neither_a_send_back_nor_the_backup() {
    let (site, old) = with_sent_letter();
    let mark = format!("{} 7=0", old.json("topic describe dlq")[0]["id"].as_str().unwrap());
    send(&old, "__milena_dead_letters -H milena.leader-epoch=0 --key-delimiter =", &mark);
    assert_eq!(old.run(SEND_BACK), "1 record sent back\n");
    assert_eq!(finish_letters(&restore(&site, old, "new")), "one,two,");
}

#[test]
fn lost_marks_are_reported() {
    let (site, old) = with_sent_letter();
    old.run("tier flush");
    old.kill();
    for owner in files_ending(&site.path("bucket/cluster/shares"), "") {
        std::fs::remove_file(owner.join("-1")).unwrap();
    }
    assert!(!site.verify().status.success());
    assert_contains(&site.saved()["missing"].to_string(), &["dead letters", "-1 is missing"]);
}

#[test]
fn a_deleted_topic_keeps_its_marks_in_two_restores_of_the_cluster() {
    let (site, old) = with_sent_letter();
    old.run("tier flush");
    old.run("topic delete dlq --yes");
    until("the saved deletion", || !site.saved()["topics"].to_string().contains("dlq"));
    let new = restore(&site, restore(&site, old, "second"), "third");
    new.run("topic restore dlq");
    assert_eq!(finish_letters(&new), "one,two,");
}

#[test]
fn a_copy_has_the_marks_of_its_source_and_of_the_topic_that_it_replaces() {
    let (_site, node) = with_sent_letter();
    node.run("topic restore dlq --as copy");
    let sent = node.run("topic dead-letters copy --send-back --search one");
    assert_eq!(sent, "0 records sent back\n");
    // These two have the same offset.
    send(&node, "dlq -H __dlq.errors.topic=t", "three");
    send(&node, "copy -H __dlq.errors.topic=t", "four");
    node.run(SEND_BACK);
    node.run("topic delete dlq --yes");
    node.run("topic restore copy --as dlq");
    assert_eq!(finish_letters(&node), "one,two,three,four,");
}

#[test]
fn a_deleted_topic_returns_with_its_schedule_and_skips_no_record() {
    let (_site, node) = start();
    node.run("group config workers --set share.auto.offset.reset=earliest");
    node.run("topic alter t --set milena.schedule.target=due");
    send(&node, "t --delay 12h", "scheduled");
    stop_uploads(&node);
    pass_through(&node, "t", "due", "one");
    accept(&node, "t", &["one"]);
    node.run("topic alter t --unset milena.schedule.target");
    node.run("topic delete t --yes");
    node.run("topic restore t");
    continue_work(&node, "t");
    node.run("topic alter t --set milena.schedule.target=due");
    assert_eq!(pass_through(&node, "t", "due", "two"), "one,new,two,");
}

#[test]
fn an_export_carries_the_settings_of_groups_and_schedules() {
    let [(_old_site, old), (_new_site, new)] = [start(), start()];
    begin_work(&old);
    old.run("topic alter t --set milena.schedule.target=due");
    new.run("group config workers --set milena.share.retry.backoff.ms=5000");
    let exported = old.run("export");
    new.run_with_input("apply -f - --prune configs --yes", &exported);
    assert_has_settings(&new);
    assert_eq!(new.run("export"), exported);
}

#[test]
fn a_group_without_key_order_is_exported() {
    let (_site, node) = start();
    node.run("group config workers --set share.delivery.count.limit=7");
    node.until_prints("export", "\"share.delivery.count.limit\" = \"7\"");
}
