//! Copies of replicas that do not fit on their target disks.

use milena_harness::command::CommandLine;
use milena_harness::milena;
use milena_harness::process::broker::{in_parallel, large, produce, until, until_ok};
use milena_harness::process::cluster::Cluster;
use milena_harness::process::small_disk::SmallDisk;
use milena_harness::settings::NO_FAILOVER;
use milena_protocol::error_code::ErrorCode;

const DISK_MEGABYTES: u32 = 64;
const BATCH_BYTES: usize = 512 << 10;
const WAITING: &str = "1 replica waiting for space";

/// Starts three nodes, the last one on `disk`.
fn start(disk: &SmallDisk, more: &[&str]) -> Cluster {
    let mut cluster = Cluster::listed(3, &[&["min.insync.replicas=1"], more].concat());
    in_parallel(cluster.nodes.iter_mut(), |node| match node.id {
        3 => node.start_on(disk),
        _ => node.start(),
    });
    cluster.until_live(&[1, 2, 3]);
    cluster
}

fn write_megabytes(cluster: &Cluster, topic: &str, megabytes: usize) {
    for _ in 0..(megabytes << 20) / BATCH_BYTES {
        cluster.write(topic, large(BATCH_BYTES));
    }
}

#[test]
fn a_reassignment_leaves_space_for_other_topics_and_resumes_by_itself() {
    let Some(disk) = SmallDisk::make(DISK_MEGABYTES) else { return };
    let mut cluster = start(&disk, &NO_FAILOVER);
    for (topic, broker) in [("large", 1), ("other", 3)] {
        cluster.until_created(topic, 1, 1, &[]);
        cluster.until_success(&format!("topic move {topic} --to {broker}"));
    }
    write_megabytes(&cluster, "large", 16);
    disk.occupy(48);

    let mut command = cluster.spawn("topic alter large --replicas 3");
    cluster.until_prints("cluster disks", &format!("almost full, {WAITING}"));
    for _ in 0..4 {
        let response = produce(&mut cluster.node(3).connect(), "other", large(BATCH_BYTES), -1);
        assert_eq!(response.error_code, ErrorCode::NONE);
    }
    until_ok(|| match command.stdout() {
        printed if printed.contains("has too little disk space for the copy") => Ok(()),
        printed => Err(format!("the reason, after {printed}{}", command.stderr())),
    });

    disk.free();
    assert_eq!(command.exit_code(), Some(0));
    cluster.until_in_sync("large", 3);
    assert!(!cluster.run("cluster disks").contains(WAITING));
}

#[test]
fn a_rebuilt_replica_pauses_before_its_disk_is_full_and_resumes_by_itself() {
    let Some(disk) = SmallDisk::make(DISK_MEGABYTES) else { return };
    let mut cluster = start(&disk, &[]);
    cluster.until_voters(&[1, 2, 3]);
    cluster.until_created("large", 1, 3, &[]);
    write_megabytes(&cluster, "large", 16);
    cluster.until_in_sync("large", 3);
    cluster.node(3).stop();
    cluster.until_in_sync("large", 2);
    std::fs::remove_dir_all(disk.seen_from_outside().join("data/large-0")).unwrap();
    disk.occupy(48);

    cluster.node(3).start_on(&disk);
    cluster.until_prints("cluster disks", &format!("almost full, {WAITING}"));

    disk.free();
    cluster.until_in_sync("large", 3);
}

#[test]
fn a_move_between_disks_waits_until_it_leaves_space_for_other_topics() {
    let Some(disk) = SmallDisk::make(DISK_MEGABYTES) else { return };
    let mut cluster = Cluster::alone(&[]);
    cluster.until_created("large", 1, 1, &[]);
    write_megabytes(&cluster, "large", 6);
    let (node, target) = (cluster.node(1), disk.path().join("data"));
    node.stop();
    node.set(format!("log.dirs={},{}", node.directory().display(), target.display()));
    node.launch(disk.command(milena()));
    disk.occupy(52);

    let line = format!("cluster disks move large --broker 1 --to {}", target.display());
    cluster.until_success(&line);
    cluster.until_prints("cluster disks", WAITING);

    disk.free();
    until("the replica has moved", || disk.seen_from_outside().join("data/large-0").exists());
}
