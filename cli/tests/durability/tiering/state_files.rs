//! A node's files about its tiered logs and its bucket are lost or damaged.

use std::fs;

use milena_harness::process::broker::{batch, batch_with, list, now_ms, until};
use milena_protocol::ids::{ProducerEpoch, ProducerId, Sequence};
use milena_protocol::record::BatchOptions;

use super::fixture::{EARLIEST, OFFLOADED, Tiered, consume, fetch, first_segment, offsets};
use crate::bucket_restore::{Site, copy};

const TIER_START: &str = "t-0/milena-tier-start";

/// Offsets 0 and 1 are in an object each, and on no disk.
fn offloaded(nodes: usize) -> Tiered {
    let tiered = Tiered::start(nodes, &[]);
    tiered.create(&OFFLOADED);
    for timestamp in 0..2 {
        tiered.write(batch(&[timestamp]));
        tiered.until_offloaded();
    }
    until("empty disks", || tiered.cluster.up().all(|node| first_segment(node) == Some(2)));
    tiered
}

#[test]
fn a_rebuild_deletes_nothing_below_a_start_that_is_only_assumed() {
    let mut tiered = offloaded(1);
    let (manifest, notes) =
        (tiered.folder().join("manifest"), tiered.bucket().join("cluster/checkpoints/1"));
    let node = tiered.cluster.node(1);
    node.stop();
    for path in [&node.directory().join(TIER_START), &manifest, &notes] {
        let _ = fs::remove_file(path);
    }
    node.start();
    until("a checkpoint", || notes.exists() && tiered.problems().contains("milena tier rebuild"));
    tiered.run(&["tier", "rebuild", &tiered.url()]);
    assert_eq!(offsets(&consume(&mut tiered.connect(), 0)), [0, 1]);
}

#[test]
fn a_rebuild_sets_aside_the_objects_below_the_noted_start() {
    let mut tiered = offloaded(1);
    let (first, manifest) = (tiered.objects().remove(0), tiered.folder().join("manifest"));
    let bytes = fs::read(&first).unwrap();
    tiered.delete_records(1);
    tiered.run(&["tier", "flush"]);
    tiered.cluster.node(1).stop();
    fs::write(&first, &bytes).unwrap();
    fs::remove_file(manifest).unwrap();
    tiered.output(&["tier", "rebuild", &tiered.url()]);
    assert_eq!(fs::read(first.with_extension("unused")).unwrap(), bytes);
}

#[test]
fn a_start_that_is_only_assumed_resets_no_consumer() {
    let mut tiered = offloaded(1);
    let node = tiered.cluster.node(1);
    node.stop();
    fs::remove_file(node.directory().join(TIER_START)).unwrap();
    tiered.set_store_away(true);
    tiered.cluster.node(1).start();
    until("a report", || tiered.problems().contains("t-0"));
    let mut connection = tiered.elected().connect();
    let earliest = list(&mut connection, "t", EARLIEST, 11);
    for code in [fetch(&mut connection, 0, 0).error_code, earliest.error_code] {
        assert!(code.is_retriable(), "{code}");
    }
    tiered.set_store_away(false);
    assert_eq!(offsets(&consume(&mut tiered.connect(), 0)), [0, 1]);
}

#[test]
fn a_gap_before_a_start_that_is_only_assumed_deletes_no_listed_object() {
    let mut tiered = offloaded(1);
    let manifest = tiered.folder().join("manifest");
    let (earlier, listed) = (fs::read(&manifest).unwrap(), tiered.objects());
    tiered.write(batch(&[2]));
    tiered.until_offloaded();
    let last = tiered.objects().into_iter().find(|it| !listed.contains(it)).unwrap();
    let node = tiered.cluster.node(1);
    node.stop();
    fs::remove_file(node.directory().join(TIER_START)).unwrap();
    fs::remove_file(last).unwrap();
    fs::write(&manifest, earlier).unwrap();
    node.start();
    until("a report", || tiered.problems().contains("offsets 2 to 2 are neither"));
    assert_eq!((tiered.offset(EARLIEST), tiered.objects()), (0, listed));
    assert_eq!(tiered.write(batch(&[3])), 3);
}

/// A stopped node with a tiered topic, and its copy.
fn with_a_copy() -> Site {
    let site = Site::new();
    let original = site.start("original", &[]);
    site.out(&original, "cluster features upgrade milena.version=3");
    site.out(&original, "topic create t --config remote.storage.enable=true");
    site.out(&original, "tier flush");
    original.stop();
    copy(&site, "original", "copy");
    site
}

#[test]
fn a_copy_is_recognised_however_its_url_is_spelled() {
    let site = with_a_copy();
    std::os::unix::fs::symlink(site.path("bucket"), site.path("link")).unwrap();
    for name in ["bucket/", "link"] {
        let url = format!("milena.tier.url=file://{}", site.path(name).display());
        let drill = site.start("copy", &[&url]);
        until("a report", || site.problems(&drill).contains("the data directory is a copy"));
        drill.stop();
    }
}

#[test]
fn a_damaged_bucket_writer_confirms_nothing_until_it_is_deleted() {
    let site = with_a_copy();
    let file = site.path("copy/bucket-writer");
    fs::write(&file, "").unwrap();
    let node = site.start("copy", &[]);
    until("a report", || site.problems(&node).contains("bucket-writer cannot be read"));
    fs::remove_file(file).unwrap();
    site.out(&node, "tier flush");
}

#[test]
fn retries_are_recognized_although_the_producer_states_in_the_bucket_are_damaged() {
    let idempotent = |sequence| {
        let options = BatchOptions {
            producer_id: ProducerId(7),
            producer_epoch: ProducerEpoch(0),
            base_sequence: Sequence(sequence),
            ..BatchOptions::default()
        };
        batch_with(options, &[now_ms()])
    };
    for (intact_states, is_one_lost) in [(2, false), (0, false), (1, true)] {
        let mut tiered = Tiered::start(1, &[]);
        tiered.create(&OFFLOADED);
        let mut objects = Vec::new();
        for sequence in 0..3 {
            tiered.write(idempotent(sequence));
            tiered.until_offloaded();
            objects.extend(tiered.objects().into_iter().find(|object| !objects.contains(object)));
        }
        tiered.cluster.node(1).stop();
        fs::remove_dir_all(tiered.cluster.node(1).directory().join("t-0")).unwrap();
        for object in &objects[intact_states..] {
            let mut bytes = fs::read(object).unwrap();
            *bytes.last_mut().unwrap() ^= 1;
            fs::write(object, bytes).unwrap();
        }
        if is_one_lost {
            fs::remove_file(&objects[1]).unwrap();
        }
        tiered.cluster.node(1).start();
        for sequence in [0, 2, 3] {
            assert_eq!(tiered.write(idempotent(sequence)), i64::from(sequence), "{intact_states}");
        }
    }
}
