//! The outcome of a run.

use std::collections::BTreeMap;

use serde::Serialize;

use super::rounds::FaultRound;
use super::statistics::RecoveryStats;
use crate::fault::kind::Kind;
use crate::history::check::queue::QueueVerdict;
use crate::history::check::table::TableVerdict;
use crate::history::check::verdict::HistoryVerdict;
use crate::history::operation::{ClientAction, ClientOperation, OperationOutcome};

#[derive(Clone, Debug, Serialize)]
pub struct RunParameters {
    pub broker: &'static str,
    pub nodes: usize,
    pub network: &'static str,
    pub partitions: u32,
    /// The total target produce rate, in records per second.
    pub rate: u64,
    pub seed: u64,
    /// How long faults were injected, in seconds, if limited.
    pub seconds: Option<u64>,
}

#[derive(Clone, Debug, Serialize)]
pub struct RunOutcome {
    pub setting: RunParameters,
    pub verdict: HistoryVerdict,
    /// The verdict on the queue, if there was one.
    pub queue: Option<QueueVerdict>,
    /// The verdict on the compacted topic, if there was one.
    pub table: Option<TableVerdict>,
    /// With tiered topics: why the final read did not come from the bucket, and damage there.
    pub tier_violations: Option<Vec<String>>,
    /// Whether the final read reached the end of every partition.
    pub was_read_to_the_end: bool,
    /// Records that a producer gave up on, or that were acknowledged without an offset. `None` if
    /// the run allows them.
    pub unconfirmed: Option<usize>,
    /// Faults from which the cluster did not recover in time.
    pub not_whole: usize,
    /// How many times a node exited on its own.
    pub ended_by_itself: usize,
    /// Recovery times, by kind of fault.
    pub figures: BTreeMap<Kind, RecoveryStats>,
    pub rounds: Vec<FaultRound>,
}

impl RunOutcome {
    /// Returns whether no acknowledged record was lost and the cluster recovered from every fault.
    pub fn is_good(&self) -> bool {
        self.verdict.is_good()
            && self.queue.as_ref().is_none_or(QueueVerdict::is_good)
            && self.table.as_ref().is_none_or(TableVerdict::is_good)
            && self.tier_violations.as_ref().is_none_or(Vec::is_empty)
            && self.was_read_to_the_end
            && self.unconfirmed.unwrap_or(0) == 0
            && self.crashes() == 0
            && self.not_whole == 0
            && self.verdict.acknowledged > 0
    }

    /// Counts the times that a node exited under a fault that does not justify it.
    pub fn crashes(&self) -> usize {
        let crashed = self.rounds.iter().filter(|round| !round.kind.may_end_nodes());
        crashed.map(|round| round.ended.len()).sum()
    }
}

/// Counts the records that producers gave up on, or that were acknowledged without an offset.
pub fn count_unconfirmed(history: &[ClientOperation]) -> usize {
    let is_unconfirmed = |operation: &&ClientOperation| match &operation.action {
        ClientAction::Send(send) => {
            operation.outcome != OperationOutcome::Ok || send.offset.is_none()
        }
        _ => false,
    };
    history.iter().filter(is_unconfirmed).count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::operation::{
        ClientProcess, HistoryInstant, Offset, PartitionKey, RecordValue, SentRecord,
    };

    /// Covers a client that gives up, and a retry that is acknowledged without the record's offset.
    #[test]
    fn records_without_a_full_acknowledgement_are_counted() {
        let send = |outcome, offset| ClientOperation {
            process: ClientProcess(0),
            invoked: HistoryInstant(0),
            completed: None,
            outcome,
            action: ClientAction::Send(SentRecord {
                key: PartitionKey(0),
                value: RecordValue(1),
                offset,
            }),
        };
        let good = send(OperationOutcome::Ok, Some(Offset(0)));
        let given_up = send(OperationOutcome::Info, None);
        let without_offset = send(OperationOutcome::Ok, None);
        assert_eq!(count_unconfirmed(std::slice::from_ref(&good)), 0);
        assert_eq!(count_unconfirmed(&[good, given_up, without_offset]), 2);
    }
}
