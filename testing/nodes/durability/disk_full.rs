//! Full disks: produce requests are rejected, everything else works, and no record is lost. Also
//! disks that do not report their free space.

use milena_harness::command::CommandLine;
use milena_harness::milena;
use milena_harness::process::broker::{
    Broker, TOPIC, batch, create, fetch, fetch_request, large, list, produce, records_of, until,
    until_some,
};
use milena_harness::process::small_disk::SmallDisk;
use milena_harness::process::{Connection, Process};
use milena_harness::rest_client::http_get;
use milena_harness::settings::HTTP;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Offset;
use serde_json::Value;

const SETTINGS: &[&str] = &[
    HTTP,
    "log.retention.check.interval.ms=50",
    "log.segment.delete.delay.ms=0",
    // The records have timestamps of 1970.
    "log.retention.ms=-1",
];
const BATCH_BYTES: usize = 100_000;

fn start(disk: &SmallDisk) -> (Process, Connection) {
    let directory = disk.path().join("data");
    let process = Process::launch(disk.command(milena()), &directory, SETTINGS);
    let connection = process.connect();
    (process, connection)
}

/// Produces until the disk is full. Returns the number of accepted batches.
fn fill(connection: &mut Connection, topic: &str) -> i64 {
    for count in 0.. {
        let response = produce(connection, topic, large(BATCH_BYTES), -1);
        match response.error_code {
            ErrorCode::NONE => {}
            // Clients retry after this error.
            ErrorCode::KAFKA_STORAGE_ERROR => return count,
            other => panic!("refused with {other}"),
        }
    }
    unreachable!("the disk never fills")
}

/// Returns whether `milena cluster health` and the node itself report the full disk, once they
/// agree: the state can change between the two.
fn is_reported_full(process: &Process) -> bool {
    let is_full = |reported: &Value| {
        let findings = reported["findings"].as_array().expect("a list");
        findings.iter().any(|finding| finding["kind"] == "full disks")
    };
    until_some("the command and the node agree", || {
        let by_command = is_full(&process.report("cluster health"));
        let response = http_get(process, "/readyz");
        assert_eq!(response.status, 200, "{}", response.body);
        (is_full(&response.json()) == by_command).then_some(by_command)
    })
}

/// Reads a topic from start to end. Returns the number of records.
fn read(connection: &mut Connection, topic: &str) -> i64 {
    let mut next = list(connection, topic, -2, 11).offset.0;
    let (start, end) = (next, list(connection, topic, -1, 11).offset.0);
    while next < end {
        let response = fetch(connection, &fetch_request(topic, next, 0));
        assert!(response.error_code.is_none(), "{}", response.error_code);
        let records = records_of(&response);
        let batches = milena_protocol::record::run::Batches::new(&records);
        next = batches.inspect(|batch| batch.verify_crc().unwrap()).last().unwrap().next_offset().0;
    }
    end - start
}

fn broker(disk: &SmallDisk) -> Broker {
    let (process, connection) = start(disk);
    Broker { directory: tempfile::tempdir().unwrap(), process, connection }
}

#[test]
fn a_broker_that_filled_its_disk_goes_on_by_itself() {
    let Some(disk) = SmallDisk::make(48) else { return };
    let mut broker = broker(&disk);
    let segments = [("segment.bytes", "1048576")];
    for topic in ["kept", "trimmed", "dropped"] {
        assert!(create(&mut broker.connection, topic, 1, &segments).is_none());
        assert!((0..50).all(|_| broker.produce(topic, large(BATCH_BYTES)).error_code.is_none()));
    }
    let mut kept = 50;
    for _ in 0..2 {
        kept += fill(&mut broker.connection, "kept");
        // Acknowledged records are there and can be read.
        assert_eq!(read(&mut broker.connection, "kept"), kept);
        assert_eq!(read(&mut broker.connection, "trimmed"), 50);
        assert!(is_reported_full(&broker.process));
        // Also after a kill and a start with the full disk.
        broker.process.kill();
        (broker.process, broker.connection) = start(&disk);
    }
    assert!(kept > 100, "{kept}");
    // Deleting records frees space.
    assert_eq!(broker.delete_records("trimmed", 49).low_watermark, Offset(49));
    until("room after deleting records", || {
        broker.produce("trimmed", large(BATCH_BYTES)).error_code.is_none()
    });
    let more = fill(&mut broker.connection, "kept");
    // So does deleting a topic.
    assert!(broker.delete_topic("dropped").is_none());
    until("space after deleting a topic", || {
        broker.produce("kept", large(BATCH_BYTES)).error_code.is_none()
    });
    assert_eq!(read(&mut broker.connection, "kept"), kept + more + 1);
}

#[test]
fn every_remedy_frees_space_within_seconds() {
    let Some(disk) = SmallDisk::make(48) else { return };
    let directory = disk.path().join("data");
    // No remedy may wait for the delay of deleted files, or for the next pass of retention.
    let settings = [
        HTTP,
        "log.segment.delete.delay.ms=3600000",
        "log.retention.check.interval.ms=3600000",
        "log.initial.task.delay.ms=3600000",
    ];
    let process = Process::launch(disk.command(milena()), &directory, &settings);
    let connection = process.connect();
    let mut broker = Broker { directory: tempfile::tempdir().unwrap(), process, connection };
    // The records have timestamps of 1970.
    for topic in ["kept", "trimmed", "shortened", "dropped"] {
        assert!(create(&mut broker.connection, topic, 1, &[("retention.ms", "-1")]).is_none());
        assert!((0..40).all(|_| broker.produce(topic, large(BATCH_BYTES)).error_code.is_none()));
    }
    let remedies: [fn(&mut Broker) -> ErrorCode; 3] = [
        |broker| broker.delete_records("trimmed", -1).error_code,
        |broker| broker.alter(TOPIC, "shortened", &[("retention.ms", "1000")]),
        |broker| broker.delete_topic("dropped"),
    ];
    for (number, remedy) in remedies.into_iter().enumerate() {
        fill(&mut broker.connection, "kept");
        assert!(is_reported_full(&broker.process));
        assert_eq!(remedy(&mut broker), ErrorCode::NONE, "remedy {number}");
        until(&format!("space for thirty batches after remedy {number}"), || {
            (0..30).all(|_| broker.produce("kept", large(BATCH_BYTES)).error_code.is_none())
        });
    }
}

/// The other process fills the disk to the last byte.
#[test]
fn a_broker_survives_a_disk_filled_by_another_process() {
    let Some(disk) = SmallDisk::make(24) else { return };
    let mut broker = broker(&disk);
    assert!(create(&mut broker.connection, "t", 1, &[]).is_none());
    assert!(broker.produce("t", large(BATCH_BYTES)).error_code.is_none());
    disk.fill();
    let taken = 1 + fill(&mut broker.connection, "t");
    assert_eq!(read(&mut broker.connection, "t"), taken);
    // There is a little space for metadata: a topic may be created that has no space for its log
    // yet.
    let new = create(&mut broker.connection, "new", 1, &[]);
    assert_eq!(read(&mut broker.connection, "t"), taken, "after {new}");
    broker.process.kill();
    (broker.process, broker.connection) = start(&disk);
    assert_eq!(read(&mut broker.connection, "t"), taken);
    disk.free();
    until("room for records", || broker.produce("t", large(BATCH_BYTES)).error_code.is_none());
    until("room for the topic", || {
        !new.is_none() || broker.produce("new", batch(&[1])).error_code.is_none()
    });
    until("room for topics", || {
        let code = create(&mut broker.connection, "late", 1, &[]);
        code.is_none() || code == ErrorCode::TOPIC_ALREADY_EXISTS
    });
    assert!(broker.produce("late", batch(&[1])).error_code.is_none());
    assert!(!is_reported_full(&broker.process));
    assert_eq!(read(&mut broker.connection, "t"), taken + 1);
}

#[test]
fn deleting_the_older_half_of_the_only_partition_frees_space() {
    let Some(disk) = SmallDisk::make(24) else { return };
    let mut broker = broker(&disk);
    assert!(create(&mut broker.connection, "t", 1, &[]).is_none());
    let count = fill(&mut broker.connection, "t");
    assert!(broker.delete_records("t", count / 2).error_code.is_none());
    until("room for a quarter of the records", || {
        (0..count / 4).all(|_| broker.produce("t", large(BATCH_BYTES)).error_code.is_none())
    });
}

#[test]
fn a_partition_that_is_created_on_a_full_disk_has_lost_nothing() {
    let Some(disk) = SmallDisk::make(24) else { return };
    let mut broker = broker(&disk);
    disk.fill();
    until("the disk is reported as full", || is_reported_full(&broker.process));
    assert!(create(&mut broker.connection, "t", 1, &[]).is_none());
    disk.free();
    until("a record is accepted", || broker.produce("t", batch(&[1])).error_code.is_none());
    assert_eq!(broker.list("t", -1).offset, Offset(1));
}

/// As an earlier release leaves a disk that its followers have filled.
#[test]
fn a_node_starts_without_a_free_byte_or_a_reserve_and_deletes_a_topic() {
    let Some(disk) = SmallDisk::make(24) else { return };
    let mut broker = broker(&disk);
    for topic in ["kept", "dropped"] {
        assert!(create(&mut broker.connection, topic, 1, &[]).is_none());
        assert!((0..50).all(|_| broker.produce(topic, large(BATCH_BYTES)).error_code.is_none()));
    }
    broker.process.kill();
    for entry in std::fs::read_dir(disk.seen_from_outside().join("data")).unwrap() {
        let entry = entry.unwrap();
        if entry.file_name().to_string_lossy().starts_with("reserve") {
            std::fs::remove_file(entry.path()).unwrap();
        }
    }
    disk.fill();
    (broker.process, broker.connection) = start(&disk);
    assert_eq!(read(&mut broker.connection, "kept"), 50);
    assert!(broker.delete_topic("dropped").is_none());
    until("space after deleting a topic", || {
        broker.produce("kept", large(BATCH_BYTES)).error_code.is_none()
    });
}

/// An in-memory file system without a limit must not count as full, and a service without access to
/// `/proc/sys` must start.
#[test]
fn a_system_that_reports_little_is_still_supported() {
    for mount in [
        "mount -t ramfs ramfs \"$1\"",
        "mount -t tmpfs -o size=0 tmpfs \"$1\"",
        "mount -t tmpfs -o size=64m tmpfs \"$1\" && mount -t tmpfs tmpfs /proc/sys",
    ] {
        let Some(disk) = SmallDisk::mounted(mount) else { return };
        let mut broker = broker(&disk);
        assert!(create(&mut broker.connection, "t", 1, &[]).is_none(), "{mount}");
        for round in 1..3 {
            for _ in 0..20 {
                let response = broker.produce("t", large(BATCH_BYTES));
                assert!(response.error_code.is_none(), "{mount}: {}", response.error_code);
            }
            assert_eq!(read(&mut broker.connection, "t"), round * 20, "{mount}");
            assert!(!is_reported_full(&broker.process), "{mount}");
            broker.process.kill();
            (broker.process, broker.connection) = start(&disk);
            assert_eq!(read(&mut broker.connection, "t"), round * 20, "{mount}, after a kill");
        }
    }
}
