//! Deleted and aborted records never come back, on real broker processes.

use std::collections::HashSet;
use std::fs;

use bytes::Bytes;
use milena_harness::files::files_ending;
use milena_harness::process::broker::{
    Broker, delete_records, fetch_committed, fetch_request, now_ms, produce_in_transaction,
    records_of, transactional_options, until, until_produced, write_abort_marker,
};
use milena_harness::process::cluster::{Cluster, Node, topic};
use milena_harness::process::{Connection, Process};
use milena_harness::rest_client::{http_get, metric};
use milena_harness::settings::{HTTP, STABLE_LEADERS};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Offset, ProducerId, Timestamp};
use milena_protocol::record::compression::decompress;
use milena_protocol::record::record::Records;
use milena_protocol::record::run::Batches;
use milena_protocol::record::{BatchBuilder, BatchOptions, Compression};

const TOPIC: &str = "table";
const SETTINGS: [&str; 2] =
    ["log.cleaner.backoff.ms=50", "transaction.partition.verification.enable=false"];
const COMPACTED: [(&str, &str); 5] = [
    ("cleanup.policy", "compact"),
    ("delete.retention.ms", "0"),
    ("min.cleanable.dirty.ratio", "0"),
    ("max.compaction.lag.ms", "100"),
    ("min.insync.replicas", "1"),
];
const PRODUCER: i64 = 77;
const RETAINED: &str = "milena_compaction_retained_tombstones";

fn record(options: BatchOptions, key: &str, value: Option<&str>) -> Bytes {
    let mut builder = BatchBuilder::new(options);
    builder.append(Timestamp(now_ms()), Some(key.as_bytes()), value.map(str::as_bytes), &[]);
    builder.build().unwrap()
}

/// Writes a record, once the broker leads the partition. Returns its offset.
fn put(leader: &mut Connection, key: &str, value: Option<&str>) -> Offset {
    until_produced(leader, TOPIC, record(BatchOptions::default(), key, value))
}

fn begin_transaction(leader: &mut Connection, key: &str) {
    let batch = record(transactional_options(PRODUCER, 0, 0), key, Some("v"));
    assert_eq!(produce_in_transaction(leader, ("txn", TOPIC), batch, 11), ErrorCode::NONE);
}

fn abort_transaction(leader: &mut Connection) {
    assert_eq!(write_abort_marker(leader, TOPIC, PRODUCER, 1), ErrorCode::NONE);
}

/// What a `read_committed` consumer gets from one replica.
#[derive(Debug, Default)]
struct Contents {
    /// Each record's key, and whether it has a value.
    records: Vec<(String, bool)>,
    markers: usize,
    end: Offset,
}

impl Contents {
    fn read(replica: &mut Connection) -> Self {
        let mut contents = Self::default();
        loop {
            let response = fetch_committed(replica, TOPIC, contents.end.0);
            let bytes = records_of(&response);
            if bytes.is_empty() {
                return contents;
            }
            // The tests have at most one transaction for each producer.
            let aborted = response.aborted_transactions.iter().flatten();
            let aborted: HashSet<ProducerId> = aborted.map(|it| it.producer_id).collect();
            for batch in Batches::new(&bytes) {
                contents.end = batch.next_offset();
                if batch.attributes().is_control() {
                    contents.markers += batch.record_count() as usize;
                } else if !aborted.contains(&batch.producer_id()) {
                    let (codec, mut plain) = (batch.attributes().codec().unwrap(), Vec::new());
                    decompress(codec, batch.records_bytes(), 1 << 26, &mut plain).unwrap();
                    for record in Records::new(&plain, batch.record_count()).map(Result::unwrap) {
                        let key = String::from_utf8(record.key.unwrap().to_vec()).unwrap();
                        contents.records.push((key, record.value.is_some()));
                    }
                }
            }
        }
    }

    /// Returns whether each record of a key has a value.
    fn history(&self, key: &str) -> Vec<bool> {
        self.records.iter().filter(|record| record.0 == key).map(|record| record.1).collect()
    }
}

/// Waits until each replica has run a compaction pass that started after this call.
fn compact_once(leader: &mut Connection, replicas: &mut [Connection]) {
    put(leader, "filler", Some("old"));
    let last = put(leader, "filler", Some("new"));
    for replica in replicas {
        until("a pass of the cleaner", || {
            let contents = Contents::read(replica);
            contents.end > last && contents.history("filler").len() == 1
        });
    }
}

fn connect_all(cluster: &Cluster) -> Vec<Connection> {
    cluster.up().map(|node| node.connect()).collect()
}

/// Starts three nodes with the topic on all of them.
fn start_cluster() -> Cluster {
    let settings = [&SETTINGS[..], &[HTTP, STABLE_LEADERS]].concat();
    let cluster = Cluster::live(3, &settings);
    cluster.create(TOPIC, 1, 3, &COMPACTED);
    cluster.until_in_sync(TOPIC, 3);
    cluster
}

#[test]
fn a_key_that_is_deleted_from_a_large_batch_stays_deleted() {
    let mut broker = Broker::start(&SETTINGS);
    assert_eq!(broker.create(TOPIC, &COMPACTED), ErrorCode::NONE);
    let options = BatchOptions { compression: Compression::Zstd, ..Default::default() };
    let (mut builder, value) = (BatchBuilder::new(options), vec![b'v'; 1_000_000]);
    for key in 0..34 {
        builder.append(Timestamp(now_ms()), Some(format!("k{key}").as_bytes()), Some(&value), &[]);
    }
    assert_eq!(broker.produce(TOPIC, builder.build().unwrap()).error_code, ErrorCode::NONE);
    put(&mut broker.connection, "k7", None);
    let mut replicas = [broker.process.connect()];
    for _ in 0..2 {
        compact_once(&mut broker.connection, &mut replicas);
    }
    let contents = Contents::read(&mut broker.connection);
    assert_eq!((contents.history("k7"), contents.history("k8")), (vec![], vec![true]));
}

#[test]
fn a_follower_that_was_away_serves_no_deleted_or_aborted_record() {
    let mut cluster = start_cluster();
    let first_leader = cluster.leader(TOPIC).id;
    let away = first_leader % 3 + 1;
    let mut leader = cluster.node(first_leader).connect();
    put(&mut leader, "deleted", Some("v"));
    begin_transaction(&mut leader, "aborted");
    cluster.node(away).stop();
    cluster.until_in_sync(TOPIC, 2);
    put(&mut leader, "deleted", None);
    abort_transaction(&mut leader);
    for _ in 0..3 {
        compact_once(&mut leader, &mut connect_all(&cluster));
    }
    // The follower that stayed leads from now on, and the first leader has restarted.
    cluster.node(first_leader).restart();
    cluster.until_in_sync(TOPIC, 2);
    let mut leader = cluster.leader(TOPIC).connect();
    compact_once(&mut leader, &mut connect_all(&cluster));
    for node in cluster.up() {
        let contents = Contents::read(&mut node.connect());
        assert_eq!((contents.history("deleted"), contents.markers), (vec![false], 1));
        until("the metric counts both", || metric(node.process(), RETAINED) as u64 == 2);
    }
    cluster.node(away).start();
    cluster.until_in_sync(TOPIC, 3);
    let mut replicas = connect_all(&cluster);
    until("all replicas remove the tombstone and the marker", || {
        compact_once(&mut leader, &mut replicas);
        replicas.iter_mut().map(Contents::read).all(|contents| {
            assert_ne!(contents.history("deleted"), [true]);
            assert!(contents.history("aborted").is_empty());
            contents.history("deleted").is_empty() && contents.markers == 0
        })
    });
    let zero = format!("{RETAINED} 0\n");
    let is_zero = |node: &Node| http_get(node.process(), "/metrics").body.contains(&zero);
    until("the metric is zero", || cluster.up().all(is_zero));
}

#[test]
fn a_replica_that_is_removed_and_added_while_away_is_rebuilt() {
    let mut cluster = start_cluster();
    let leader_id = cluster.leader(TOPIC).id;
    let (away, other) = (leader_id % 3 + 1, (leader_id + 1) % 3 + 1);
    let mut leader = cluster.node(leader_id).connect();
    put(&mut leader, "kept", Some("v"));
    put(&mut leader, "deleted", Some("v"));
    cluster.node(away).stop();
    cluster.reassign(TOPIC, &[leader_id, other]);
    put(&mut leader, "deleted", None);
    until("the leader removes the tombstone", || {
        compact_once(&mut leader, &mut connect_all(&cluster));
        Contents::read(&mut leader).history("deleted").is_empty()
    });
    cluster.reassign(TOPIC, &[leader_id, other, away]);
    cluster.node(away).start();
    cluster.until_in_sync(TOPIC, 3);
    compact_once(&mut leader, &mut connect_all(&cluster));
    let contents = Contents::read(&mut cluster.node(away).connect());
    assert_eq!((contents.history("deleted"), contents.history("kept")), (vec![], vec![true]));
}

#[test]
fn a_replica_that_missed_delete_records_has_applied_it_when_it_is_in_sync() {
    let mut cluster = Cluster::live(3, &SETTINGS);
    cluster.create(TOPIC, 1, 3, &[]);
    cluster.until_in_sync(TOPIC, 3);
    let leader_id = cluster.leader(TOPIC).id;
    let (away, mut leader) = (leader_id % 3 + 1, cluster.node(leader_id).connect());
    put(&mut leader, "deleted", Some("v"));
    let offset = put(&mut leader, "kept", Some("v"));
    cluster.node(away).stop();
    cluster.until_in_sync(TOPIC, 2);
    assert_eq!(delete_records(&mut leader, TOPIC, offset.0).error_code, ErrorCode::NONE);
    cluster.node(away).start();
    let mut replica = cluster.node(away).connect();
    until("the replica is in sync", || {
        topic(&mut leader, TOPIC).partitions[0].isr_nodes.contains(&NodeId(away))
    });
    let response = replica.ask(&fetch_request(TOPIC, offset.0, 0), 12);
    assert_eq!(response.responses[0].partitions[0].log_start_offset, offset);
}

#[test]
fn aborted_records_stay_hidden_after_the_index_files_are_deleted() {
    let mut broker = Broker::start(&SETTINGS);
    assert_eq!(broker.create(TOPIC, &[("segment.bytes", "1048576")]), ErrorCode::NONE);
    put(&mut broker.connection, "first", Some("v"));
    begin_transaction(&mut broker.connection, "aborted");
    abort_transaction(&mut broker.connection);
    for _ in 0..3 {
        put(&mut broker.connection, "large", Some(&"v".repeat(600_000)));
    }
    let partition = broker.directory.path().join(format!("{TOPIC}-0"));
    // Only then does the next start skip the first segment.
    until("the tail checkpoint is in a later segment", || {
        let tail = std::fs::read_to_string(broker.directory.path().join("milena-tail-checkpoint"));
        tail.unwrap_or_default().lines().any(|line| {
            let fields: Vec<&str> = line.split(' ').collect();
            matches!(fields[..], [TOPIC, _, _, _, base, ..] if base != "0")
        })
    });
    let Broker { directory, process, .. } = broker;
    process.stop();
    files_ending(&partition, "index").iter().for_each(|path| fs::remove_file(path).unwrap());
    let process = Process::start(directory.path(), &SETTINGS);
    let contents = Contents::read(&mut process.connect());
    assert_eq!((contents.history("aborted"), contents.history("large").len()), (vec![], 3));
    assert!(partition.join("00000000000000000000.txnindex").exists());
}
