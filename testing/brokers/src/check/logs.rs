//! Reads the logs that a node has left.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use milena_protocol::ids::NodeId;
use milena_protocol::record::run::Batches;
use milena_storage::disk::FaultDisk;
use milena_storage::{DirectoryOptions, LogConfig, LogDirectory, ReadLimit};

use crate::fetched::{Record, decode};
use crate::history::PartitionNumber;
use crate::layout::{COPIES, TOPIC};

/// The logs of a topic on a node, by partition.
pub type PartitionLogs = BTreeMap<PartitionNumber, Vec<Record>>;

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

fn records(log: &milena_storage::Log) -> Result<Vec<Record>, LogReadError> {
    let reader = log.reader();
    let (start, upper) = (log.log_start_offset(), log.log_end_offset());
    let mut at = start;
    let mut kept = Vec::new();
    while at < upper {
        let limit = ReadLimit::new(upper, 1 << 20);
        let slice = reader.read_blocking(at, limit)?;
        let last = Batches::new(&slice.records).last().map(|batch| batch.next_offset());
        at = last
            .filter(|next| *next != at)
            .ok_or_else(|| format!("nothing can be read from {at} on"))?;
        // The log start offset may be in the middle of a batch.
        let records = decode(Batches::new(&slice.records))?;
        kept.extend(records.into_iter().filter(|record| record.offset >= start.0));
    }
    Ok(kept)
}
