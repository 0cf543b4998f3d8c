//! An earlier version of a manifest is put back.

use std::fs;
use std::path::PathBuf;

use milena_harness::command::{CommandLine, assert_contains, stderr, succeeded};
use milena_harness::process::broker::{batch, in_parallel, until};

use super::fixture::{OFFLOADED, Tiered};

const FINDING: &str = "it is an earlier version";

/// A stopped node with three offsets in an object each, of which the manifest lists `listed`.
fn with_an_earlier_manifest(listed: i64) -> Tiered {
    with_an_earlier_manifest_after(listed, "")
}

fn with_an_earlier_manifest_after(listed: i64, last_command: &str) -> Tiered {
    let mut tiered = Tiered::with_topic(&OFFLOADED);
    let (manifest, mut earlier) = (tiered.folder().join("manifest"), Vec::new());
    for offset in 0..3 {
        if offset == listed {
            earlier = fs::read(&manifest).unwrap();
        }
        tiered.offload(batch(&[offset]));
    }
    tiered.run("tier flush");
    if !last_command.is_empty() {
        tiered.run(last_command);
    }
    tiered.cluster.node(1).stop();
    fs::write(manifest, earlier).unwrap();
    tiered
}

fn forget_checkpoints(tiered: &Tiered) {
    fs::remove_dir_all(tiered.bucket().join("cluster/checkpoints")).unwrap();
}

fn is_named_by_verify(tiered: &Tiered) -> bool {
    let output = tiered.on_bucket("verify");
    !output.status.success() && stderr(&output).contains(FINDING)
}

/// Replaces the stopped node with a restored one, and returns what the command has printed.
fn restore(tiered: &mut Tiered) -> String {
    let directory = tiered.cluster.node(1).directory().to_owned();
    fs::remove_dir_all(&directory).unwrap();
    let (url, path) = (tiered.url(), directory.to_str().unwrap());
    let output = tiered.output(&format!("restore {url} --log-dir {path} --fence-old-cluster"));
    tiered.cluster.node(1).start();
    String::from_utf8(output.stdout).unwrap()
}

#[track_caller]
fn assert_rebuilt(tiered: &Tiered) {
    tiered.until_unhealthy(FINDING);
    succeeded(tiered.on_bucket("rebuild"));
    until("no problem", || tiered.problems().is_empty());
    assert_complete(tiered);
}

#[track_caller]
fn assert_complete(tiered: &Tiered) {
    assert_eq!(tiered.write(batch(&[3])), 3);
    tiered.until_offloaded();
    assert_eq!(tiered.offsets_from(0), [0, 1, 2, 3]);
    succeeded(tiered.on_bucket("verify"));
}

#[test]
fn a_leader_whose_records_have_left_the_disk_waits_for_the_rebuild() {
    in_parallel([None, Some("t-0/milena-tier-start")], |lost| {
        let mut tiered = with_an_earlier_manifest(2);
        forget_checkpoints(&tiered);
        let node = tiered.cluster.node(1);
        if let Some(name) = lost {
            fs::remove_file(node.directory().join(name)).unwrap();
        }
        node.start();
        assert_rebuilt(&tiered);
    });
}

#[test]
fn a_restore_names_an_earlier_manifest_and_keeps_the_later_objects() {
    let mut tiered = with_an_earlier_manifest(2);
    assert!(is_named_by_verify(&tiered));
    assert_contains(&restore(&mut tiered), &[FINDING]);
    assert_rebuilt(&tiered);
}

#[test]
fn without_a_checkpoint_one_unlisted_upload_may_be_uncommitted_but_two_are_not() {
    in_parallel([(2, false), (1, true)], |(listed, is_outdated)| {
        let tiered = with_an_earlier_manifest(listed);
        forget_checkpoints(&tiered);
        assert_eq!(is_named_by_verify(&tiered), is_outdated);
    });
}

#[test]
fn one_unlisted_upload_that_a_restored_cluster_lacks_returns_at_its_offsets() {
    let mut tiered = with_an_earlier_manifest(2);
    forget_checkpoints(&tiered);
    restore(&mut tiered);
    assert_complete(&tiered);
}

#[test]
fn one_unlisted_upload_that_a_restored_topic_lacks_returns_at_its_offsets() {
    let mut tiered = with_an_earlier_manifest_after(2, "topic delete t");
    forget_checkpoints(&tiered);
    tiered.cluster.node(1).start();
    tiered.cluster.until_live(&[1]);
    tiered.run("topic restore t");
    assert_complete(&tiered);
}

#[test]
fn a_restore_sets_a_damaged_unlisted_upload_aside() {
    let mut tiered = with_an_earlier_manifest(2);
    forget_checkpoints(&tiered);
    let (folder, last) = last_upload(&tiered);
    let bytes = fs::read(folder.join(&last)).unwrap();
    fs::write(folder.join(&last), &bytes[..bytes.len() - 1]).unwrap();
    assert_contains(&restore(&mut tiered), &["an upload that the manifest did not list"]);
    assert!(folder.join(last + ".unused").exists());
}

/// The partition's folder, and the name of its newest object.
fn last_upload(tiered: &Tiered) -> (PathBuf, String) {
    let topic = fs::read_dir(tiered.bucket().join("topics")).unwrap().next().unwrap().unwrap();
    let folder = topic.path().join("0");
    let entries = fs::read_dir(&folder).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let last = names.filter(|name| name.contains('-')).max().unwrap();
    (folder, last)
}

#[test]
fn the_retries_of_a_last_upload_hide_no_committed_object() {
    let tiered = with_an_earlier_manifest(1);
    forget_checkpoints(&tiered);
    let (folder, last) = last_upload(&tiered);
    let (generation, nonce) = last.split_once('-').unwrap();
    for retry in 1..=10 {
        let nonce = u64::from_str_radix(nonce, 16).unwrap() + retry;
        fs::copy(folder.join(&last), folder.join(format!("{generation}-{nonce:016x}"))).unwrap();
    }
    assert!(is_named_by_verify(&tiered));
}
