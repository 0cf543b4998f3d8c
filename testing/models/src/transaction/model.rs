//! The steps of producers, partitions and coordinator, and the properties that must hold after
//! each.
//!
//! The model leaves these out without missing a run:
//! - **Replication.** The logs of partitions and coordinator never lose a committed record. The
//!   replication model checks that.
//! - **The network.** A request or response stays in it for ever, and may arrive at any time and
//!   any
//!   number of times. This includes producer retries.
//! - **Sequences.** Each transaction has one record for each partition, which is appended once.
//! - **Time.** An open transaction may time out at any moment.
//!
//! It does not cover epoch overflow, group offsets, or producers that use older versions.

use std::collections::BTreeSet;

use stateright::{Model, Property};

use super::coordinator::{TransactionCoordinator, TransactionStatus};
use super::design::{TransactionDesign, TransactionMessage};
use super::partition::{PartitionState, TransactionRecords};
use crate::check::DesignModel;

const ATOMIC: &str = "a transaction is committed everywhere or nowhere";
const COMMIT_REQUESTED: &str = "a transaction is committed only if its producer asked for it";
const TOLD: &str = "a transaction ends as its producer was answered";
const APART: &str = "the records between two markers are of one transaction";
const DECIDED: &str = "every transaction is decided in the end";
const SOME_COMMIT: &str = "two partitions commit a transaction";
const SOME_ABORT: &str = "a record is aborted";
const SOME_TAKE_OVER: &str = "the second producer commits";

#[derive(Clone, Copy, Debug)]
pub struct TransactionScope {
    /// The number of successive producers with the transactional id: one or two.
    pub producers: u8,
    pub transactions: u8,
    pub crashes: u8,
}

#[derive(Clone, Debug)]
pub struct TransactionModel {
    pub design: TransactionDesign,
    pub scope: TransactionScope,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
struct ModelProducer {
    /// Its epoch; 0 before it has one.
    epoch: u8,
    transaction: u8,
    /// The partitions that it has written to, one bit each.
    written: u8,
    /// The outcome requested for this transaction: true to commit.
    ending: Option<bool>,
    /// The transactions for which it requested a commit, and those whose commit was acknowledged,
    /// one bit each.
    requested: u8,
    reported: u8,
    reported_aborted: u8,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TransactionState {
    coordinator: TransactionCoordinator,
    partitions: [PartitionState; 2],
    producers: Vec<ModelProducer>,
    messages: BTreeSet<TransactionMessage>,
    crashes: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionAction {
    Write(u8, u8),
    /// A producer requests a commit or an abort.
    End(u8, bool),
    Receive(TransactionMessage),
    /// A partition appends a record that the coordinator has verified.
    Clear(TransactionMessage, TransactionMessage),
    Commit,
    /// The coordinator aborts a transaction that was open for too long.
    TimeOut,
    /// The coordinator crashes. The flag says whether its last record is kept.
    Crash(bool),
}

impl TransactionModel {
    fn receive(&self, state: &mut TransactionState, message: TransactionMessage) -> Option<()> {
        match message {
            TransactionMessage::Write { partition, .. } => {
                let partition = &mut state.partitions[usize::from(partition)];
                state.messages.insert(partition.write(self.design, message)?);
            }
            TransactionMessage::Marker { partition, .. } => {
                let partition = &mut state.partitions[usize::from(partition)];
                state.messages.insert(partition.append_marker(self.design, message)?);
            }
            TransactionMessage::Ended { producer, epoch, next_epoch, is_commit } => {
                let producer = &mut state.producers[usize::from(producer)];
                producer.ending.take_if(|_| producer.epoch == epoch)?;
                let bit = 1 << producer.transaction;
                producer.reported |= bit * u8::from(is_commit);
                producer.reported_aborted |= bit * u8::from(!is_commit);
                (producer.epoch, producer.written) = (next_epoch, 0);
                producer.transaction += 1;
            }
            TransactionMessage::Initialized { producer, epoch } => {
                let producer = &mut state.producers[usize::from(producer)];
                (producer.epoch == 0).then(|| producer.epoch = epoch)?;
            }
            _ => {
                let response = state.coordinator.decide(self.design, message);
                state.messages.extend(response);
                if self.design == TransactionDesign::MarkersBeforeDecision
                    && let Some((known, _)) = state.coordinator.pending
                {
                    let send = |message| _ = state.messages.insert(message);
                    state.coordinator.write_markers(known, send);
                }
            }
        }
        Some(())
    }

    fn step(&self, state: &mut TransactionState, action: TransactionAction) -> Option<()> {
        match action {
            TransactionAction::Write(id, partition) => {
                let producer = &mut state.producers[usize::from(id)];
                producer.written |= 1 << partition;
                let (transaction, epoch) = (producer.transaction, producer.epoch);
                let write =
                    TransactionMessage::Write { producer: id, transaction, partition, epoch };
                state.messages.insert(write);
            }
            TransactionAction::End(id, is_commit) => {
                let producer = &mut state.producers[usize::from(id)];
                producer.ending = Some(is_commit);
                producer.requested |= u8::from(is_commit) << producer.transaction;
                let epoch = producer.epoch;
                state.messages.insert(TransactionMessage::End { producer: id, epoch, is_commit });
            }
            TransactionAction::Receive(message) => self.receive(state, message)?,
            TransactionAction::Clear(added, write) => {
                let TransactionMessage::Added { partition, .. } = added else { return None };
                let partition = &mut state.partitions[usize::from(partition)];
                state.messages.insert(partition.append_verified(added, write)?);
            }
            TransactionAction::Commit => {
                let send = |message| _ = state.messages.insert(message);
                state.coordinator.commit(send);
            }
            TransactionAction::TimeOut => state.coordinator.fence(),
            TransactionAction::Crash(is_kept) => {
                state.crashes += 1;
                if is_kept {
                    state.coordinator.known = state.coordinator.pending.as_ref()?.0;
                }
                let send = |message| _ = state.messages.insert(message);
                state.coordinator.reload(self.design, send);
            }
        }
        Some(())
    }

    /// Returns the transactions with records in each partition, by producer and number, with their
    /// outcome.
    fn ends(state: &TransactionState) -> impl Iterator<Item = ((u8, u8), bool)> {
        let all = state.partitions.iter().flat_map(PartitionState::transactions);
        all.flat_map(|TransactionRecords { records, end }| {
            records.into_iter().filter_map(move |record| end.map(|end| (record, end)))
        })
    }

    fn is_committed_by(state: &TransactionState, producer: u8) -> bool {
        Self::ends(state).any(|((at, _), is_commit)| at == producer && is_commit)
    }
}

impl Model for TransactionModel {
    type State = TransactionState;
    type Action = TransactionAction;

    fn init_states(&self) -> Vec<TransactionState> {
        let mut producers = vec![ModelProducer::default(); usize::from(self.scope.producers)];
        producers[0].epoch = 1;
        let later = (1..self.scope.producers).map(|producer| TransactionMessage::Init { producer });
        vec![TransactionState {
            coordinator: TransactionCoordinator::new(),
            partitions: [PartitionState::default(), PartitionState::default()],
            producers,
            messages: later.collect(),
            crashes: 0,
        }]
    }

    fn actions(&self, state: &TransactionState, actions: &mut Vec<TransactionAction>) {
        for (id, producer) in (0..).zip(&state.producers) {
            let is_busy = producer.ending.is_some();
            if producer.epoch == 0 || is_busy || producer.transaction >= self.scope.transactions {
                continue;
            }
            let unwritten = (0..2).filter(|at| producer.written >> at & 1 == 0);
            actions.extend(unwritten.map(|partition| TransactionAction::Write(id, partition)));
            // A producer commits once all its records are appended. It may abort at any time.
            let is_appended = |partition: u8| {
                let transaction = producer.transaction;
                let appended =
                    TransactionMessage::Appended { producer: id, transaction, partition };
                producer.written >> partition & 1 == 0 || state.messages.contains(&appended)
            };
            if producer.written != 0 {
                actions.push(TransactionAction::End(id, false));
                if (0..2).all(is_appended) {
                    actions.push(TransactionAction::End(id, true));
                }
            }
        }
        let is_response = |message: &TransactionMessage, id: u8| match message {
            TransactionMessage::Initialized { producer, .. } => *producer == id,
            _ => false,
        };
        let has_epoch = |id: u8| state.messages.iter().any(|message| is_response(message, id));
        for message in &state.messages {
            match message {
                // A producer that has an epoch does not request another.
                TransactionMessage::Init { producer } if has_epoch(*producer) => {}
                TransactionMessage::Appended { .. } => {}
                TransactionMessage::Added { partition, epoch, .. } => {
                    let is_held = |at: &&TransactionMessage| {
                        matches!(at, TransactionMessage::Write { partition: to, epoch: of, .. }
                            if to == partition && of == epoch)
                    };
                    let held = state.messages.iter().filter(is_held);
                    actions.extend(held.map(|write| TransactionAction::Clear(*message, *write)));
                }
                _ => actions.push(TransactionAction::Receive(*message)),
            }
        }
        let coordinator = &state.coordinator;
        if coordinator.pending.is_some() {
            actions.push(TransactionAction::Commit);
        } else if coordinator.known.status == TransactionStatus::Ongoing {
            actions.push(TransactionAction::TimeOut);
        }
        if state.crashes < self.scope.crashes {
            actions.extend([TransactionAction::Crash(false), TransactionAction::Crash(true)]);
        }
    }

    fn next_state(
        &self,
        last: &TransactionState,
        action: TransactionAction,
    ) -> Option<TransactionState> {
        let mut state = last.clone();
        self.step(&mut state, action)?;
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![
            Property::<Self>::always(ATOMIC, |_, state| {
                let ends: BTreeSet<_> = Self::ends(state).collect();
                ends.iter().all(|(transaction, end)| !ends.contains(&(*transaction, !end)))
            }),
            Property::<Self>::always(COMMIT_REQUESTED, |_, state| {
                Self::ends(state).all(|((producer, transaction), is_commit)| {
                    !is_commit
                        || state.producers[usize::from(producer)].requested >> transaction & 1 == 1
                })
            }),
            Property::<Self>::always(TOLD, |_, state| {
                Self::ends(state).all(|((producer, transaction), is_commit)| {
                    let producer = &state.producers[usize::from(producer)];
                    let opposite =
                        if is_commit { producer.reported_aborted } else { producer.reported };
                    opposite >> transaction & 1 == 0
                })
            }),
            Property::<Self>::always(APART, |_, state| {
                let all = state.partitions.iter().flat_map(PartitionState::transactions);
                let is_one = |records: &[_]| records.windows(2).all(|pair| pair[0] == pair[1]);
                all.map(|transaction| transaction.records).all(|records| is_one(&records))
            }),
            // No step is ever undone, so every run ends. The property is checked in the last
            // states.
            Property::<Self>::always(DECIDED, |model, state| {
                let is_open = state.partitions.iter().any(|partition| partition.is_open);
                let is_decided =
                    matches!(state.coordinator.known.status, TransactionStatus::Prepare(_));
                !(is_open || is_decided) || !model.next_states(state).is_empty()
            }),
            Property::<Self>::sometimes(SOME_COMMIT, |_, state| {
                Self::ends(state).filter(|(_, is_commit)| *is_commit).count() > 1
            }),
            Property::<Self>::sometimes(SOME_ABORT, |_, state| {
                Self::ends(state).any(|(_, is_commit)| !is_commit)
            }),
        ];
        if self.scope.producers > 1 {
            properties.push(Property::<Self>::sometimes(SOME_TAKE_OVER, |_, state| {
                Self::is_committed_by(state, 1)
            }));
        }
        properties
    }
}

impl DesignModel for TransactionModel {
    const MODEL: &'static str = "transactions";

    fn design(&self) -> String {
        format!("{:?}", self.design)
    }

    fn scope(&self) -> String {
        let TransactionScope { producers, transactions, crashes } = self.scope;
        format!("{producers} producers, {transactions} transactions each, {crashes} crashes")
    }

    fn refuted_by(&self) -> Option<&'static str> {
        match self.design {
            TransactionDesign::Correct => None,
            TransactionDesign::NoBumpOnFence | TransactionDesign::NoBumpOnEnd => Some(APART),
            TransactionDesign::MarkersBeforeDecision => Some(ATOMIC),
            TransactionDesign::NoVerification | TransactionDesign::MarkersNotResumed => {
                Some(DECIDED)
            }
            TransactionDesign::OlderMarkerAccepted => Some(COMMIT_REQUESTED),
        }
    }
}
