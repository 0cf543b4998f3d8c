//! The driver of a leader: appends, fetches, proposals and acknowledgements.

use milena_cluster::controller::isr::LeaderAndIsr;
use milena_cluster::replica::comparison::LogSummary;
use milena_cluster::replica::follower::ReplicaFetchResult;
use milena_cluster::replica::{
    CommittedIsr, FollowerFetch, IsrProposal, LeaderInput, LeaderOutput, LeaderSettings,
    LeadershipStart, PartitionEpochState, PartitionLeader, ReplicaRules,
};
use milena_cluster::time::MonotonicTime;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset};

use super::{CONTROLLER, ReplicaEvent, ReplicaMessage, ReplicaSimulation, TIMEOUT};
use crate::replica_sim::broker::PartitionRole;
use crate::replica_sim::bugs::Bug;
use crate::replica_sim::checks::{Violation, ensure};
use crate::replica_sim::log::{SimulatedRecord, count};

/// The maximum number of records in a fetch response.
const MOST: u64 = 3;

/// Converts the controller's response to the leader's type.
pub(super) fn decided(altered: LeaderAndIsr) -> CommittedIsr {
    CommittedIsr {
        leader_epoch: altered.leader_epoch,
        partition_epoch: altered.partition_epoch,
        isr: altered.isr,
        is_recovering: altered.leader_recovery_state != 0,
    }
}

impl<R: ReplicaRules> ReplicaSimulation<R> {
    pub(super) fn begin_to_lead(
        &mut self,
        id: NodeId,
        standing: PartitionEpochState,
    ) -> Result<(), Violation> {
        let (epoch, is_recovering) = (standing.leader_epoch, standing.is_recovering);
        let is_durable = self.plan.is_durable;
        let settings = LeaderSettings {
            min_insync_replicas: self.plan.min_insync,
            max_lag: std::time::Duration::from_millis(self.plan.max_lag),
        };
        let now = MonotonicTime(self.now);
        let broker = self.broker(id);
        broker.disk.log.followed_epoch = Some(epoch);
        if is_durable {
            broker.disk.log.sync();
        }
        let run = broker.run;
        let log_end_offset = broker.disk.log.end();
        let Some(process) = &mut broker.process else { return Ok(()) };
        let high_watermark = process.high_watermark;
        let begin =
            LeadershipStart { node: id, standing, log_end_offset, high_watermark, settings };
        let mut outputs = Vec::new();
        let machine = Box::new(PartitionLeader::begin(begin, now, &mut outputs));
        process.role = PartitionRole::Leader { machine, waiting: Vec::new() };
        self.is_changed = true;
        self.met(if is_recovering { "unclean" } else { "elected" });
        if self.rng.chance(self.plan.frail_leaders) {
            let delay = self.rng.within(1, 200);
            self.at(delay, ReplicaEvent::Depose(id));
        }
        self.checks.leads((id, run), epoch, is_recovering, &self.brokers[&id].disk.log)?;
        self.execute(id, outputs)
    }

    pub(super) fn lead(&mut self, id: NodeId, input: LeaderInput) -> Result<(), Violation> {
        let now = MonotonicTime(self.now);
        let Some(process) = &mut self.broker(id).process else { return Ok(()) };
        let PartitionRole::Leader { machine, .. } = &mut process.role else { return Ok(()) };
        let is_fetch = matches!(input, LeaderInput::Fetched(_));
        let mut outputs = Vec::new();
        machine.step(now, input, &mut outputs);
        self.is_changed |= !is_fetch || !outputs.is_empty();
        self.execute(id, outputs)
    }

    fn execute(&mut self, id: NodeId, outputs: Vec<LeaderOutput>) -> Result<(), Violation> {
        for output in outputs {
            match output {
                LeaderOutput::Propose(proposal) => {
                    let broker = &self.brokers[&id];
                    let run = broker.run;
                    let Some(epoch) = broker.process.as_ref().and_then(|it| it.epoch) else {
                        continue;
                    };
                    let give_up = ReplicaEvent::GiveUp { id, run, proposal: proposal.id };
                    let timeout = if self.is_calm { TIMEOUT } else { self.plan.patience };
                    self.at(timeout, give_up);
                    self.threaten(id, &proposal);
                    self.send(id, CONTROLLER, run, ReplicaMessage::Alter { epoch, proposal });
                }
                LeaderOutput::AdvanceHighWatermark(end) => {
                    let broker = self.brokers.get_mut(&id).expect("the broker exists");
                    let Some(process) = &mut broker.process else { continue };
                    process.high_watermark = end;
                    let (log, epoch) = (&broker.disk.log, process.leader_epoch);
                    let shown = self.checks.shown.len();
                    self.checks.acknowledges(id, epoch, log, count(end))?;
                    if let PartitionRole::Leader { machine, .. } = &process.role
                        && self.checks.shown.len() > shown
                    {
                        self.checks.acknowledged_by = machine.maximal_isr();
                    }
                }
            }
        }
        self.acknowledge(id)
    }

    /// Sometimes causes a fault at a follower that has just been proposed.
    fn threaten(&mut self, leader: NodeId, proposal: &IsrProposal) {
        let Some(process) = &self.brokers[&leader].process else { return };
        let PartitionRole::Leader { machine, .. } = &process.role else { return };
        let known = machine.standing().isr.clone();
        let joiners = proposal.isr.iter().map(|(id, _)| *id).filter(|id| !known.contains(id));
        for id in joiners.collect::<Vec<_>>() {
            if self.rng.chance(self.plan.frail_joiners) {
                let delay = self.rng.within(1, 30);
                self.at(delay, ReplicaEvent::Strike { follower: id, leader });
            }
        }
    }

    /// Responds to producers with acks=all, and checks that the responses are correct.
    fn acknowledge(&mut self, id: NodeId) -> Result<(), Violation> {
        let broker = self.brokers.get_mut(&id).expect("the broker exists");
        let Some(process) = &mut broker.process else { return Ok(()) };
        let PartitionRole::Leader { machine, waiting } = &mut process.role else { return Ok(()) };
        let mut acknowledged = Vec::new();
        waiting.retain(|(end, value)| match machine.acknowledgement(*end) {
            None => true,
            Some(response) => {
                acknowledged.extend(response.is_ok().then_some((*end, *value)));
                false
            }
        });
        for (end, value) in acknowledged {
            self.met("acknowledged");
            let found = self.brokers[&id].disk.log.records.get(count(end) - 1);
            ensure(found.is_some_and(|record| record.value == value), || {
                format!("{id} acknowledges {value}, which is not at this offset")
            })?;
        }
        Ok(())
    }

    /// Sends a record to every broker that believes it is the leader, usually with acks=all.
    pub(super) fn produce(&mut self) -> Result<(), Violation> {
        for id in self.ids() {
            let acks = if self.rng.chance(800) { -1 } else { 1 };
            let is_skipped = !self.is_calm && self.rng.chance(300);
            let is_stopped = self.brokers[&id].paused_until > self.now;
            if !is_skipped && !is_stopped {
                self.append(id, acks)?;
            }
        }
        Ok(())
    }

    pub fn append(&mut self, id: NodeId, acks: i16) -> Result<(), Violation> {
        self.values += 1;
        let value = self.values;
        let broker = self.brokers.get_mut(&id).expect("the broker exists");
        let Some(process) = &mut broker.process else { return Ok(()) };
        let PartitionRole::Leader { machine, waiting } = &mut process.role else { return Ok(()) };
        if machine.check_append(acks).is_err() {
            return Ok(());
        }
        broker.disk.log.records.push(SimulatedRecord { epoch: machine.leader_epoch(), value });
        let end = broker.disk.log.end();
        if acks == -1 {
            waiting.push((end, value));
        }
        self.is_changed = true;
        self.sync_later(id);
        if self.plan.is_durable && self.bug != Bug::UnsyncedCounts {
            return Ok(());
        }
        self.lead(id, LeaderInput::Appended(end))
    }

    pub(super) fn sync_later(&mut self, id: NodeId) {
        let run = self.brokers[&id].run;
        let delay = if self.is_calm { 1 } else { self.rng.within(1, self.plan.sync) };
        self.at(delay, ReplicaEvent::Sync(id, run));
    }

    pub(super) fn sync(&mut self, id: NodeId) -> Result<(), Violation> {
        let is_durable = self.plan.is_durable;
        let log = &mut self.broker(id).disk.log;
        log.sync();
        let end = log.end();
        if is_durable { self.lead(id, LeaderInput::Appended(end)) } else { Ok(()) }
    }

    /// Handles a fetch. Followers in the leader's epoch with a matching log get records, and their
    /// progress counts.
    pub(super) fn serve(
        &mut self,
        from: NodeId,
        id: NodeId,
        serial: u64,
        fetch: FollowerFetch,
        log: LogSummary,
    ) -> Result<(), Violation> {
        let run = self.brokers[&from].run;
        let epoch = fetch.leader_epoch;
        let most = self.rng.within(1, MOST) as usize;
        let (response, records) = match self.read(id, &fetch, log.extent.last_epoch, most) {
            Ok((response, records)) => {
                let leader_end_offset = self.brokers[&id].disk.log.end();
                if !matches!(response, ReplicaFetchResult::Diverging(_)) {
                    self.lead(
                        id,
                        LeaderInput::Fetched(FollowerFetch { leader_end_offset, ..fetch }),
                    )?;
                }
                (response, records)
            }
            Err(code) => {
                self.met("fetch refused");
                self.note_rejected(id, &fetch, log);
                (ReplicaFetchResult::Error { code, log_start_offset: Offset::ZERO }, Vec::new())
            }
        };
        let message = ReplicaMessage::Fetched { serial, epoch, response, records };
        self.send(id, from, run, message);
        Ok(())
    }

    fn read(
        &self,
        id: NodeId,
        fetch: &FollowerFetch,
        last_epoch: LeaderEpoch,
        most: usize,
    ) -> Result<(ReplicaFetchResult, Vec<SimulatedRecord>), ErrorCode> {
        let broker = &self.brokers[&id];
        let role = broker.process.as_ref().map(|process| &process.role);
        let Some(PartitionRole::Leader { machine, .. }) = role else {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        };
        machine.check_fetch(fetch)?;
        let log = &broker.disk.log;
        // With the bug that accepts an older epoch, the logs are not compared.
        let is_compared =
            fetch.leader_epoch == machine.leader_epoch() && self.bug != Bug::UnvalidatedFetch;
        if let Some(end) = log.diverges(fetch.fetch_offset, last_epoch).filter(|_| is_compared) {
            return Ok((ReplicaFetchResult::Diverging(end), Vec::new()));
        }
        let next = log.records.iter().skip(count(fetch.fetch_offset)).take(most);
        let records: Vec<SimulatedRecord> = next.copied().collect();
        let response = ReplicaFetchResult::Records {
            base_offset: fetch.fetch_offset,
            end_offset: fetch.fetch_offset.plus(records.len() as i64),
            last_epoch: records.last().map_or(LeaderEpoch::NONE, |record| record.epoch),
            high_watermark: machine.high_watermark(),
            log_start_offset: Offset::ZERO,
        };
        Ok((response, records))
    }
}
