//! A store that is away, and damage in either tier.

use std::process::Command;
use std::time::{Duration, Instant};

use milena_harness::command::CommandLine;
use milena_harness::files::flip;
use milena_harness::process::broker::{
    batch, create, large, list, records_of, until, until_produced,
};
use milena_harness::settings::FAST_SCRUBBER;
use milena_protocol::api::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Timestamp;

use super::fixture::{EARLIEST, EARLIEST_LOCAL, OFFLOADED, Tiered, consume, segments};

#[test]
fn an_outage_stops_neither_producers_nor_the_tail_and_resets_no_consumer() {
    let mut tiered = Tiered::offloaded(batch(&[1]));
    // The file goes after the offset has moved, and a start would serve it again.
    until("the segment is removed", || segments(tiered.elected()).len() == 1);
    tiered.set_store_away(true);
    tiered.cluster.node(1).restart();
    assert_eq!(tiered.write(batch(&[2])), 1);
    assert_eq!(tiered.offsets_from(1), [1]);
    assert_eq!(tiered.fetch(0).error_code, ErrorCode::KAFKA_STORAGE_ERROR);
    let lag = "milena_tier_upload_lag_seconds{topic=\"t\"}";
    until("upload lag", || tiered.metric(lag) > 1.0);
    assert_eq!((tiered.offset(EARLIEST), tiered.offset(EARLIEST_LOCAL)), (0, 1));
    tiered.set_store_away(false);
    tiered.until_offloaded();
    assert_eq!(tiered.offsets_from(0), [0, 1]);
    until("no lag", || tiered.metric(lag) < 0.001);
}

#[test]
fn a_damaged_or_missing_object_is_reported_and_later_ones_are_served() {
    let tiered = Tiered::with_topic(&OFFLOADED);
    let mut objects = Vec::new();
    for timestamp in 0..3 {
        tiered.offload(batch(&[timestamp]));
        objects.extend(tiered.objects().into_iter().find(|object| !objects.contains(object)));
    }
    flip(&objects[0], 70, 0x40);
    std::fs::remove_file(&objects[1]).unwrap();
    for offset in [0, 1] {
        until("an error", || {
            let response = tiered.fetch(offset);
            assert!(records_of(&response).is_empty());
            response.error_code == ErrorCode::KAFKA_STORAGE_ERROR
        });
    }
    assert!(tiered.metric("milena_tier_damaged_partitions") > 0.0);
    assert_eq!(tiered.offsets_from(2), [2]);
}

#[test]
fn the_scrubber_repairs_the_only_replica_from_the_bucket() {
    let tiered = Tiered::start(1, &FAST_SCRUBBER);
    let small = ("segment.bytes", "1048576");
    tiered.create(&[("remote.storage.enable", "true"), ("retention.ms", "-1"), small]);
    for _ in 0..5 {
        tiered.write(large(300_000));
    }
    tiered.until_uploaded(4);
    let written = consume(&mut tiered.connect(), 0);
    let files = segments(tiered.elected());
    until("a sealed segment", || files[1].with_extension("snapshot").exists());
    flip(&files[0], 400_000, 0x40);
    until("the repair", || tiered.metric("milena_log_repairs_total") > 0.0);
    assert!(consume(&mut tiered.connect(), 0) == written);
}

#[test]
fn searches_by_time_wait_for_a_slow_store_together() {
    let tiered = Tiered::start(1, &["remote.list.offsets.request.timeout.ms=2000"]);
    let mut connection = tiered.cluster.connect();
    let names: Vec<String> = (0..8).map(|number| format!("t{number}")).collect();
    for name in &names {
        assert_eq!(create(&mut connection, name, 1, &OFFLOADED), ErrorCode::NONE);
        until_produced(&mut connection, name, batch(&[1]));
    }
    for name in &names {
        until("an empty disk", || list(&mut connection, name, EARLIEST_LOCAL, 11).offset.0 == 1);
    }
    // Opening a named pipe blocks, as a request to a store that hangs does.
    for topic in std::fs::read_dir(tiered.bucket().join("topics")).unwrap() {
        let entries = std::fs::read_dir(topic.unwrap().path().join("0")).unwrap();
        let object = entries.flatten().find(|it| it.file_name().len() == 25).unwrap().path();
        std::fs::remove_file(&object).unwrap();
        assert!(Command::new("mkfifo").arg(&object).status().unwrap().success());
    }
    let topic = |name: &String| ListOffsetsTopic {
        name: name.as_str().into(),
        partitions: vec![ListOffsetsPartition { timestamp: Timestamp(0), ..Default::default() }],
    };
    let request =
        ListOffsetsRequest { topics: names.iter().map(topic).collect(), ..Default::default() };
    let started_at = Instant::now();
    for topic in connection.ask(&request, 11).topics {
        assert_eq!(topic.partitions[0].error_code, ErrorCode::KAFKA_STORAGE_ERROR);
    }
    assert!(started_at.elapsed() < Duration::from_secs(8 * 2), "the timeouts have added up");
}

#[test]
fn a_mount_point_without_its_file_system_is_not_taken_for_the_bucket() {
    let mut tiered = Tiered::uploaded();
    tiered.cluster.node(1).kill();
    tiered.set_store_away(true);
    std::fs::create_dir(tiered.bucket()).unwrap();
    tiered.cluster.node(1).start();
    tiered.write(batch(&[2]));
    tiered.set(&OFFLOADED);
    until("both reports", || {
        assert_eq!(tiered.offset(EARLIEST_LOCAL), 0, "records have left the disk");
        let problems = tiered.problems();
        problems.contains("has nothing of what this cluster") && problems.contains("t-0: ")
    });
    std::fs::remove_dir_all(tiered.bucket()).unwrap();
    tiered.set_store_away(false);
    tiered.until_offloaded();
    assert_eq!(tiered.offsets_from(0), [0, 1]);
}

#[test]
fn an_emptied_bucket_is_filled_again_on_request() {
    let tiered = Tiered::uploaded();
    tiered.set_store_away(true);
    std::fs::create_dir(tiered.bucket()).unwrap();
    until("a report", || tiered.problems().contains("has nothing of what this cluster"));
    tiered.allow_overwrite();
    until("the upload", || tiered.objects().len() == 1 && tiered.problems().is_empty());
}

#[test]
fn what_an_idle_partition_loses_in_the_bucket_is_uploaded_again_or_reported() {
    let tiered = Tiered::uploaded();
    let is_intact = || tiered.on_bucket("verify").status.success();
    flip(&tiered.objects()[0], 70, 0x40);
    until("a new object", is_intact);
    std::fs::rename(tiered.folder(), tiered.bucket().with_file_name("lost")).unwrap();
    until("a new folder", || tiered.objects().len() == 1 && is_intact());
    tiered.set(&OFFLOADED);
    tiered.until_offloaded();
    std::fs::remove_file(&tiered.objects()[0]).unwrap();
    tiered.until_unhealthy("damaged or missing object");
}

#[test]
fn rot_within_a_large_object_that_no_disk_has_fails_the_health_check() {
    let mut tiered =
        Tiered::with_topic(&[&OFFLOADED[..], &[("max.message.bytes", "8000000")]].concat());
    for bytes in [10, 5_000_000, 10] {
        tiered.offload(large(bytes));
    }
    until("the segments are removed", || segments(tiered.elected()).len() == 1);
    let rotten = tiered.objects().remove(1);
    flip(&rotten, 2_000_000, 0x40);
    tiered.until_unhealthy("damaged or missing object");
    let mark = rotten.with_extension("damaged");
    assert!(mark.exists());
    tiered.cluster.node(1).restart();
    tiered.until_unhealthy("damaged or missing object");
    flip(&rotten, 2_000_000, 0x40);
    until("no problem", || tiered.problems().is_empty() && !mark.exists());
}

#[test]
fn a_failed_read_ends_with_the_outage_although_no_client_repeats_it() {
    let tiered = Tiered::offloaded(batch(&[1]));
    tiered.set_store_away(true);
    until("a failed read", || tiered.fetch(0).error_code == ErrorCode::KAFKA_STORAGE_ERROR);
    tiered.until_unhealthy("cannot be read from the bucket");
    tiered.set_store_away(false);
    tiered.cluster.until_healthy();
}
