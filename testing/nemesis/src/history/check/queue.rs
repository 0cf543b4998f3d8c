//! Check: each record of a queue is accepted exactly once or dead-lettered, and no two members hold
//! it at the same time.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Serialize;

use super::anomaly::Anomaly;
use super::facts::HistoryIndex;
use super::findings::AnomalyReport;
use crate::history::operation::{Offset, OperationOutcome, PartitionKey, RecordValue};
use crate::history::queue::{DeadLetter, QueueHistory, RecordDelivery, RecordFate};

#[derive(Clone, Debug, Serialize)]
pub struct QueueVerdict {
    pub records: u64,
    pub deliveries: u64,
    /// Records that a member accepted, with confirmation from the leader.
    pub accepted: u64,
    /// Records whose only known acceptance got no response.
    pub perhaps_accepted: u64,
    /// Records that were sent to the dead-letter queue.
    pub letters: u64,
    /// Duplicate dead letters, which Kafka allows after a failure.
    pub repeated_letters: u64,
    /// The anomalies that were found.
    pub findings: AnomalyReport,
}

impl QueueVerdict {
    /// Compares a queue with the log of its topic.
    pub fn of(facts: &HistoryIndex, queue: &QueueHistory) -> Self {
        let letters: BTreeSet<DeadLetter> = queue.letters.iter().copied().collect();
        let mut by_record: BTreeMap<(PartitionKey, Offset), Vec<&RecordDelivery>> = BTreeMap::new();
        for delivery in &queue.deliveries {
            let place = (delivery.record.0, delivery.record.1);
            by_record.entry(place).or_default().push(delivery);
        }
        let mut verdict = Self {
            records: facts.logs.values().map(|log| log.len() as u64).sum(),
            deliveries: queue.deliveries.len() as u64,
            accepted: 0,
            perhaps_accepted: 0,
            letters: letters.len() as u64,
            repeated_letters: (queue.letters.len() - letters.len()) as u64,
            findings: AnomalyReport::default(),
        };
        for (key, log) in &facts.logs {
            for entry in log {
                let mut deliveries = by_record.remove(&(*key, entry.offset)).unwrap_or_default();
                deliveries.sort_unstable_by_key(|delivery| delivery.received);
                let record = QueuedRecord {
                    key: *key,
                    offset: entry.offset,
                    value: entry.value,
                    deliveries,
                    has_letter: letters.contains(&DeadLetter(*key, entry.offset)),
                };
                verdict.judge(&record);
            }
        }
        for ((key, offset), _) in by_record {
            verdict.findings.note(Anomaly::Phantom, || place(key, offset));
        }
        verdict
    }

    /// Returns whether no violation was found.
    pub fn is_good(&self) -> bool {
        self.findings.iter().all(|(anomaly, _)| !anomaly.is_violation())
    }

    /// Returns the number of records that are neither accepted nor in the dead-letter queue.
    pub fn unfinished(&self) -> u64 {
        self.findings.count(Anomaly::UnfinishedRecord)
    }

    fn judge(&mut self, record: &QueuedRecord) {
        let accepted = record.reported(RecordFate::Accept, OperationOutcome::Ok).count();
        let is_perhaps =
            record.reported(RecordFate::Accept, OperationOutcome::Info).next().is_some();
        self.accepted += u64::from(accepted > 0);
        self.perhaps_accepted += u64::from(accepted == 0 && is_perhaps && !record.has_letter);
        let mut found = |anomaly, is_found: bool| {
            if is_found {
                self.findings.note(anomaly, || record.to_string());
            }
        };
        found(Anomaly::UnfinishedRecord, accepted == 0 && !is_perhaps && !record.has_letter);
        found(Anomaly::AcceptedTwice, accepted > 1);
        found(Anomaly::AcceptedWithLetter, accepted > 0 && record.has_letter);
        found(Anomaly::DeliveredWhenDone, record.is_delivered_when_done());
        found(Anomaly::HeldByTwo, record.is_held_by_two());
        found(Anomaly::FallingDeliveryCount, record.has_falling_count());
        found(
            Anomaly::InconsistentOffsets,
            record.deliveries.iter().any(|delivery| delivery.record.2 != record.value),
        );
    }
}

/// A record of the topic with its delivery history.
struct QueuedRecord<'a> {
    key: PartitionKey,
    offset: Offset,
    value: RecordValue,
    /// In the order in which the members received the record.
    deliveries: Vec<&'a RecordDelivery>,
    has_letter: bool,
}

impl QueuedRecord<'_> {
    /// Returns the deliveries that a member acknowledged with `fate`, with the given outcome.
    fn reported(
        &self,
        fate: RecordFate,
        outcome: OperationOutcome,
    ) -> impl Iterator<Item = &RecordDelivery> {
        let deliveries = self.deliveries.iter().copied();
        deliveries.filter(move |delivery| delivery.fate == fate && delivery.outcome == outcome)
    }

    fn is_delivered_when_done(&self) -> bool {
        let accepted = self.reported(RecordFate::Accept, OperationOutcome::Ok);
        let done = accepted.chain(self.reported(RecordFate::Reject, OperationOutcome::Ok));
        let Some(done) = done.map(|delivery| delivery.responded).min() else { return false };
        self.deliveries.iter().any(|delivery| delivery.requested > done)
    }

    /// Returns whether a member received the record while another member held it and could still
    /// acknowledge it successfully.
    fn is_held_by_two(&self) -> bool {
        let counted = self.deliveries.iter().filter(|one| one.outcome == OperationOutcome::Ok);
        counted.into_iter().any(|holder| {
            let is_within = |other: &&&RecordDelivery| {
                other.requested > holder.received && other.received < holder.reported
            };
            self.deliveries.iter().find(is_within).is_some()
        })
    }

    /// Returns whether the delivery count failed to increase after a persisted release. A delivery
    /// that the broker has not persisted is forgotten when the leader fails.
    fn has_falling_count(&self) -> bool {
        self.reported(RecordFate::Release, OperationOutcome::Ok).any(|stored| {
            let later = |other: &&RecordDelivery| other.requested > stored.responded;
            self.deliveries.iter().copied().filter(later).any(|it| it.count <= stored.count)
        })
    }
}

impl fmt::Display for QueuedRecord<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", place(self.key, self.offset))?;
        for delivery in &self.deliveries {
            let millis = |at: crate::history::operation::HistoryInstant| at.0 / 1_000_000;
            write!(
                f,
                "; member {} asked at {} ms, got it at {} for the {}. time, {:?} at {}, {:?} at {}",
                delivery.member.0,
                millis(delivery.requested),
                millis(delivery.received),
                delivery.count,
                delivery.fate,
                millis(delivery.reported),
                delivery.outcome,
                millis(delivery.responded),
            )?;
        }
        if self.has_letter { write!(f, "; dead letter") } else { Ok(()) }
    }
}

fn place(key: PartitionKey, offset: Offset) -> String {
    format!("key {}, offset {}", key.0, offset.0)
}

impl fmt::Display for QueueVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "queue: {} records, {} deliveries; {} accepted, {} perhaps, {} with a dead letter \
             ({} letters repeated)",
            self.records,
            self.deliveries,
            self.accepted,
            self.perhaps_accepted,
            self.letters,
            self.repeated_letters
        )?;
        write!(f, "{}", self.findings)
    }
}
