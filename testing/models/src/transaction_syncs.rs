//! Models which records of a transaction are synced when, and what a power cut leaves of it: one
//! transactional id, its coordinator's log, and two partitions.
//!
//! A power cut takes any suffix of one log's unsynced entries, and several cuts in a row stand for
//! any set of nodes. That covers the background sync too, which only makes the suffix shorter.
//! Requests take effect at once; the model `transaction` covers late ones. The coordinator's log is
//! never compacted.

use stateright::{Model, Property};

use crate::check::DesignModel;

const DECIDED: &str = "only the records of a committed transaction are visible";
const KEPT: &str = "no record of an acknowledged commit is aborted";
const WHOLE: &str = "on synced topics, a transaction survives whole or not at all";
const ENDS: &str = "every transaction ends";
const SOME_COMMIT: &str = "the last transaction commits after a power cut";
const SOME_RESTORED: &str = "a commit marker is restored";

/// The correct rules, and designs that break one of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncDesign {
    Correct,
    /// The coordinator acts on records that are not synced.
    LogNotSynced,
    /// An abort marker is acknowledged without a sync.
    AbortNotSynced,
    /// A commit marker of version 1 is acknowledged without a sync.
    OldCommitNotSynced,
    /// Offsets are synced like a topic without `flush.messages=1`.
    OffsetsNotSynced,
    /// A leader does not query the coordinator for the transactions that it has inherited.
    MarkerNotRestored,
    /// The next transaction does not wait until a lost marker is restored.
    NextDoesNotWait,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicKind {
    /// It has `flush.messages=1`.
    Synced,
    Unsynced,
    /// `__consumer_offsets` in a cluster with a synced topic. In others, it is unsynced.
    Offsets,
}

#[derive(Clone, Copy, Debug)]
pub struct SyncScope {
    /// Whether each transaction bumps the epoch, as in version 2.
    pub bumps_epoch: bool,
    pub topics: [TopicKind; 2],
    pub transactions: u8,
    pub power_cuts: u8,
}

#[derive(Clone, Debug)]
pub struct SyncModel {
    pub design: SyncDesign,
    pub scope: SyncScope,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Log<T> {
    entries: Vec<T>,
    synced: usize,
}

impl<T> Log<T> {
    fn append(&mut self, entry: T, syncs: bool) {
        self.entries.push(entry);
        if syncs {
            self.synced = self.entries.len();
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Status {
    Idle,
    Ongoing,
    Prepare(bool),
}

/// A record of `__transaction_state`. Only the properties read `transaction`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct StateRecord {
    epoch: u8,
    status: Status,
    /// One bit each.
    partitions: u8,
    transaction: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Entry {
    Record { transaction: u8, epoch: u8 },
    Marker { is_commit: bool },
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Partition {
    log: Log<Entry>,
    /// Whether its open transaction began before the last power cut.
    is_inherited: bool,
}

impl Partition {
    fn open_epoch(&self) -> Option<u8> {
        match self.log.entries.last()? {
            Entry::Record { epoch, .. } => Some(*epoch),
            Entry::Marker { .. } => None,
        }
    }

    /// Each transaction that has a record and a marker here, with that marker's outcome.
    fn outcomes(&self) -> impl Iterator<Item = (u8, bool)> {
        self.log.entries.iter().enumerate().filter_map(|(index, entry)| {
            let Entry::Record { transaction, .. } = entry else { return None };
            self.log.entries[index..].iter().find_map(|later| match later {
                Entry::Marker { is_commit } => Some((*transaction, *is_commit)),
                Entry::Record { .. } => None,
            })
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SyncState {
    coordinator: Log<StateRecord>,
    /// The partitions that have acknowledged the current marker. A power cut clears it.
    marked: u8,
    partitions: [Partition; 2],
    epoch: u8,
    transaction: u8,
    /// The partitions to which each transaction has written.
    written: Vec<u8>,
    /// Whether a write of the current transaction got no response, so that it can only abort.
    has_failed: bool,
    /// The outcome that the producer has requested for the current transaction.
    ending: Option<bool>,
    /// The transactions whose commit was acknowledged, one bit each.
    acknowledged: u8,
    power_cuts: u8,
    has_restored: bool,
}

impl SyncState {
    fn current(&self) -> StateRecord {
        *self.coordinator.entries.last().expect("the first record is synced")
    }

    fn has_decided(&self, transaction: u8, is_commit: bool) -> bool {
        let is_decision = |it: &StateRecord| it.status == Status::Prepare(is_commit);
        self.coordinator.entries.iter().any(|it| it.transaction == transaction && is_decision(it))
    }

    fn begin_next(&mut self, epoch: u8) {
        (self.epoch, self.has_failed, self.ending) = (epoch, false, None);
        self.transaction += 1;
        self.written.push(0);
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncAction {
    AddPartition(usize),
    /// Without a response, the append has not waited for a sync. The same holds for markers.
    Write {
        partition: usize,
        responds: bool,
    },
    End {
        is_commit: bool,
    },
    /// The producer gets the response to EndTxn.
    Ended,
    /// The producer starts again, with InitProducerId.
    Restart,
    TimeOut,
    SyncCoordinator,
    WriteMarker {
        partition: usize,
        responds: bool,
    },
    Complete,
    RestoreMarker(usize),
    CutCoordinator {
        kept: usize,
    },
    CutPartition {
        partition: usize,
        kept: usize,
    },
}

impl SyncModel {
    /// Whether the coordinator may respond, and write markers.
    fn is_settled(&self, state: &SyncState) -> bool {
        state.coordinator.synced == state.coordinator.entries.len()
            || self.design == SyncDesign::LogNotSynced
    }

    /// Models `sync_duty::SyncReason::of`, and `flush.messages`.
    fn syncs(&self, partition: usize, entry: Entry) -> bool {
        match (self.scope.topics[partition], entry) {
            (TopicKind::Synced, _) => true,
            (TopicKind::Offsets, _) if self.design != SyncDesign::OffsetsNotSynced => true,
            (_, Entry::Record { .. }) => false,
            (_, Entry::Marker { is_commit: false }) => self.design != SyncDesign::AbortNotSynced,
            (_, Entry::Marker { is_commit: true }) => {
                !self.scope.bumps_epoch && self.design != SyncDesign::OldCommitNotSynced
            }
        }
    }

    /// Models `Partition::check_no_lost_marker`.
    fn waits(&self, partition: &Partition, epoch: u8) -> bool {
        partition.is_inherited
            && partition.open_epoch().is_some_and(|open| open < epoch)
            && self.design != SyncDesign::NextDoesNotWait
    }

    fn append(&self, state: &mut SyncState, partition: usize, entry: Entry, responds: bool) {
        let target = &mut state.partitions[partition];
        target.log.append(entry, responds && self.syncs(partition, entry));
        target.is_inherited &= target.open_epoch().is_some();
    }

    fn step_producer(&self, state: &mut SyncState, action: SyncAction) -> Option<()> {
        let (current, transaction) = (state.current(), state.transaction);
        let is_holder = current.epoch == state.epoch;
        let written = state.written[usize::from(transaction)];
        (transaction < self.scope.transactions).then_some(())?;
        match action {
            SyncAction::AddPartition(partition) => {
                let is_idle = !matches!(current.status, Status::Prepare(_));
                (is_holder && is_idle && state.ending.is_none()).then_some(())?;
                let partitions = current.partitions | 1 << partition;
                (partitions != current.partitions).then_some(())?;
                let status = Status::Ongoing;
                let added = StateRecord { status, partitions, transaction, ..current };
                state.coordinator.append(added, false);
            }
            SyncAction::Write { partition, responds } => {
                let is_added = is_holder
                    && current.status == Status::Ongoing
                    && current.partitions >> partition & 1 == 1
                    && self.is_settled(state);
                let is_new = written >> partition & 1 == 0 && state.ending.is_none();
                let waits = self.waits(&state.partitions[partition], state.epoch);
                (is_added && is_new && !waits).then_some(())?;
                let record = Entry::Record { transaction, epoch: state.epoch };
                self.append(state, partition, record, responds);
                state.written[usize::from(transaction)] |= 1 << partition;
                state.has_failed |= !responds;
            }
            SyncAction::End { is_commit } => {
                let is_allowed = state.ending.unwrap_or(is_commit) == is_commit
                    && !(is_commit && state.has_failed);
                (is_holder && current.status == Status::Ongoing && is_allowed).then_some(())?;
                let epoch = current.epoch + u8::from(self.scope.bumps_epoch);
                let status = Status::Prepare(is_commit);
                state.coordinator.append(StateRecord { epoch, status, ..current }, false);
                (state.ending, state.marked) = (Some(is_commit), 0);
            }
            SyncAction::Ended => {
                let is_commit = state.ending?;
                let epoch = state.epoch + u8::from(self.scope.bumps_epoch);
                let is_decided = state.has_decided(transaction, is_commit);
                (is_decided && current.epoch == epoch && self.is_settled(state)).then_some(())?;
                state.acknowledged |= u8::from(is_commit) << transaction;
                state.begin_next(epoch);
            }
            _ => {
                (current.status == Status::Idle).then_some(())?;
                let epoch = current.epoch + 1;
                let syncs = self.design != SyncDesign::LogNotSynced;
                state.coordinator.append(StateRecord { epoch, ..current }, syncs);
                state.begin_next(epoch);
            }
        }
        Some(())
    }

    fn write_marker(&self, state: &mut SyncState, partition: usize, responds: bool) -> Option<()> {
        let current = state.current();
        let Status::Prepare(is_commit) = current.status else { return None };
        let target = &state.partitions[partition];
        let is_due = (current.partitions & !state.marked) >> partition & 1 == 1;
        let waits = self.scope.bumps_epoch && self.waits(target, current.epoch - 1);
        // A marker that ends nothing changes nothing, unless it is synced.
        let is_useful = responds || target.open_epoch().is_some();
        (is_due && !waits && is_useful && self.is_settled(state)).then_some(())?;
        self.append(state, partition, Entry::Marker { is_commit }, responds);
        state.marked |= u8::from(responds) << partition;
        Some(())
    }

    /// Models `CommitHistory::fate` and `Partition::end_inherited`.
    fn restore_marker(&self, state: &mut SyncState, partition: usize) -> Option<()> {
        let target = &state.partitions[partition];
        let epoch = target.open_epoch().filter(|_| target.is_inherited)?;
        let current = state.current();
        let is_current = current.epoch == epoch
            || current.epoch == epoch + 1 && current.status != Status::Ongoing;
        let is_open = is_current && current.partitions >> partition & 1 == 1;
        let restores = self.design != SyncDesign::MarkerNotRestored;
        (restores && !is_open && self.is_settled(state)).then_some(())?;
        let commits =
            |it: &StateRecord| it.status == Status::Prepare(true) && it.epoch == epoch + 1;
        let is_commit = self.scope.bumps_epoch && state.coordinator.entries.iter().any(commits);
        self.append(state, partition, Entry::Marker { is_commit }, false);
        state.has_restored |= is_commit;
        Some(())
    }

    fn step(&self, state: &mut SyncState, action: SyncAction) -> Option<()> {
        let current = state.current();
        match action {
            SyncAction::TimeOut => {
                (current.status == Status::Ongoing).then_some(())?;
                let (epoch, status) = (current.epoch + 1, Status::Prepare(false));
                state.coordinator.append(StateRecord { epoch, status, ..current }, false);
                state.marked = 0;
            }
            SyncAction::SyncCoordinator => {
                (!self.is_settled(state)).then_some(())?;
                state.coordinator.synced = state.coordinator.entries.len();
            }
            SyncAction::WriteMarker { partition, responds } => {
                self.write_marker(state, partition, responds)?;
            }
            SyncAction::Complete => {
                let is_decided = matches!(current.status, Status::Prepare(_));
                (is_decided && state.marked == current.partitions).then_some(())?;
                let completed = StateRecord { status: Status::Idle, partitions: 0, ..current };
                state.coordinator.append(completed, false);
                state.marked = 0;
            }
            SyncAction::RestoreMarker(partition) => self.restore_marker(state, partition)?,
            SyncAction::CutCoordinator { kept } => {
                state.coordinator.entries.truncate(kept);
                (state.coordinator.synced, state.marked) = (kept, 0);
                state.power_cuts += 1;
            }
            SyncAction::CutPartition { partition, kept } => {
                let target = &mut state.partitions[partition];
                target.log.entries.truncate(kept);
                target.log.synced = kept;
                target.is_inherited = target.open_epoch().is_some();
                state.power_cuts += 1;
            }
            _ => self.step_producer(state, action)?,
        }
        Some(())
    }

    /// The steps that the brokers take without a client.
    fn broker_actions() -> impl Iterator<Item = SyncAction> {
        let each = |partition| {
            let marker = |responds| SyncAction::WriteMarker { partition, responds };
            [marker(true), marker(false), SyncAction::RestoreMarker(partition)]
        };
        let own = [SyncAction::TimeOut, SyncAction::SyncCoordinator, SyncAction::Complete];
        own.into_iter().chain((0..2).flat_map(each))
    }

    fn is_at_rest(&self, state: &SyncState) -> bool {
        Self::broker_actions().all(|action| self.next_state(state, action).is_none())
    }

    fn is_whole(state: &SyncState, transaction: u8) -> bool {
        let is_visible =
            |index: &usize| state.partitions[*index].outcomes().any(|it| it == (transaction, true));
        let visible: u8 = (0..2).filter(is_visible).map(|index| 1 << index).sum();
        let is_acknowledged = state.acknowledged >> transaction & 1 == 1;
        visible == state.written[usize::from(transaction)] || visible == 0 && !is_acknowledged
    }
}

impl Model for SyncModel {
    type State = SyncState;
    type Action = SyncAction;

    fn init_states(&self) -> Vec<SyncState> {
        let first = StateRecord { epoch: 0, status: Status::Idle, partitions: 0, transaction: 0 };
        let partition =
            Partition { log: Log { entries: Vec::new(), synced: 0 }, is_inherited: false };
        vec![SyncState {
            coordinator: Log { entries: vec![first], synced: 1 },
            marked: 0,
            partitions: [partition.clone(), partition],
            epoch: 0,
            transaction: 0,
            written: vec![0],
            has_failed: false,
            ending: None,
            acknowledged: 0,
            power_cuts: 0,
            has_restored: false,
        }]
    }

    fn actions(&self, state: &SyncState, actions: &mut Vec<SyncAction>) {
        actions.extend(Self::broker_actions());
        actions.extend([SyncAction::Ended, SyncAction::Restart]);
        for flag in [true, false] {
            actions.push(SyncAction::End { is_commit: flag });
            actions.extend((0..2).map(|partition| SyncAction::Write { partition, responds: flag }));
        }
        actions.extend((0..2).map(SyncAction::AddPartition));
        if state.power_cuts < self.scope.power_cuts {
            let log = &state.coordinator;
            let cuts = log.synced..=log.entries.len();
            actions.extend(cuts.map(|kept| SyncAction::CutCoordinator { kept }));
            for (partition, Partition { log, .. }) in state.partitions.iter().enumerate() {
                let cuts = log.synced..=log.entries.len();
                actions.extend(cuts.map(|kept| SyncAction::CutPartition { partition, kept }));
            }
        }
    }

    fn next_state(&self, last: &SyncState, action: SyncAction) -> Option<SyncState> {
        let mut state = last.clone();
        self.step(&mut state, action).map(|()| state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![
            Property::<Self>::always(DECIDED, |_, state| {
                state.partitions.iter().flat_map(Partition::outcomes).all(|(it, is_commit)| {
                    !is_commit || state.has_decided(it, true) && !state.has_decided(it, false)
                })
            }),
            Property::<Self>::always(KEPT, |_, state| {
                let mut outcomes = state.partitions.iter().flat_map(Partition::outcomes);
                outcomes.all(|(it, is_commit)| is_commit || state.acknowledged >> it & 1 == 0)
            }),
            Property::<Self>::always(ENDS, |model, state| {
                state.partitions.iter().all(|it| it.open_epoch().is_none())
                    || !model.is_at_rest(state)
            }),
            Property::<Self>::sometimes(SOME_COMMIT, |model, state| {
                state.power_cuts > 0 && state.acknowledged >> (model.scope.transactions - 1) == 1
            }),
        ];
        if !self.scope.topics.contains(&TopicKind::Unsynced) {
            properties.push(Property::<Self>::always(WHOLE, |model, state| {
                (0..=state.transaction).all(|it| Self::is_whole(state, it))
                    || !model.is_at_rest(state)
            }));
        } else if self.scope.bumps_epoch {
            properties.push(Property::<Self>::sometimes(SOME_RESTORED, |_, it| it.has_restored));
        }
        properties
    }
}

impl DesignModel for SyncModel {
    const MODEL: &'static str = "transaction syncs";

    fn design(&self) -> String {
        format!("{:?}", self.design)
    }

    fn scope(&self) -> String {
        let SyncScope { bumps_epoch, topics, transactions, power_cuts } = self.scope;
        let version = 1 + u8::from(bumps_epoch);
        format!("version {version}, {topics:?}, {transactions} transactions, {power_cuts} cuts")
    }

    fn refuted_by(&self) -> Option<&'static str> {
        match self.design {
            SyncDesign::Correct => None,
            SyncDesign::LogNotSynced | SyncDesign::AbortNotSynced => Some(DECIDED),
            SyncDesign::OldCommitNotSynced | SyncDesign::NextDoesNotWait => Some(KEPT),
            SyncDesign::OffsetsNotSynced => Some(WHOLE),
            SyncDesign::MarkerNotRestored => Some(ENDS),
        }
    }
}
