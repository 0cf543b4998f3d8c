//! A proxy gives a source the traits that other products document.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use milena_cluster::mirror::settings::LinkSettings;
use milena_harness::command::CommandLine;
use milena_harness::process::broker::until;
use parking_lot::Mutex;

use super::fixture::{log, start, write};
use super::link::Link;
use super::proxy::start_behind_proxy;

/// The distance from a partition's error code to its first batch, in a short Fetch response.
const ERROR_TO_BATCH: usize = 32;

fn find(frame: &[u8], part: &[u8]) -> Option<usize> {
    frame.windows(part.len()).position(|bytes| bytes == part)
}

#[test]
fn a_source_with_the_fetch_versions_of_event_hubs_is_rejected() {
    let (_source, address) = start_behind_proxy(
        &[],
        Arc::new(|frame| {
            let is_fetch = |entry: &[u8]| matches!(entry, [0, 1, 0, _, 0, 12..=99, 0, 0, 2]);
            if let Some(at) = frame.windows(9).position(is_fetch) {
                frame[at + 5] = 6;
            }
        }),
    );
    let create = format!("mirror create dr --from {address}");
    start(1, &[]).assert_fails(&create, &["lacks Fetch version 12", "MirrorMaker 2"]);
}

#[test]
fn redpanda_is_named_and_its_policy_none_deletes_nothing() {
    let (source, address) = start_behind_proxy(
        &["cluster.id=redpanda.1"],
        Arc::new(|frame| {
            if let Some(at) = find(frame, b"\x07delete") {
                frame.splice(at..at + 7, *b"\x05none");
                let length = u32::try_from(frame.len() - 4).unwrap();
                frame[..4].copy_from_slice(&length.to_be_bytes());
            }
        }),
    );
    source.create("t", 1, 1, &[]);
    let (destination, create) = (start(1, &[]), format!("mirror create dr --from {address}"));
    destination.assert_prints(&create, &["the source is Redpanda", "without cleanup.policy=none"]);
    let described = destination.json("topic describe t");
    let mut settings = described[0]["configs"].as_array().unwrap().iter();
    assert_eq!(settings.find(|it| it["name"] == "cleanup.policy").unwrap()["value"], "");
}

#[test]
fn an_overloaded_tier_is_retried_without_a_stop() {
    let shared = Arc::new((Mutex::new(None::<Vec<u8>>), AtomicUsize::new(0)));
    let ((batch, rejections), seen) = (&*shared, Arc::clone(&shared));
    let (source, bootstrap) = start_behind_proxy(
        &[],
        Arc::new(move |frame| {
            if let Some(at) = seen.0.lock().as_ref().and_then(|batch| find(frame, batch)) {
                frame[at - ERROR_TO_BATCH..][..2].copy_from_slice(&(-1_i16).to_be_bytes());
                seen.1.fetch_add(1, Ordering::Relaxed);
            }
        }),
    );
    source.create("t", 1, 1, &[]);
    write(&source, "t", "a=1");
    let remote = log(&source, "t");
    *batch.lock() = Some(remote);
    let destination = start(1, &[]);
    let link = Link::create(&destination, LinkSettings { bootstrap, ..LinkSettings::default() });
    until("three attempts", || rejections.load(Ordering::Relaxed) >= 3);
    let progress = link.until_progress("t", "a report", |_| true);
    assert_eq!((progress.stop, progress.log_end_offset), (None, 0));
    *batch.lock() = None;
    link.until_copied("t", 1);
}

#[test]
fn a_failing_request_for_settings_does_not_stop_group_offsets() {
    let is_failing = Arc::new(Mutex::new(false));
    let seen = Arc::clone(&is_failing);
    let (source, address) = start_behind_proxy(
        &[],
        Arc::new(move |frame| {
            if *seen.lock() && find(frame, b"cleanup.policy").is_some() {
                frame[0] = 0x7f;
            }
        }),
    );
    source.create("t", 1, 1, &[]);
    write(&source, "t", "a=1");
    let mut destination = start(1, &[]);
    destination.run(&format!("mirror create dr --from {address}"));
    *is_failing.lock() = true;
    destination.node(1).restart();
    source.run("topic consume t --group g --exit");
    let expected = ["1 group", "topic t: the source does not return its settings"];
    destination.assert_prints("mirror status dr --wait --timeout 60", &expected);
}
