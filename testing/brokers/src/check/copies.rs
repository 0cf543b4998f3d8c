//! Checks exactly-once copying: the committed records in the logs, and the records that auditors
//! received, must match the source topic in content and order.

use std::collections::BTreeMap;

use milena_protocol::ids::ProducerId;

use super::logs::{NodeLogs, RecordKind, StoredRecord};
use super::violation::InvariantViolation;
use crate::history::{ClientObservations, PartitionNumber};
use crate::layout::{AUDITORS, PARTITIONS};

/// Compares a node's copies, and the records that auditors received, with the node's source topic.
pub(super) fn every_record_is_copied_once(
    seen: &ClientObservations,
    logs: &NodeLogs,
) -> Result<(), InvariantViolation> {
    for partition in 0..PARTITIONS {
        let records = logs.orders.get(&partition).map_or(&[][..], |log| log);
        let values: Vec<&[u8]> = records.iter().map(|record| &record.value[..]).collect();
        let copies = logs.copies.get(&partition).map_or(&[][..], |log| log);
        let committed = committed(partition, copies)?;
        // The oldest copies may have been deleted.
        let deleted = values.len().saturating_sub(committed.len());
        let name = format!("the copies of {partition}");
        is_same(&name, &values[deleted..], committed.into_iter())?;
        for auditor in 0..AUDITORS {
            let handed = seen.audited.iter().filter(|one| (one.0, one.1) == (auditor, partition));
            let name = format!("what auditor {auditor} was handed of {partition}");
            is_same(&name, &values, handed.map(|(_, _, offset, value)| (*offset, &value[..])))?;
        }
    }
    Ok(())
}

/// Returns the offsets and values of the non-transactional and the committed records.
fn committed(
    partition: PartitionNumber,
    log: &[StoredRecord],
) -> Result<Vec<(i64, &[u8])>, InvariantViolation> {
    let mut open: BTreeMap<ProducerId, Vec<(i64, &[u8])>> = BTreeMap::new();
    let mut committed = Vec::new();
    for record in log {
        let found = (record.offset, &record.value[..]);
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
        return Err(InvariantViolation(format!(
            "a transaction of {producer:?} is undecided in {partition}, from {first:?} on"
        )));
    }
    committed.sort_by_key(|(offset, _)| *offset);
    Ok(committed)
}

fn is_same<'a>(
    name: &str,
    expected: &[&[u8]],
    found: impl Iterator<Item = (i64, &'a [u8])>,
) -> Result<(), InvariantViolation> {
    let displayed =
        |value: Option<&[u8]>| value.map(|value| String::from_utf8_lossy(value).into_owned());
    let mut count = 0;
    for (offset, value) in found {
        let wanted = expected.get(count).copied();
        if wanted != Some(value) {
            let (value, wanted) = (displayed(Some(value)), displayed(wanted));
            return Err(InvariantViolation(format!(
                "{name}: {value:?} at {offset} instead of {wanted:?}"
            )));
        }
        count += 1;
    }
    match expected.get(count) {
        None => Ok(()),
        missing => {
            let missing = displayed(missing.copied());
            Err(InvariantViolation(format!("{name}: {missing:?} and what follows is missing")))
        }
    }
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
