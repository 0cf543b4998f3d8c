//! The feature levels at which a new cluster starts.

use milena_cluster::metadata::delta::MetadataDelta;
use milena_cluster::metadata::snapshot;
use milena_cluster::quorum::QuorumMembership;
use milena_harness::background::Background;
use milena_harness::command::{CommandLine, milena_line, stdout_of};
use milena_harness::process::broker::until;
use milena_harness::process::shell::Shell;
use milena_harness::process::{Process, failed_start, serve};
use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use milena_protocol::metadata_record::FeatureLevelRecord;

const GIVEN_ID: &str = "cluster.id=4L6g3nShT-eMCtK--X86sw";
const FORMATTED_BY_KAFKA: &[u8] =
    include_bytes!("../../../broker/tests/fixtures/formatted-by-kafka-4.3.checkpoint");

/// Returns `milena.version` and `milena.storage.version`.
fn levels(shell: &Shell) -> [i64; 2] {
    let features = shell.json("cluster features");
    ["milena.version", "milena.storage.version"].map(|name| {
        let feature =
            features.as_array().unwrap().iter().find(|feature| feature["name"] == name).unwrap();
        feature["finalized"].as_i64().unwrap_or(0)
    })
}

#[test]
fn a_new_cluster_starts_at_the_newest_levels() {
    let output = Shell::start().run("cluster features upgrade --all");
    assert!(output.starts_with("every feature is at the highest level"), "{output}");
}

#[test]
fn neither_a_given_id_nor_a_zookeeper_listener_lowers_the_levels() {
    for setting in [GIVEN_ID, "milena.zookeeper.listeners=127.0.0.1:0"] {
        assert_eq!(levels(&Shell::start_with(&[setting])), [7, 1], "{setting}");
    }
}

#[test]
fn one_setting_chooses_the_levels() {
    let lowest = ["milena.initial.version=0", "milena.balance.mode=on"];
    assert_eq!(levels(&Shell::start_with(&lowest)), [0, 0]);
    assert_eq!(levels(&Shell::start_with(&["milena.initial.version=3", GIVEN_ID])), [6, 1]);
}

#[test]
fn a_restart_without_the_setting_raises_no_level() {
    let shell = Shell::start_with(&["milena.initial.version=0"]).restart(|_| {});
    assert_eq!(levels(&shell), [0, 0]);
}

#[test]
fn the_banner_names_what_a_directory_of_kafka_leaves_off_and_the_command_for_it() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("bootstrap.checkpoint"), FORMATTED_BY_KAFKA).unwrap();
    let start = || {
        let node = Background::spawn(&mut serve(directory.path(), &[GIVEN_ID]));
        until("the banner is printed", || node.stdout().contains("  stop "));
        (node.stdout(), node)
    };
    let (banner, mut node) = start();
    assert!(banner.contains("  off      fast writes, setbacks after a loss"), "{banner}");
    let line = banner.lines().find_map(|it| Some(&it[it.find("cluster features")?..]));
    stdout_of(&mut milena_line(line.expect("a command")));
    node.kill();
    let (banner, _node) = start();
    assert!(!banner.contains("  off      "), "{banner}");
}

#[test]
fn raising_to_a_passed_level_succeeds_and_changes_nothing() {
    let shell = Shell::start();
    let output = shell.run("cluster features upgrade milena.version=1");
    assert_eq!(output, "milena.version is already at level 7\n");
    assert_eq!(levels(&shell), [7, 1]);
}

#[test]
fn raising_to_a_level_below_6_gives_6() {
    let shell = Shell::start_with(&["milena.initial.version=0"]);
    shell.run("cluster features upgrade milena.version=3");
    assert_eq!(levels(&shell), [6, 0]);
}

#[test]
fn a_lock_above_a_minute_needs_level_6_or_an_explicit_maximum() {
    let set = |ms: i32| format!("group config workers --set share.record.lock.duration.ms={ms}");
    let level = "milena.initial.version=0";
    let shell = Shell::start_with(&[level]);
    shell.run(&set(60_000));
    shell.assert_fails(&set(60_001), &["upgrade milena.version=6"]);
    shell.run("cluster features upgrade milena.version=6");
    shell.run(&set(60_001));
    Shell::start_with(&[level, "group.share.max.record.lock.duration.ms=90000"]).run(&set(90_000));
}

#[test]
fn finishing_the_upgrade_locks_the_previous_release_out_of_every_directory() {
    let root = tempfile::tempdir().unwrap();
    let (data, metadata) = (root.path().join("data"), root.path().join("metadata"));
    let have_version = |version: &str| {
        [&data, &metadata].iter().all(|directory| {
            let text = std::fs::read_to_string(directory.join("meta.properties")).unwrap();
            text.contains(&format!("\nversion={version}\n"))
        })
    };
    let location = format!("metadata.log.dir={}", metadata.display());
    let node = Process::start(&data, &["milena.initial.version=6", &location]);
    assert!(have_version("01"));
    node.run("cluster features upgrade milena.version=7");
    until("the directories are locked", || have_version("001"));
    node.kill();
    Process::start(&data, &[&location]).stop();
    assert!(have_version("001"));
}

#[test]
fn a_single_node_does_not_start_at_the_level_of_a_later_release() {
    let image = snapshot::read(FORMATTED_BY_KAFKA, Offset::ZERO, LeaderEpoch(0)).unwrap().image;
    let mut delta = MetadataDelta::new(&image);
    let level = FeatureLevelRecord { name: "milena.version".into(), feature_level: 99 };
    delta.replay(Offset::ZERO, LeaderEpoch(0), &level.into()).unwrap();
    let file = snapshot::write(delta.image(), &QuorumMembership::default(), Timestamp(0)).unwrap();
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("bootstrap.checkpoint"), file).unwrap();
    // The first start receives the level from the quorum, and the second finds it on its disk.
    for _ in 0..2 {
        let error = failed_start(directory.path(), &[GIVEN_ID]);
        assert!(error.contains("has milena.version 99"), "{error}");
    }
}
