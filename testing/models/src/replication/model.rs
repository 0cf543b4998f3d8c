//! The steps of replicas and controller, and the properties that must hold after each.
//!
//! The model leaves these out without missing a run:
//! - **Time.** A session may expire, and a follower may fall behind, at any moment.
//! - **The network.** As in the election model, a request stays in it for ever, and the response
//!   to a fetch arrives together with the request or not at all.
//! - **The metadata log.** A broker may learn the current state at any time, and may miss earlier
//!   ones.
//! - **Background syncs.** After a power cut, any part of a log's tail may be missing.
//! - **acks=1 and the log start offset.** The properties do not concern them.

use std::collections::BTreeSet;

use stateright::{Model, Property};

use super::comparison::{best_log, survives_any_damage};
use super::controller::{Controller, ReplicaSet, ReplicationRules, contains_replica};
use super::design::{ReplicationDesign, ReplicationMessage, ReplicationScope};
use super::replica::Replica;
use crate::check::DesignModel;
use crate::log::{Log, Record};

const KEPT: &str = "a leader has every acknowledged record";
const SHOWN: &str = "records that a consumer has read stay";
const AGREE: &str = "logs agree below their high watermarks";
const COVERED: &str = "the leader counts every replica that the controller may elect";
const ELECTABLE: &str = "every replica that may be elected has every acknowledged record";
const COMPARED: &str = "the best log has every acknowledged record if one of its replicas has";
const SOME_EPOCHS: &str = "two epochs acknowledge";
const SOME_RETURN: &str = "a replica that lost records is in sync again";
const SOME_SUCCESSOR: &str = "a replica leads in place of one that has lost records";
const SOME_ELIGIBLE: &str = "a replica is eligible but not in sync";

#[derive(Clone, Debug)]
pub struct ReplicationModel {
    pub design: ReplicationDesign,
    pub scope: ReplicationScope,
    /// The steps that every run starts with, to reach states that would otherwise be too deep.
    pub opening: Vec<ReplicationAction>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ReplicationState {
    controller: Controller,
    replicas: Vec<Replica>,
    messages: BTreeSet<ReplicationMessage>,
    /// All records that were ever below a leader's high watermark, and the last leader epoch in
    /// which some were.
    acknowledged: Log,
    acknowledged_in: u8,
    /// The replicas that acknowledged the last of them, and have kept their disks since. Only
    /// tracked if logs are damaged.
    acknowledged_by: ReplicaSet,
    /// Whether two leaders have acknowledged different records at one offset.
    is_contradicted: bool,
    /// The replicas that have not been in sync since their power failed.
    lost: u8,
    has_returned: bool,
    records: u8,
    crashes: u8,
    damages: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicationAction {
    Append(u8),
    Sync(u8),
    Fetch(u8),
    /// A leader receives a fetch. The flag says whether the response arrives.
    Serve(ReplicationMessage, bool),
    /// A follower fetches, and the leader receives that fetch at once and never again.
    Replicate(u8, bool),
    /// A leader proposes that a follower leaves or joins the ISR.
    Propose(u8, u8),
    Alter(ReplicationMessage),
    /// A broker learns the current decisions of the controller.
    Learn(u8),
    /// The session of a broker expires.
    Fence(u8),
    /// The controller blames a running broker for a fault, rightly or not.
    Demote(u8),
    Kill(u8),
    /// Power fails at a replica, which keeps this many records.
    PowerCut(u8, u8),
    /// The log of a stopped broker is truncated to this many records.
    Damage(u8, u8),
    /// A stopped broker loses its log, and everything that it knew about it.
    Wipe(u8),
    /// The controller moves the leadership to an in-sync replica, as a preferred election does.
    Elect(u8),
    /// An incomplete replica reports its log as lost.
    Withdraw(u8),
    /// An incomplete leader compares all logs, and leads or proposes the best replica.
    Compare(u8),
    Start(u8),
    /// A broker is no longer fenced.
    Unfence(u8),
}

impl ReplicationModel {
    fn rules(&self) -> ReplicationRules {
        ReplicationRules { design: self.design, scope: self.scope }
    }

    fn advance(&self, state: &mut ReplicationState, leader: u8) {
        let replica = &mut state.replicas[usize::from(leader)];
        let before = replica.high_watermark;
        replica.update_high_watermark(self.rules(), leader);
        if replica.high_watermark == before {
            return;
        }
        let prefix = replica.log.prefix(replica.high_watermark);
        if prefix.starts_with(&state.acknowledged) {
            if self.scope.has_comparisons() && prefix != state.acknowledged {
                state.acknowledged_by = replica.maximal_isr().map_or(0, |(isr, _)| isr);
            }
            state.acknowledged = prefix;
            state.acknowledged_in = state.acknowledged_in.max(replica.epoch);
        } else if !state.acknowledged.starts_with(&prefix) {
            state.is_contradicted = true;
        }
    }

    /// Returns the fetch that a replica sends, if it knows a leader.
    fn begin_fetch(&self, state: &mut ReplicationState, from: u8) -> Option<ReplicationMessage> {
        let replica = &mut state.replicas[usize::from(from)];
        if self.design == ReplicationDesign::EpochRecordedAtFetch {
            replica.record_followed_epoch(self.rules());
        }
        Some(ReplicationMessage::Fetch {
            from,
            to: replica.leader?,
            broker_epoch: state.controller.broker_epochs[usize::from(from)],
            epoch: replica.epoch,
            log_end: replica.log_end(),
            has_followed: replica.followed_epoch == replica.epoch || !self.scope.has_comparisons(),
        })
    }

    fn serve(
        &self,
        state: &mut ReplicationState,
        fetch: ReplicationMessage,
        has_response: bool,
    ) -> Option<()> {
        let ReplicationMessage::Fetch { from, to, broker_epoch, epoch, log_end, has_followed } =
            fetch
        else {
            return None;
        };
        let leader = &mut state.replicas[usize::from(to)];
        let counts_old = self.design == ReplicationDesign::OldEpochCounts && epoch < leader.epoch;
        if leader.leads.is_none() || !(leader.epoch == epoch || counts_old) {
            return None;
        }
        let is_prefix = leader.log.continues(log_end.0, log_end.1);
        let is_counted = has_followed || self.design == ReplicationDesign::FirstFetchCounts;
        if is_prefix && is_counted || counts_old {
            leader.record_fetch(self.rules(), from, log_end.1, broker_epoch);
            self.advance(state, to);
        }
        let leader = &state.replicas[usize::from(to)];
        let (log, high_watermark) = (leader.log, leader.high_watermark);
        let is_waiting = state.controller.broker_epochs[usize::from(from)] == broker_epoch;
        let follower = &mut state.replicas[usize::from(from)];
        let is_waiting = is_waiting && follower.is_up && follower.leads.is_none();
        if !has_response || !is_waiting || follower.epoch != epoch || follower.log_end() != log_end
        {
            return Some(());
        }
        if is_prefix {
            follower.record_followed_epoch(self.rules());
            log.get(log_end.1).into_iter().for_each(|record| follower.log.append(record));
            let known = high_watermark.min(follower.log.end_offset());
            follower.high_watermark = follower.high_watermark.max(known);
        } else {
            let mut cut = follower.log;
            cut.truncate_to_branch(&log);
            follower.truncate(cut.end_offset());
        }
        Some(())
    }

    fn alter(&self, state: &mut ReplicationState, proposal: ReplicationMessage) -> Option<()> {
        if state.controller.alter_partition(self.rules(), proposal) {
            state.has_returned |= state.lost & state.controller.isr != 0;
            state.lost &= !state.controller.isr;
            return Some(());
        }
        let forgets = self.design == ReplicationDesign::RejectedProposalForgotten;
        let ReplicationMessage::Alter { from, isr, .. } = proposal else { return None };
        let leads = state.replicas[usize::from(from)].leads.as_mut().filter(|_| forgets)?;
        leads.proposed.take_if(|proposed| *proposed == isr)?;
        self.advance(state, from);
        Some(())
    }

    /// Models `replica::IncompleteReplica::compare_logs`. Nothing is served, so a follower's log
    /// does not change in the leader's epoch, and its fetch and the comparison are one step.
    fn compare(&self, state: &mut ReplicationState, id: u8) -> Option<()> {
        let controller = &mut state.controller;
        let is_last = controller.leader == Some(id) && controller.isr | controller.elr == 1 << id;
        let is_known = |at: &Replica| at.is_up && at.epoch == controller.leader_epoch;
        let mut best = id;
        if self.design != ReplicationDesign::LogsNotCompared {
            state.replicas.iter().all(is_known).then_some(())?;
            let log = best_log(self.design, &state.replicas)?;
            let mut ids = [id].into_iter().chain(0..self.scope.replicas);
            best = ids.find(|at| state.replicas[usize::from(*at)].log == log)?;
        }
        is_last.then_some(())?;
        if best == id {
            state.replicas[usize::from(id)].is_incomplete = false;
            return Some(());
        }
        let proposal = ReplicationMessage::Alter {
            from: id,
            leader_epoch: controller.leader_epoch,
            partition_epoch: controller.partition_epoch,
            isr: 1 << id | 1 << best,
            broker_epochs: controller.broker_epochs,
        };
        state.messages.insert(proposal);
        Some(())
    }

    fn step(&self, state: &mut ReplicationState, action: ReplicationAction) -> Option<()> {
        let rules = self.rules();
        match action {
            ReplicationAction::Append(id) => {
                let replica = &mut state.replicas[usize::from(id)];
                state.records += 1;
                replica.log.append(Record { epoch: replica.epoch, value: state.records });
                self.advance(state, id);
            }
            ReplicationAction::Sync(id) => {
                let replica = &mut state.replicas[usize::from(id)];
                replica.synced = replica.log.end_offset();
                self.advance(state, id);
            }
            ReplicationAction::Fetch(id) => {
                let fetch = self.begin_fetch(state, id)?;
                state.messages.insert(fetch);
            }
            ReplicationAction::Serve(fetch, has_response) => {
                self.serve(state, fetch, has_response)?
            }
            ReplicationAction::Replicate(id, has_response) => {
                let fetch = self.begin_fetch(state, id)?;
                self.serve(state, fetch, has_response)?;
            }
            ReplicationAction::Propose(id, follower) => {
                let proposal = state.replicas[usize::from(id)].propose(rules, id, follower)?;
                state.messages.insert(proposal);
                self.advance(state, id);
            }
            ReplicationAction::Alter(proposal) => self.alter(state, proposal)?,
            ReplicationAction::Learn(id) => {
                state.replicas[usize::from(id)].apply_metadata(rules, id, &state.controller);
                self.advance(state, id);
            }
            ReplicationAction::Fence(id) => state.controller.fence(rules, id),
            ReplicationAction::Demote(id) => state.controller.demote(rules, id)?,
            ReplicationAction::Kill(id) => {
                state.replicas[usize::from(id)].crash(None);
                state.crashes += 1;
            }
            ReplicationAction::PowerCut(id, kept) => {
                state.replicas[usize::from(id)].crash(Some(kept));
                state.lost |= 1 << id;
                state.crashes += 1;
            }
            ReplicationAction::Damage(id, kept) => {
                let replica = &mut state.replicas[usize::from(id)];
                replica.truncate(kept);
                replica.is_incomplete = true;
                state.damages += 1;
            }
            ReplicationAction::Wipe(id) => {
                self.step(state, ReplicationAction::Damage(id, 0))?;
                state.replicas[usize::from(id)].followed_epoch = 0;
                state.acknowledged_by &= !(1 << id);
            }
            ReplicationAction::Elect(id) => state.controller.move_leadership(id)?,
            ReplicationAction::Withdraw(id) => state.controller.withdraw(rules, id)?,
            ReplicationAction::Compare(id) => self.compare(state, id)?,
            ReplicationAction::Start(id) => {
                let replica = &mut state.replicas[usize::from(id)];
                state.controller.register(rules, id, replica.is_lossy);
                (replica.is_up, replica.is_lossy) = (true, false);
                replica.synced = replica.log.end_offset();
            }
            ReplicationAction::Unfence(id) => state.controller.unfence(id),
        }
        Some(())
    }
}

impl Model for ReplicationModel {
    type State = ReplicationState;
    type Action = ReplicationAction;

    fn init_states(&self) -> Vec<ReplicationState> {
        let controller = Controller::new(self.scope.replicas);
        let mut replicas = vec![Replica::new(); usize::from(self.scope.replicas)];
        for (id, replica) in (0..).zip(&mut replicas) {
            replica.apply_metadata(self.rules(), id, &controller);
        }
        let calm = ReplicationState {
            controller,
            replicas,
            messages: BTreeSet::new(),
            acknowledged: Log::default(),
            acknowledged_in: 0,
            acknowledged_by: 0,
            is_contradicted: false,
            lost: 0,
            has_returned: false,
            records: 0,
            crashes: 0,
            damages: 0,
        };
        let step =
            |state, action: &ReplicationAction| self.next_state(&state, *action).expect("possible");
        vec![self.opening.iter().fold(calm, step)]
    }

    fn actions(&self, state: &ReplicationState, actions: &mut Vec<ReplicationAction>) {
        let ReplicationScope { replicas, min_insync, is_durable, compares_logs, .. } = self.scope;
        for (id, replica) in (0..).zip(&state.replicas) {
            let is_active = contains_replica(state.controller.active, id);
            if is_active {
                actions.push(ReplicationAction::Fence(id));
            }
            if !replica.is_up {
                actions.push(ReplicationAction::Start(id));
                let is_good_copy = |(at, other): (u8, &Replica)| {
                    let has_acknowledged = contains_replica(state.acknowledged_by, at)
                        || state.acknowledged.end_offset() == 0;
                    at != id && has_acknowledged && other.log.starts_with(&state.acknowledged)
                };
                if state.damages < self.scope.damages
                    && (0..).zip(&state.replicas).any(is_good_copy)
                {
                    let kept = 0..replica.log.end_offset();
                    actions.extend(kept.map(|kept| ReplicationAction::Damage(id, kept)));
                    actions.push(ReplicationAction::Wipe(id));
                }
                continue;
            }
            if replica.is_incomplete {
                actions.extend([ReplicationAction::Withdraw(id), ReplicationAction::Compare(id)]);
            }
            if is_active {
                actions.push(ReplicationAction::Demote(id));
            } else {
                actions.push(ReplicationAction::Unfence(id));
            }
            actions.push(ReplicationAction::Learn(id));
            if compares_logs {
                actions.push(ReplicationAction::Elect(id));
            }
            if is_durable && replica.synced < replica.log.end_offset() {
                actions.push(ReplicationAction::Sync(id));
            }
            if replica.leads.is_some() {
                if state.records < self.scope.records && replica.has_min_isr(self.rules()) {
                    actions.push(ReplicationAction::Append(id));
                }
                // Fencing also removes a follower, with fewer states.
                let is_proposed = |follower: &u8| {
                    !compares_logs || !contains_replica(state.controller.isr, *follower)
                };
                let followers = (0..replicas).filter(is_proposed);
                actions.extend(followers.map(|follower| ReplicationAction::Propose(id, follower)));
            } else if compares_logs {
                actions.extend([false, true].map(|it| ReplicationAction::Replicate(id, it)));
            } else if !is_durable || replica.synced == replica.log.end_offset() {
                actions.push(ReplicationAction::Fetch(id));
            }
            if state.crashes < self.scope.crashes {
                actions.push(ReplicationAction::Kill(id));
                let may_lose = (state.lost | 1 << id).count_ones() < u32::from(min_insync);
                if self.scope.damages == 0 && (is_durable || may_lose) {
                    let kept = replica.synced * u8::from(is_durable)..=replica.log.end_offset();
                    actions.extend(kept.map(|kept| ReplicationAction::PowerCut(id, kept)));
                }
            }
        }
        for message in &state.messages {
            match message {
                ReplicationMessage::Fetch { .. } => {
                    actions.extend(
                        [false, true].map(|response| ReplicationAction::Serve(*message, response)),
                    );
                }
                ReplicationMessage::Alter { .. } => {
                    actions.push(ReplicationAction::Alter(*message))
                }
            }
        }
    }

    fn next_state(
        &self,
        last: &ReplicationState,
        action: ReplicationAction,
    ) -> Option<ReplicationState> {
        let mut state = last.clone();
        self.step(&mut state, action)?;
        (state != *last).then_some(state)
    }

    fn within_boundary(&self, state: &ReplicationState) -> bool {
        state.controller.leader_epoch <= self.scope.epochs
            && state.controller.partition_epoch <= self.scope.changes
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![
            Property::<Self>::always(KEPT, |_, state| {
                let mut leaders = state.replicas.iter().filter(|replica| replica.leads.is_some());
                leaders.all(|leader| {
                    leader.epoch < state.acknowledged_in
                        || leader.log.starts_with(&state.acknowledged)
                })
            }),
            Property::<Self>::always(SHOWN, |_, state| {
                let is_displayed = |at: &Replica| at.log.prefix(at.high_watermark);
                !state.is_contradicted
                    && state
                        .replicas
                        .iter()
                        .all(|at| state.acknowledged.starts_with(&is_displayed(at)))
            }),
            Property::<Self>::always(AGREE, |_, state| {
                state.replicas.iter().all(|one| {
                    state.replicas.iter().all(|other| {
                        let end = one.high_watermark.min(other.high_watermark);
                        one.log.prefix(end) == other.log.prefix(end)
                    })
                })
            }),
            Property::<Self>::always(COVERED, |_, state| {
                let controller = &state.controller;
                state.replicas.iter().all(|replica| {
                    let known = replica.maximal_isr();
                    replica.epoch != controller.leader_epoch
                        || known.is_none_or(|(isr, _)| controller.isr & !isr == 0)
                })
            }),
            // The exceptions are losses that the controller does not know of yet.
            Property::<Self>::always(ELECTABLE, |_, state| {
                let may_lead = state.controller.isr | state.controller.elr;
                (0..).zip(&state.replicas).all(|(id, replica)| {
                    !contains_replica(may_lead, id)
                        || replica.is_lossy
                        || replica.is_incomplete
                        || replica.log.starts_with(&state.acknowledged)
                })
            }),
        ];
        if self.scope.epochs > 1 && self.scope.records > 1 && !self.scope.compares_logs {
            properties.push(Property::<Self>::sometimes(SOME_EPOCHS, |_, state| {
                let epochs = state.acknowledged.records().iter().map(|record| record.epoch);
                epochs.collect::<BTreeSet<_>>().len() > 1
            }));
        }
        if self.scope.compares_logs {
            properties.push(Property::<Self>::always(COMPARED, |model, state| {
                let ReplicationState { replicas, acknowledged, acknowledged_by, .. } = state;
                (0..3).filter(|id| contains_replica(*acknowledged_by, *id)).all(|intact| {
                    survives_any_damage(model.design, replicas, usize::from(intact), acknowledged)
                })
            }));
        }
        if self.scope.damages > 0 {
            properties.push(Property::<Self>::sometimes(SOME_SUCCESSOR, |_, state| {
                let (controller, replicas) = (&state.controller, &state.replicas);
                let leads =
                    |at: &Replica| at.leads.is_some() && at.epoch == controller.leader_epoch;
                state.acknowledged.end_offset() > 0
                    && replicas.iter().any(|at| at.is_up && at.is_incomplete)
                    && replicas.iter().any(leads)
            }));
        }
        if self.scope.min_insync > 1 {
            properties.push(Property::<Self>::sometimes(SOME_ELIGIBLE, |_, state| {
                state.controller.elr != 0
            }));
            if self.scope.crashes > 0 && self.scope.damages == 0 {
                properties
                    .push(Property::<Self>::sometimes(SOME_RETURN, |_, state| state.has_returned));
            }
        }
        properties
    }
}

impl DesignModel for ReplicationModel {
    const MODEL: &'static str = "replication";

    fn design(&self) -> String {
        format!("{:?}", self.design)
    }

    fn scope(&self) -> String {
        let ReplicationScope {
            replicas,
            min_insync,
            records,
            epochs,
            changes,
            crashes,
            damages,
            is_durable,
            compares_logs,
        } = self.scope;
        let compared = if compares_logs { ", logs compared" } else { "" };
        let durable = if is_durable { ", durable" } else { "" };
        format!(
            "{replicas} replicas, min.insync {min_insync}, {records} records, {epochs} epochs, \
             {changes} partition epochs, {crashes} crashes, {damages} damaged logs{durable}\
             {compared}, {} steps given",
            self.opening.len()
        )
    }

    fn refuted_by(&self) -> Option<&'static str> {
        let property = if self.scope.compares_logs { COMPARED } else { KEPT };
        (self.design != ReplicationDesign::Correct).then_some(property)
    }
}
