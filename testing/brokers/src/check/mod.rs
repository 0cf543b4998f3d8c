//! Invariants between what clients observed and the final contents of the logs.

mod copies;
mod logs;
mod violation;

use milena_nemesis::history::operation::OperationOutcome;
use milena_nemesis::history::partition::{Write, check_partition};
use milena_nemesis::history::{schemas, znodes};

use crate::fetched::Record;
use crate::history::{ClientObservations, PartitionNumber, RecordId};
use crate::layout::{COPIES, PARTITIONS, READERS, TOPIC};
use logs::PartitionLogs;
pub use logs::{NodeLogs, logs};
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
    (0..PARTITIONS).try_for_each(|partition| {
        let log = logs.orders.get(&partition).into_iter().flatten();
        let orders: Vec<_> = log.map(Record::offset_and_code).collect();
        clients_saw_the_log(seen, partition, &orders)
            .and_then(|()| copies::every_record_is_copied_once(seen, partition, &orders, logs))
            .map_err(InvariantViolation)
    })
}

/// Checks that no acknowledged record is lost. This must hold even before replicas have converged.
///
/// # Errors
/// Reports the first acknowledged record that no node has.
pub fn acknowledged_records_survive(
    seen: &ClientObservations,
    logs: &[NodeLogs],
) -> Result<(), InvariantViolation> {
    for (written, (partition, offset)) in &seen.sent {
        let Some(offset) = offset else { continue };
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

fn clients_saw_the_log(
    seen: &ClientObservations,
    partition: PartitionNumber,
    log: &[(i64, u64)],
) -> Result<(), String> {
    let sent = seen.sent.iter().filter(|(_, (to, _))| *to == partition);
    let writes = sent.map(|(id, &(_, offset))| {
        let outcome = if offset.is_some() { OperationOutcome::Ok } else { OperationOutcome::Info };
        Write { writer: id.writer as u32, value: id.code(), offset, outcome }
    });
    check_partition(&format!("{TOPIC}-{partition}"), writes, log.iter().copied())?;
    (0..READERS).try_for_each(|reader| {
        let read = seen.read.get(&(reader, partition)).into_iter().flatten().copied();
        let context = format!("reader {reader} of {TOPIC}-{partition}");
        check_partition(&context, log.iter().copied().map(Write::stored), read)
    })
}
