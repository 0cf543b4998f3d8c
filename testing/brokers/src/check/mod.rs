//! Invariants between what clients observed and the final contents of the logs.

mod copies;
mod logs;
mod violation;

use std::collections::{BTreeMap, BTreeSet};

use milena_nemesis::history::{schemas, znodes};
use milena_protocol::ids::PartitionIndex;

use crate::history::{ClientObservations, PartitionNumber, RecordId};
use crate::layout::{COPIES, PARTITIONS, READERS, TOPIC};
use logs::PartitionLogs;
pub use logs::{NodeLogs, logs};
pub(crate) use logs::{RecordKind, kind};
pub use violation::InvariantViolation;

/// Checks the histories of the ZooKeeper clients and of the schema registry.
///
/// # Errors
/// Returns the first violation.
pub fn services(seen: &ClientObservations) -> Result<(), InvariantViolation> {
    let mut found = znodes::violations(&seen.znodes.events.lock(), false);
    found.extend(schemas::violations(&seen.schemas.events.lock()));
    found.into_iter().next().map_or(Ok(()), |first| Err(InvariantViolation(first)))
}

/// Checks all invariants.
///
/// # Errors
/// Returns the first violation.
pub fn check(seen: &ClientObservations, logs: &[NodeLogs]) -> Result<(), InvariantViolation> {
    copies::deleted_copies_stay_deleted(seen, logs)?;
    replicas_are_equal(TOPIC, logs.iter().map(|logs| &logs.orders).collect())?;
    replicas_are_equal(COPIES, logs.iter().map(|logs| &logs.copies).collect())?;
    let Some(logs) = logs.first() else { return Ok(()) };
    offsets_are_dense(&logs.orders)?;
    offsets_are_dense(&logs.copies)?;
    nothing_acknowledged_is_lost(seen, &logs.orders)?;
    nothing_is_written_twice_or_out_of_order(seen, &logs.orders)?;
    readers_saw_the_log(seen, &logs.orders)?;
    copies::every_record_is_copied_once(seen, logs)
}

/// Checks that no acknowledged record is lost. This must hold even before replicas have converged.
///
/// # Errors
/// Reports the first acknowledged record that no node has.
pub fn acknowledged_records_survive(
    seen: &ClientObservations,
    logs: &[NodeLogs],
) -> Result<(), InvariantViolation> {
    for (written, partition, offset) in &seen.acknowledged {
        let has = |logs: &NodeLogs| {
            let kept =
                logs.orders.get(partition).and_then(|log| log.get(usize::try_from(*offset).ok()?));
            kept.is_some_and(|kept| RecordId::parse(&kept.value) == Some(*written))
        };
        if !logs.iter().any(has) {
            let value = written.value();
            return Err(InvariantViolation(format!(
                "acknowledged and lost: {value} at {partition}/{offset}"
            )));
        }
    }
    Ok(())
}

fn replicas_are_equal(topic: &str, logs: Vec<&PartitionLogs>) -> Result<(), InvariantViolation> {
    for (node, other) in logs.iter().enumerate().skip(1) {
        for partition in 0..PARTITIONS {
            let logs = [logs[0], other].map(|logs| logs.get(&partition).map_or(&[][..], |it| it));
            // A deletion that got no response may have reached only some replicas.
            let starts = logs.map(|log| log.first().map_or(0, |first| first.offset));
            let start = starts.into_iter().max().unwrap_or(0);
            let [one, other] =
                logs.map(|log| &log[log.partition_point(|record| record.offset < start)..]);
            if one == other {
                continue;
            }
            let at = one.iter().zip(other).position(|(one, other)| one != other);
            let at = at.unwrap_or(one.len().min(other.len()));
            return Err(InvariantViolation(format!(
                "replicas differ: {topic}-{partition} on 1 and {} at {at}: {:?} and {:?}",
                node + 1,
                one.get(at),
                other.get(at)
            )));
        }
    }
    Ok(())
}

fn offsets_are_dense(logs: &PartitionLogs) -> Result<(), InvariantViolation> {
    for (partition, kept) in logs {
        let start = kept.first().map_or(0, |first| first.offset);
        for (expected, kept) in (start..).zip(kept) {
            if kept.offset != expected {
                let found = kept.offset;
                return Err(InvariantViolation(format!(
                    "a gap: {partition} has {found} at {expected}"
                )));
            }
        }
    }
    Ok(())
}

fn nothing_acknowledged_is_lost(
    seen: &ClientObservations,
    logs: &PartitionLogs,
) -> Result<(), InvariantViolation> {
    let mut places = BTreeSet::new();
    for (written, partition, offset) in &seen.acknowledged {
        if !places.insert((partition, offset)) {
            return Err(InvariantViolation(format!(
                "two are acknowledged at {partition}/{offset}"
            )));
        }
        let kept = logs.get(partition).and_then(|log| log.get(usize::try_from(*offset).ok()?));
        if kept.is_none_or(|kept| RecordId::parse(&kept.value) != Some(*written)) {
            return Err(InvariantViolation(format!(
                "acknowledged and lost: {} at {partition}/{offset}, where there is {:?}",
                written.value(),
                kept.map(|kept| String::from_utf8_lossy(&kept.value))
            )));
        }
    }
    Ok(())
}

fn nothing_is_written_twice_or_out_of_order(
    seen: &ClientObservations,
    logs: &PartitionLogs,
) -> Result<(), InvariantViolation> {
    for (partition, kept) in logs {
        let mut last: BTreeMap<usize, RecordId> = BTreeMap::new();
        for kept in kept {
            let at = format!("{partition}/{}", kept.offset);
            let written =
                RecordId::parse(&kept.value).filter(|it| seen.sent.get(it) == Some(partition));
            let written =
                written.ok_or_else(|| InvariantViolation(format!("{at} was sent by nobody")))?;
            if let Some(before) = last.insert(written.writer, written)
                && before >= written
            {
                let how = if before == written { "twice" } else { "out of order" };
                let (before, written) = (before.value(), written.value());
                return Err(InvariantViolation(format!(
                    "{how}: {written} at {at} behind {before}"
                )));
            }
        }
    }
    Ok(())
}

fn readers_saw_the_log(
    seen: &ClientObservations,
    logs: &PartitionLogs,
) -> Result<(), InvariantViolation> {
    let mut next: BTreeMap<(usize, PartitionNumber), i64> = BTreeMap::new();
    for (reader, partition, offset, value) in &seen.read {
        let expected = next.insert((*reader, *partition), offset + 1).unwrap_or(0);
        if *offset != expected {
            return Err(InvariantViolation(format!(
                "reader {reader} was handed {partition}/{offset} instead of {expected}"
            )));
        }
        let kept = logs.get(partition).and_then(|log| log.get(usize::try_from(*offset).ok()?));
        if kept.is_none_or(|kept| kept.value != *value) {
            return Err(InvariantViolation(format!(
                "reader {reader} was handed {} at {partition}/{offset}, where there is {:?}",
                String::from_utf8_lossy(value),
                kept.map(|kept| String::from_utf8_lossy(&kept.value))
            )));
        }
    }
    for (reader, partition) in
        (0..READERS).flat_map(|reader| (0..PARTITIONS).map(move |partition| (reader, partition)))
    {
        let end = logs.get(&partition).map_or(0, Vec::len) as i64;
        let read = next.get(&(reader, partition)).copied().unwrap_or(0);
        if read != end {
            return Err(InvariantViolation(format!(
                "reader {reader} has not seen all: {read} of {end} of {}",
                PartitionIndex(partition)
            )));
        }
    }
    Ok(())
}
