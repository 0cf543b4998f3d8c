//! A store that damages uploads, rejects requests, or changes its keys.

use milena_harness::process::broker::{BROKER, alter, batch, large, until};
use milena_protocol::error_code::ErrorCode;

use super::fixture::{OFFLOADED, Tiered, consume, metric, offsets};
use super::mock_s3::MockS3;

fn start(store: &MockS3) -> Tiered {
    let tiered = Tiered::start(1, &store.settings.each_ref().map(String::as_str));
    tiered.create(&OFFLOADED);
    tiered
}

#[test]
fn an_upload_that_is_damaged_on_its_way_is_repeated() {
    for ignores_checksums in [false, true] {
        let store = MockS3::start();
        store.bucket().ignores_checksums = ignores_checksums;
        store.bucket().corrupts_next_upload = true;
        let tiered = start(&store);
        tiered.write(large(1000));
        tiered.until_offloaded();
        assert!(!store.bucket().corrupts_next_upload);
        assert_eq!(offsets(&consume(&mut tiered.connect(), 0)), [0]);
    }
}

#[test]
fn rejected_deletions_are_reported_and_stop_no_upload() {
    let store = MockS3::start();
    let mut tiered = start(&store);
    tiered.write(batch(&[1]));
    tiered.until_offloaded();
    store.bucket().rejects_deletes = true;
    tiered.delete_records(1);
    until("a report", || tiered.problems().contains("AccessDenied"));
    tiered.write(batch(&[2]));
    tiered.until_offloaded();
    tiered.cluster.node(1).kill();
    tiered.cluster.node(1).start();
    tiered.write(batch(&[3]));
    tiered.until_offloaded();
    store.bucket().rejects_deletes = false;
    until("the deletion", || store.object_count() == 2 && tiered.problems().is_empty());
}

#[test]
fn archived_objects_fail_the_health_check_before_anyone_reads_them() {
    let store = MockS3::start();
    let tiered = start(&store);
    tiered.write(batch(&[1]));
    tiered.until_offloaded();
    store.bucket().is_archived = true;
    until("a failing health check", || {
        tiered.health_failure().is_some_and(|it| it.contains("the object is archived"))
    });
    assert!(metric(tiered.elected(), "milena_tier_damaged_partitions") > 0.0);
    store.bucket().is_archived = false;
    until("no problem", || tiered.problems().is_empty());
}

#[test]
fn keys_are_rotated_without_a_restart() {
    let store = MockS3::start();
    let tiered = start(&store);
    store.bucket().key_id = "second".to_owned();
    store.bucket().secret = "new".to_owned();
    let keys = [("milena.tier.access.key.id", "second"), ("milena.tier.secret.access.key", "new")];
    assert_eq!(alter(&mut tiered.connect(), BROKER, "", &keys), ErrorCode::NONE);
    tiered.write(batch(&[1]));
    tiered.until_offloaded();
}

/// A node reads its keys again before each save of the metadata, and sees this secret masked then.
#[test]
fn requests_are_signed_with_the_secret_of_the_static_settings() {
    let store = MockS3::start();
    let tiered = start(&store);
    until("the metadata is saved", || store.bucket().objects.contains_key("cluster/metadata"));
    tiered.write(batch(&[1]));
    tiered.until_offloaded();
    store.bucket().secret = "other".to_owned();
    tiered.write(batch(&[2]));
    until("a rejected signature", || tiered.problems().contains("SignatureDoesNotMatch"));
}
