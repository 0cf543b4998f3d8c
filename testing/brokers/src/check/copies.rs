//! Checks exactly-once copying: the committed records in the logs, and the records that auditors
//! received, must match the source topic in content and order.

use milena_nemesis::history::partition::{Write, check_partition};

use super::logs::NodeLogs;
use super::violation::InvariantViolation;
use crate::fetched::{Record, committed};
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
    let (copies, undecided) = committed(logs.copies.get(&partition).into_iter().flatten());
    if let Some(first) = undecided {
        return Err(format!("a transaction is open in {partition} from {first}"));
    }
    let copies = copies.into_iter().map(Record::offset_and_code);
    // The oldest copies may have been deleted.
    let deleted = orders.len().saturating_sub(copies.len());
    check_partition(&format!("{COPIES}-{partition}"), writes.clone().skip(deleted), copies)?;
    (0..AUDITORS).try_for_each(|auditor| {
        let read = seen.audited.get(&(auditor, partition)).into_iter().flatten().copied();
        check_partition(&format!("auditor {auditor} of {COPIES}-{partition}"), writes.clone(), read)
    })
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
