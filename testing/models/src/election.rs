//! Models the metadata quorum: elections, replication by fetching, and commits.
//!
//! | Model | Code (`crates/cluster/src/quorum`) |
//! | --- | --- |
//! | [`ElectionDesign`] | `rules::Rules`, and the driver, which persists before it sends |
//! | `ElectionAction::Stand`, `Vote`, `Lead` | `election` |
//! | `ElectionAction::Fetch`, `Serve` | `follower`, `fetch` |
//! | `ElectionModel::advance` | `leader`, its high watermark |
//! | `ElectionAction::Change` | `membership` |
//!
//! The model leaves these out without missing a run:
//! - **Time, pre-vote, check-quorum, the common coin.** They make elections rarer. Here any voter
//!   may become a candidate at any time, which includes all runs with them.
//! - **The network.** A request that was sent may arrive at any later time, any number of times, or
//!   never. This covers loss, delay, duplicates and reordering. The response to a fetch arrives
//!   together with its request or not at all. Later arrivals add no run: a follower accepts a
//!   response only while its epoch and log end offset match its request, and a leader's records
//!   after an offset do not change within an epoch.
//! - **Single votes.** They are counted together once there are enough.
//! - **High watermarks of followers.** They are older values of the leader's.
//! - **A kill that loses no data.** It equals a sync followed by a crash.
//! - **Snapshots and observers.** They hold committed records only.

use std::collections::BTreeSet;

use stateright::{Model, Property};

use crate::check::DesignModel;
use crate::log::{Log, Record};

const MAX_VOTERS: usize = 5;
const MAX_EPOCHS: usize = 6;

const ONE_LEADER: &str = "an epoch has one leader";
const LEADER_COMPLETENESS: &str = "a leader has everything committed";
const UNCHANGED: &str = "committed records do not change";
const DURABLE: &str = "committed records are on the disks of a majority";
const SOME_COMMIT: &str = "two epochs commit";
const SOME_TRUNCATION: &str = "a follower cuts its log";
const SOME_LOSS: &str = "a crash loses records";
const SOME_CHANGE: &str = "a change of voters commits";

/// The correct rules, and designs that break one of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ElectionDesign {
    Correct,
    /// A voter votes for a candidate whose log lacks records that its own has.
    StaleLogVote,
    /// Half of the voters are a majority.
    HalfMajority,
    /// Records of older epochs are committed once a majority has them (Raft, figure 8).
    OlderEpochCommits,
    /// A vote is lost in a crash.
    VoteNotPersisted,
    /// Records count for a commit before they are synced.
    UnsyncedCounts,
    /// A leader does not check whether a fetching follower's log matches its own.
    UnvalidatedFetch,
    /// A voter change starts before the previous one is committed.
    OverlappingChange,
    /// Voters change before the leader has committed a record of its own epoch.
    EarlyChange,
}

#[derive(Clone, Copy, Debug)]
pub struct ElectionScope {
    pub voters: u8,
    /// The number of nodes that may become voters.
    pub others: u8,
    pub epochs: u8,
    /// The number of records, not counting the first one of each epoch.
    pub records: u8,
    pub crashes: u8,
    pub changes: u8,
}

#[derive(Clone, Debug)]
pub struct ElectionModel {
    pub design: ElectionDesign,
    pub scope: ElectionScope,
    /// The steps that every run starts with, to reach states that would otherwise be too deep.
    pub opening: Vec<ElectionAction>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum QuorumRole {
    Follower,
    Candidate,
    Leader,
    /// Led this epoch before a crash, and never leads it again.
    Resigned,
}

/// A node. Its epoch, its vote and the synced part of its log are on disk.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct QuorumNode {
    epoch: u8,
    vote: Option<u8>,
    role: QuorumRole,
    log: Log,
    synced: u8,
    /// Leaders only: the log end offset of each node, as known to the leader.
    ends: [u8; MAX_VOTERS],
    /// Leaders only: all records below it are committed.
    high_watermark: u8,
    /// Leaders only: the first offset of its epoch.
    epoch_start: u8,
}

/// A request. It stays in the network for ever.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QuorumMessage {
    Vote {
        from: u8,
        epoch: u8,
        /// The last epoch and end offset of the follower's log.
        log_end: (u8, u8),
    },
    Granted {
        from: u8,
        to: u8,
        epoch: u8,
    },
    Fetch {
        from: u8,
        to: u8,
        epoch: u8,
        /// The last epoch and end offset of the follower's log.
        log_end: (u8, u8),
    },
}

/// All nodes, all messages, and the records that leaders have committed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ElectionState {
    nodes: Vec<QuorumNode>,
    messages: BTreeSet<QuorumMessage>,
    /// The longest committed log, and the epoch in which it was committed.
    committed: Log,
    committed_in: u8,
    /// Whether two leaders have committed different records at one offset.
    is_contradicted: bool,
    /// The leaders of each epoch, one bit each.
    leaders: [u8; MAX_EPOCHS],
    has_truncated: bool,
    has_lost: bool,
    records: u8,
    crashes: u8,
    changes: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ElectionAction {
    Stand(u8),
    Vote(u8, QuorumMessage),
    /// The node has enough votes and becomes the leader.
    Lead(u8),
    Sync(u8),
    Fetch(u8, u8),
    /// A leader receives a fetch. The flag says whether the response arrives.
    Serve(QuorumMessage, bool),
    Append(u8),
    /// A leader appends a new set of voters, one bit each.
    Change(u8, u8),
    /// The node crashes and loses all unsynced records.
    Crash(u8),
}

impl ElectionModel {
    fn majority(&self, voters: u8) -> u32 {
        match self.design {
            ElectionDesign::HalfMajority => voters.count_ones().div_ceil(2),
            _ => voters.count_ones() / 2 + 1,
        }
    }

    /// Returns the latest voter set in a log, committed or not.
    fn voters(&self, log: &Log) -> u8 {
        let named = log.records().iter().rev().find(|record| record.value > 1);
        named.map_or((1 << self.scope.voters) - 1, |record| record.value >> 1)
    }

    /// Returns the offset of the latest voter change in a leader's log.
    fn changed_at(log: &Log) -> Option<u8> {
        log.records().iter().rposition(|record| record.value > 1).map(|at| at as u8)
    }

    fn may_change(&self, node: &QuorumNode) -> bool {
        let has_committed = node.high_watermark > node.epoch_start;
        let is_settled = Self::changed_at(&node.log).is_none_or(|at| node.high_watermark > at);
        (has_committed || self.design == ElectionDesign::EarlyChange)
            && (is_settled || self.design == ElectionDesign::OverlappingChange)
    }

    /// Commits the records that a majority has, once one of them is from the leader's own epoch.
    fn advance_high_watermark(&self, state: &mut ElectionState, leader: usize) {
        let node = &mut state.nodes[leader];
        let counts_unsynced = self.design == ElectionDesign::UnsyncedCounts;
        node.ends[leader] = if counts_unsynced { node.log.end_offset() } else { node.synced };
        let voters = self.voters(&node.log);
        let holds = |end: u8| {
            let holders =
                (0..MAX_VOTERS).filter(|id| voters >> id & 1 == 1 && node.ends[*id] >= end);
            holders.count() as u32 >= self.majority(voters)
        };
        let end = (0..=node.log.end_offset()).rev().find(|end| holds(*end)).unwrap_or(0);
        let may_commit = end > node.epoch_start || self.design == ElectionDesign::OlderEpochCommits;
        if end <= node.high_watermark || !may_commit {
            return;
        }
        node.high_watermark = end;
        let (prefix, epoch) = (node.log.prefix(end), node.epoch);
        if prefix.starts_with(&state.committed) {
            state.committed_in = epoch.max(state.committed_in);
            state.committed = prefix;
        } else if !state.committed.starts_with(&prefix) {
            state.is_contradicted = true;
        }
    }

    fn vote(&self, node: &mut QuorumNode, id: u8, request: QuorumMessage) -> Option<QuorumMessage> {
        let QuorumMessage::Vote { from, epoch, log_end } = request else { return None };
        if epoch < node.epoch {
            return None;
        }
        node.adopt_epoch(epoch);
        let own_end = (node.log.last_epoch(), node.log.end_offset());
        let is_up_to_date = log_end >= own_end || self.design == ElectionDesign::StaleLogVote;
        let is_free =
            node.role == QuorumRole::Follower && node.vote.is_none_or(|vote| vote == from);
        if !is_free || !is_up_to_date {
            return None;
        }
        node.vote = Some(from);
        Some(QuorumMessage::Granted { from: id, to: from, epoch })
    }

    fn serve(
        &self,
        state: &mut ElectionState,
        fetch: QuorumMessage,
        has_response: bool,
    ) -> Option<()> {
        let QuorumMessage::Fetch { from, to, epoch, log_end } = fetch else { return None };
        let (from, to) = (usize::from(from), usize::from(to));
        let leader = &mut state.nodes[to];
        if leader.role != QuorumRole::Leader || leader.epoch != epoch {
            return None;
        }
        let is_prefix = leader.log.continues(log_end.0, log_end.1);
        if is_prefix || self.design == ElectionDesign::UnvalidatedFetch {
            leader.ends[from] = log_end.1.min(leader.log.end_offset());
            self.advance_high_watermark(state, to);
        }
        let log = state.nodes[to].log;
        let follower = &mut state.nodes[from];
        let own_end = (follower.log.last_epoch(), follower.log.end_offset());
        if has_response && follower.epoch == epoch && own_end == log_end {
            if !is_prefix {
                follower.log.truncate_to_branch(&log);
                follower.synced = follower.synced.min(follower.log.end_offset());
                state.has_truncated = true;
            } else if let Some(record) = log.get(log_end.1) {
                follower.log.append(record);
            }
        }
        Some(())
    }
}

impl QuorumNode {
    fn new() -> Self {
        Self {
            epoch: 0,
            vote: None,
            role: QuorumRole::Follower,
            log: Log::default(),
            synced: 0,
            ends: [0; MAX_VOTERS],
            high_watermark: 0,
            epoch_start: 0,
        }
    }

    /// Enters a later epoch, in which it has not voted yet.
    fn adopt_epoch(&mut self, epoch: u8) {
        if epoch > self.epoch {
            let (log, synced) = (self.log, self.synced);
            *self = Self { epoch, log, synced, ..Self::new() };
        }
    }
}

impl Model for ElectionModel {
    type State = ElectionState;
    type Action = ElectionAction;

    fn init_states(&self) -> Vec<ElectionState> {
        let empty = ElectionState {
            nodes: vec![QuorumNode::new(); usize::from(self.scope.voters + self.scope.others)],
            messages: BTreeSet::new(),
            committed: Log::default(),
            committed_in: 0,
            is_contradicted: false,
            leaders: [0; MAX_EPOCHS],
            has_truncated: false,
            has_lost: false,
            records: 0,
            crashes: 0,
            changes: 0,
        };
        let step =
            |state, action: &ElectionAction| self.next_state(&state, *action).expect("possible");
        vec![self.opening.iter().fold(empty, step)]
    }

    fn actions(&self, state: &ElectionState, actions: &mut Vec<ElectionAction>) {
        let ids = 0..state.nodes.len() as u8;
        for (id, node) in ids.clone().zip(&state.nodes) {
            let voters = self.voters(&node.log);
            let is_leader = node.role == QuorumRole::Leader;
            if !is_leader && node.epoch < self.scope.epochs && voters >> id & 1 == 1 {
                actions.push(ElectionAction::Stand(id));
            }
            if node.role == QuorumRole::Candidate {
                actions.push(ElectionAction::Lead(id));
            }
            if node.synced < node.log.end_offset() {
                actions.push(ElectionAction::Sync(id));
            }
            if state.crashes < self.scope.crashes {
                actions.push(ElectionAction::Crash(id));
            }
            if is_leader && state.records < self.scope.records {
                actions.push(ElectionAction::Append(id));
            }
            if is_leader && state.changes < self.scope.changes && self.may_change(node) {
                actions.extend(
                    ids.clone().map(|other| ElectionAction::Change(id, voters ^ 1 << other)),
                );
            }
            let others = ids.clone().filter(|other| *other != id);
            actions.extend(others.map(|other| ElectionAction::Fetch(id, other)));
        }
        for message in &state.messages {
            match message {
                QuorumMessage::Vote { from, .. } => {
                    let voters = ids.clone().filter(|id| id != from);
                    actions.extend(voters.map(|id| ElectionAction::Vote(id, *message)));
                }
                QuorumMessage::Fetch { .. } => {
                    actions.extend(
                        [false, true]
                            .map(|has_response| ElectionAction::Serve(*message, has_response)),
                    );
                }
                QuorumMessage::Granted { .. } => {}
            }
        }
    }

    fn next_state(&self, last: &ElectionState, action: ElectionAction) -> Option<ElectionState> {
        let mut state = last.clone();
        match action {
            ElectionAction::Stand(id) => {
                let node = &mut state.nodes[usize::from(id)];
                node.adopt_epoch(node.epoch + 1);
                (node.vote, node.role) = (Some(id), QuorumRole::Candidate);
                let log_end = (node.log.last_epoch(), node.log.end_offset());
                state.messages.insert(QuorumMessage::Vote { from: id, epoch: node.epoch, log_end });
            }
            ElectionAction::Vote(id, request) => {
                let granted = self.vote(&mut state.nodes[usize::from(id)], id, request);
                state.messages.extend(granted);
            }
            ElectionAction::Lead(id) => {
                let node = &mut state.nodes[usize::from(id)];
                let (epoch, voters) = (node.epoch, self.voters(&node.log));
                let has_vote = |from: u8| {
                    from == id
                        || state.messages.contains(&QuorumMessage::Granted { from, to: id, epoch })
                };
                let votes =
                    (0..MAX_VOTERS as u8).filter(|at| voters >> at & 1 == 1 && has_vote(*at));
                if (votes.count() as u32) < self.majority(voters) {
                    return None;
                }
                node.role = QuorumRole::Leader;
                node.epoch_start = node.log.end_offset();
                node.log.append(Record { epoch, value: 0 });
                state.leaders[usize::from(epoch)] |= 1 << id;
                self.advance_high_watermark(&mut state, usize::from(id));
            }
            ElectionAction::Sync(id) => {
                let node = &mut state.nodes[usize::from(id)];
                node.synced = node.log.end_offset();
                if node.role == QuorumRole::Leader {
                    self.advance_high_watermark(&mut state, usize::from(id));
                }
            }
            ElectionAction::Fetch(id, leader) => {
                let (to, epoch) =
                    (&last.nodes[usize::from(leader)], last.nodes[usize::from(leader)].epoch);
                let node = &mut state.nodes[usize::from(id)];
                let follows =
                    epoch > node.epoch || epoch == node.epoch && node.role != QuorumRole::Leader;
                let is_synced = node.synced == node.log.end_offset();
                let counts_unsynced = self.design == ElectionDesign::UnsyncedCounts;
                if to.role != QuorumRole::Leader || !follows || !(is_synced || counts_unsynced) {
                    return None;
                }
                node.adopt_epoch(epoch);
                node.role = QuorumRole::Follower;
                let log_end = (node.log.last_epoch(), node.log.end_offset());
                state.messages.insert(QuorumMessage::Fetch {
                    from: id,
                    to: leader,
                    epoch,
                    log_end,
                });
            }
            ElectionAction::Serve(fetch, has_response) => {
                self.serve(&mut state, fetch, has_response)?
            }
            ElectionAction::Append(id) => {
                let node = &mut state.nodes[usize::from(id)];
                node.log.append(Record { epoch: node.epoch, value: 1 });
                state.records += 1;
            }
            ElectionAction::Change(id, voters) => {
                let node = &mut state.nodes[usize::from(id)];
                node.log.append(Record { epoch: node.epoch, value: voters << 1 });
                state.changes += 1;
            }
            ElectionAction::Crash(id) => {
                let node = &mut state.nodes[usize::from(id)];
                state.has_lost |= node.synced < node.log.end_offset();
                let role = match node.role {
                    QuorumRole::Leader | QuorumRole::Resigned => QuorumRole::Resigned,
                    QuorumRole::Candidate | QuorumRole::Follower => QuorumRole::Follower,
                };
                let forgets = self.design == ElectionDesign::VoteNotPersisted;
                let vote = node.vote.filter(|_| !forgets);
                let (epoch, synced, log) = (node.epoch, node.synced, node.log.prefix(node.synced));
                *node = QuorumNode { epoch, vote, role, log, synced, ..QuorumNode::new() };
                state.crashes += 1;
            }
        }
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![
            Property::<Self>::always(ONE_LEADER, |_, state| {
                state.leaders.iter().all(|leaders| leaders.count_ones() <= 1)
            }),
            Property::<Self>::always(LEADER_COMPLETENESS, |_, state| {
                let mut leaders = state.nodes.iter().filter(|node| node.role == QuorumRole::Leader);
                leaders.all(|node| {
                    node.epoch < state.committed_in || node.log.starts_with(&state.committed)
                })
            }),
            Property::<Self>::always(UNCHANGED, |_, state| !state.is_contradicted),
            Property::<Self>::always(DURABLE, |model, state| {
                let holds =
                    |node: &&QuorumNode| node.log.prefix(node.synced).starts_with(&state.committed);
                let holders = state.nodes.iter().filter(holds).count();
                model.scope.changes > 0 || holders > usize::from(model.scope.voters / 2)
            }),
        ];
        if self.scope.epochs > 1 {
            properties.push(Property::<Self>::sometimes(SOME_COMMIT, |_, state| {
                let epochs = state.committed.records().iter().map(|record| record.epoch);
                epochs.collect::<BTreeSet<_>>().len() > 1
            }));
        }
        if self.scope.crashes > 0 {
            properties.push(Property::<Self>::sometimes(SOME_LOSS, |_, state| state.has_lost));
        }
        if self.scope.epochs > 2 {
            properties
                .push(Property::<Self>::sometimes(SOME_TRUNCATION, |_, state| state.has_truncated));
        }
        if self.scope.changes > 0 {
            properties.push(Property::<Self>::sometimes(SOME_CHANGE, |_, state| {
                Self::changed_at(&state.committed).is_some()
            }));
        }
        properties
    }
}

impl DesignModel for ElectionModel {
    const MODEL: &'static str = "election";

    fn design(&self) -> String {
        format!("{:?}", self.design)
    }

    fn scope(&self) -> String {
        let ElectionScope { voters, others, epochs, records, crashes, changes } = self.scope;
        format!(
            "{voters} voters, {others} others, {epochs} epochs, {records} more records, \
             {crashes} crashes, {changes} changes of voters, {} steps given",
            self.opening.len()
        )
    }

    fn refuted_by(&self) -> Option<&'static str> {
        match self.design {
            ElectionDesign::Correct => None,
            ElectionDesign::HalfMajority | ElectionDesign::VoteNotPersisted => Some(ONE_LEADER),
            ElectionDesign::StaleLogVote
            | ElectionDesign::UnsyncedCounts
            | ElectionDesign::OlderEpochCommits
            | ElectionDesign::UnvalidatedFetch
            | ElectionDesign::OverlappingChange
            | ElectionDesign::EarlyChange => Some(LEADER_COMPLETENESS),
        }
    }
}
