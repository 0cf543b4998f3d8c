//! Checks exactly-once copying: the committed records in the logs, and the records that auditors
//! received, must match the source topic in content and order.

use std::collections::BTreeMap;

use milena_nemesis::history::partition::{Write, check_partition};
use milena_protocol::ids::ProducerId;

use super::logs::{NodeLogs, RecordKind, StoredRecord};
use super::violation::InvariantViolation;
use crate::history::{ClientObservations, PartitionNumber};
use crate::layout::{AUDITORS, COPIES};

/// Compares a node's copies, and the records that auditors received, with the node's source topic.
pub(super) fn every_record_is_copied_once(
    seen: &ClientObservations,
    partition: PartitionNumber,
    orders: &[(i64, u64)],
    logs: &NodeLogs,
) -> Result<(), String> {
    let writes = orders.iter().map(|(_, value)| Write::required(*value));
    let committed = committed(partition, logs.copies.get(&partition).map_or(&[], |log| log))?;
    // The oldest copies may have been deleted.
    let deleted = orders.len().saturating_sub(committed.len());
    check_partition(&format!("{COPIES}-{partition}"), writes.clone().skip(deleted), committed)?;
    (0..AUDITORS).try_for_each(|auditor| {
        let read = seen.audited.get(&(auditor, partition)).into_iter().flatten().copied();
        check_partition(&format!("auditor {auditor} of {COPIES}-{partition}"), writes.clone(), read)
    })
}

/// Returns the offsets and codes of the non-transactional and the committed records.
fn committed(partition: PartitionNumber, log: &[StoredRecord]) -> Result<Vec<(i64, u64)>, String> {
    let mut open: BTreeMap<ProducerId, Vec<(i64, u64)>> = BTreeMap::new();
    let mut committed = Vec::new();
    for record in log {
        let found = record.offset_and_code();
        match record.kind {
            RecordKind::Plain => committed.push(found),
            RecordKind::InTransaction(producer) => open.entry(producer).or_default().push(found),
            RecordKind::Marker { producer, is_commit } => {
                let ended = open.remove(&producer).unwrap_or_default();
                committed.extend(ended.into_iter().filter(|_| is_commit));
            }
        }
    }
    if let Some((producer, records)) = open.first_key_value() {
        let first = records.first().map(|(offset, _)| offset);
        return Err(format!("a transaction of {producer:?} is open in {partition} from {first:?}"));
    }
    committed.sort_by_key(|(offset, _)| *offset);
    Ok(committed)
}

/// Checks that deleted records stay deleted and that no others are missing.
pub(super) fn deleted_copies_stay_deleted(
    seen: &ClientObservations,
    logs: &[NodeLogs],
) -> Result<(), InvariantViolation> {
    for (node, logs) in logs.iter().enumerate() {
        for (partition, start) in &logs.copies_start {
            let (earliest, latest) = seen.trimmed.get(partition).copied().unwrap_or_default();
            if !(earliest..=latest).contains(start) {
                let node = node + 1;
                return Err(InvariantViolation(format!(
                    "the copies of {partition} begin at {start} on {node}, and were deleted up to \
                     {earliest}, or {latest} at most"
                )));
            }
        }
    }
    Ok(())
}
