//! Reads the logs that a node has left.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use milena_protocol::ids::{NodeId, ProducerId};
use milena_protocol::record::Batch;
use milena_protocol::record::control::ControlType;
use milena_protocol::record::record::Records;
use milena_protocol::record::run::Batches;
use milena_storage::disk::FaultDisk;
use milena_storage::{DirectoryOptions, LogConfig, LogDirectory, ReadLimit};

use crate::history::{PartitionNumber, RecordId};
use crate::layout::{COPIES, TOPIC};

/// The role of a record in a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordKind {
    /// A non-transactional record.
    Plain,
    /// A transactional record from this producer.
    InTransaction(ProducerId),
    /// A marker that ends a transaction.
    Marker {
        /// The producer that owns the transaction.
        producer: ProducerId,
        /// True for a commit, false for an abort.
        is_commit: bool,
    },
}

/// A record read from a node's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredRecord {
    pub offset: i64,
    /// The leader epoch in which the record was written.
    pub leader_epoch: i32,
    pub kind: RecordKind,
    pub value: Vec<u8>,
}

impl StoredRecord {
    pub(super) fn offset_and_code(&self) -> (i64, u64) {
        (self.offset, RecordId::code_of(&self.value))
    }
}

/// The logs of a topic on a node, by partition.
pub type PartitionLogs = BTreeMap<PartitionNumber, Vec<StoredRecord>>;

/// A node's replicas of the topics that clients produce to.
#[derive(Debug, Default)]
pub struct NodeLogs {
    /// The topic that the writers produce to.
    pub orders: PartitionLogs,
    /// The topic that the copiers produce to.
    pub copies: PartitionLogs,
    /// The log start offset of each partition of `copies`.
    pub copies_start: BTreeMap<PartitionNumber, i64>,
}

type LogReadError = Box<dyn std::error::Error>;

/// Reads the logs of the client topics from a stopped node.
pub fn logs(node: usize, disks: &[(PathBuf, FaultDisk)]) -> Result<NodeLogs, LogReadError> {
    let (id, mut logs) = (NodeId(i32::try_from(node)? + 1), NodeLogs::default());
    for (root, disk) in disks {
        let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(id) };
        add_logs(&LogDirectory::open(root, options, Arc::new(disk.clone()))?, &mut logs)?;
    }
    Ok(logs)
}

fn add_logs(directory: &LogDirectory, logs: &mut NodeLogs) -> Result<(), LogReadError> {
    for found in directory.partitions() {
        if found.topic != TOPIC && found.topic != COPIES {
            continue;
        }
        let id = found.topic_id.ok_or("a log without its topic's id")?;
        let log = directory.open_log(&found.topic, id, found.partition, LogConfig::default())?;
        let of_topic = if found.topic == TOPIC { &mut logs.orders } else { &mut logs.copies };
        if of_topic.insert(found.partition.0, records(&log)?).is_some() {
            return Err(format!("{}-{} is in two directories", found.topic, found.partition).into());
        }
        if found.topic == COPIES {
            logs.copies_start.insert(found.partition.0, log.log_start_offset().0);
        }
    }
    Ok(())
}

fn records(log: &milena_storage::Log) -> Result<Vec<StoredRecord>, LogReadError> {
    let reader = log.reader();
    let (start, upper) = (log.log_start_offset(), log.log_end_offset());
    let mut at = start;
    let mut kept = Vec::new();
    while at < upper {
        let limit = ReadLimit::new(upper, 1 << 20);
        let slice = reader.read_blocking(at, limit)?;
        let before = at;
        for batch in Batches::new(&slice.records) {
            batch.verify_crc()?;
            for record in Records::new(batch.records_bytes(), batch.record_count()) {
                let record = record?;
                let offset = batch.base_offset().0 + i64::from(record.offset_delta);
                // The log start offset may be in the middle of a batch.
                if offset >= start.0 {
                    kept.push(StoredRecord {
                        offset,
                        leader_epoch: batch.leader_epoch().0,
                        kind: kind(&batch, record.key),
                        value: record.value.unwrap_or_default().to_vec(),
                    });
                }
            }
            at = batch.next_offset();
        }
        if at == before {
            return Err(format!("nothing can be read from {at} on").into());
        }
    }
    Ok(kept)
}

pub(crate) fn kind(batch: &Batch<'_>, key: Option<&[u8]>) -> RecordKind {
    let (attributes, producer) = (batch.attributes(), batch.producer_id());
    if attributes.is_control() {
        let is_commit = key.and_then(ControlType::from_key) == Some(ControlType::Commit);
        RecordKind::Marker { producer, is_commit }
    } else if attributes.is_transactional() {
        RecordKind::InTransaction(producer)
    } else {
        RecordKind::Plain
    }
}
