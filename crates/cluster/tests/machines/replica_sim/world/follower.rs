//! The driver of a follower, and how a broker applies metadata.

use std::sync::Arc;

use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::replica::comparison::{LogExtent, LogSummary};
use milena_cluster::replica::follower::{
    FollowerInput, FollowerOutput, LeaderAndEpoch, ReplicaFetchResult,
};
use milena_cluster::replica::{
    FollowerFetch, LeaderInput, PartitionEpochState, PartitionFollower, ReplicaRules,
};
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset};

use super::{ReplicaEvent, ReplicaMessage, ReplicaSimulation, TIMEOUT};
use crate::replica_sim::broker::{PartitionRole, WantedFetch};
use crate::replica_sim::bugs::Bug;
use crate::replica_sim::checks::Violation;
use crate::replica_sim::log::{SimulatedRecord, count};
use crate::replica_sim::register::{INDEX, TOPIC};

/// The maximum number of records in a fetch response.
const MOST: usize = 3;
/// The longest time between two fetches without new records, in milliseconds.
const IDLE: u64 = 40;

impl<R: ReplicaRules> ReplicaSimulation<R> {
    /// A broker applies the current metadata; it may miss earlier versions.
    pub(super) fn learn(&mut self, id: NodeId, image: Arc<MetadataImage>) -> Result<(), Violation> {
        let Some(process) = &mut self.broker(id).process else { return Ok(()) };
        let is_new = process.image.as_ref().is_none_or(|known| known.offset() < image.offset());
        if !is_new {
            return Ok(());
        }
        process.image = Some(image);
        self.take_role(id)
    }

    /// A broker takes the role that its metadata has for it.
    pub(super) fn take_role(&mut self, id: NodeId) -> Result<(), Violation> {
        let bug = self.bug;
        let Some(process) = &self.brokers[&id].process else { return Ok(()) };
        let Some(image) = process.image.clone() else { return Ok(()) };
        let Some(standing) = PartitionEpochState::of(&image, TOPIC, INDEX) else { return Ok(()) };
        let leader = image.partition(TOPIC, INDEX).map_or(NodeId::NONE, |it| it.leader);
        let is_its = process.epoch.is_some_and(|epoch| standing.knows(id, epoch));
        if !is_its && bug != Bug::RoleBeforeRegistration {
            return Ok(());
        }
        let may_lead = self.review(id);
        let Some(process) = &mut self.broker(id).process else { return Ok(()) };
        let epoch = standing.leader_epoch;
        if epoch == process.leader_epoch && matches!(process.role, PartitionRole::Leader { .. }) {
            return self.lead(id, LeaderInput::Learned(standing));
        }
        let is_in_sync = may_lead && standing.isr.contains(&id);
        if epoch <= process.leader_epoch {
            return self.note_in_sync(id, epoch, is_in_sync);
        }
        process.leader_high_watermark = None;
        if leader == id && !may_lead {
            process.role = PartitionRole::Idle;
            return Ok(());
        }
        process.leader_epoch = epoch;
        if leader == id {
            self.begin_to_lead(id, standing)
        } else if leader == NodeId::NONE {
            process.role = PartitionRole::Idle;
            Ok(())
        } else {
            self.follow(id, LeaderAndEpoch { leader, epoch })?;
            self.note_in_sync(id, epoch, is_in_sync)
        }
    }

    fn note_in_sync(
        &mut self,
        id: NodeId,
        epoch: LeaderEpoch,
        is_in_sync: bool,
    ) -> Result<(), Violation> {
        if !is_in_sync && self.bug != Bug::NeverTruncatesCommitted {
            return Ok(());
        }
        self.follower(id, FollowerInput::InSync(epoch), &[])
    }

    fn follow(&mut self, id: NodeId, leadership: LeaderAndEpoch) -> Result<(), Violation> {
        let cuts = self.bug == Bug::TruncateToHighWatermark;
        let broker = self.broker(id);
        let Some(process) = &mut broker.process else { return Ok(()) };
        let high_watermark = process.high_watermark;
        if cuts {
            broker.disk.log.truncate(count(high_watermark));
            process.role = PartitionRole::Idle;
        }
        let mut outputs = Vec::new();
        match &mut process.role {
            PartitionRole::Follower { machine, .. } => {
                machine.step(FollowerInput::Follow(leadership), &mut outputs);
            }
            _ => {
                let position = broker.position(high_watermark);
                let machine = PartitionFollower::begin(leadership, position, &mut outputs);
                if let Some(process) = &mut self.broker(id).process {
                    process.role = PartitionRole::Follower { machine, wanted: None };
                }
            }
        }
        self.is_changed = true;
        self.carry_out(id, outputs, &[])
    }

    fn follower(
        &mut self,
        id: NodeId,
        input: FollowerInput,
        records: &[SimulatedRecord],
    ) -> Result<(), Violation> {
        let Some(process) = &mut self.broker(id).process else { return Ok(()) };
        let PartitionRole::Follower { machine, .. } = &mut process.role else { return Ok(()) };
        let mut outputs = Vec::new();
        machine.step(input, &mut outputs);
        process.high_watermark = machine.high_watermark();
        self.carry_out(id, outputs, records)
    }

    fn carry_out(
        &mut self,
        id: NodeId,
        outputs: Vec<FollowerOutput>,
        records: &[SimulatedRecord],
    ) -> Result<(), Violation> {
        for output in outputs {
            match output {
                FollowerOutput::Fetch { from, fetch_offset, last_epoch } => {
                    self.want(id, Some((from, fetch_offset, last_epoch)), !records.is_empty());
                }
                FollowerOutput::BackOff => self.want(id, None, false),
                FollowerOutput::RecordFollowedEpoch(epoch) => {
                    self.broker(id).disk.log.followed_epoch = Some(epoch);
                }
                FollowerOutput::Reject(damage) => {
                    return Err(format!("{id} rejects an intact leader: {damage:?}"));
                }
                FollowerOutput::Append => {
                    self.is_changed = true;
                    self.broker(id).disk.log.records.extend(records);
                    self.sync_later(id);
                }
                FollowerOutput::FindEpoch(leader) => {
                    let own = self.broker(id).disk.log.epoch_end(leader.epoch);
                    self.follower(id, FollowerInput::FoundEpoch { leader, own }, &[])?;
                }
                FollowerOutput::Truncate(end) => self.truncate(id, end)?,
                FollowerOutput::AdvanceHighWatermark(end) => {
                    self.is_changed = true;
                    let broker = &self.brokers[&id];
                    let is_old = broker
                        .process
                        .as_ref()
                        .is_some_and(|it| it.leader_epoch < self.register.partition().leader_epoch);
                    let displayed = &broker.disk.log.records[..count(end)];
                    if !is_old {
                        self.checks.follower_shows(id, displayed)?;
                    }
                }
                FollowerOutput::AdvanceLogStart(_) | FollowerOutput::StartAt(_) => {}
                FollowerOutput::Fail(code) => return Err(format!("{id} cannot follow: {code:?}")),
            }
        }
        Ok(())
    }

    fn truncate(&mut self, id: NodeId, end: Offset) -> Result<(), Violation> {
        self.met("cut");
        self.is_changed = true;
        let broker = self.broker(id);
        let known = broker.process.as_ref().map_or(Offset::ZERO, |it| it.high_watermark);
        broker.disk.log.truncate(count(end));
        let position = broker.position(known);
        self.checks.cuts(id, count(end), count(known))?;
        self.follower(id, FollowerInput::Truncated(position), &[])
    }

    /// Schedules a fetch, or repeats the last one after a pause.
    fn want(
        &mut self,
        id: NodeId,
        what: Option<(LeaderAndEpoch, Offset, LeaderEpoch)>,
        at_once: bool,
    ) {
        let serial = self.event_count;
        let pause = if at_once { 1 } else { self.rng.within(1, IDLE) };
        let broker = self.broker(id);
        let run = broker.run;
        let Some(process) = &mut broker.process else { return };
        let PartitionRole::Follower { wanted, .. } = &mut process.role else { return };
        *wanted = match (what, *wanted) {
            (Some((from, fetch_offset, last_epoch)), _) => {
                Some(WantedFetch { serial, from, fetch_offset, last_epoch })
            }
            (None, known) => known.map(|known| WantedFetch { serial, ..known }),
        };
        self.at(pause, ReplicaEvent::FetchNow { id, run, serial });
    }

    pub(super) fn fetch(&mut self, id: NodeId, serial: u64) {
        let syncs = self.plan.is_durable && self.bug != Bug::UnsyncedCounts;
        let broker = self.broker(id);
        let run = broker.run;
        let Some(process) = &broker.process else { return };
        let PartitionRole::Follower { wanted: Some(wanted), machine } = &process.role else {
            return;
        };
        if wanted.serial != serial {
            return;
        }
        let WantedFetch { from, fetch_offset, last_epoch, .. } = *wanted;
        let extent = LogExtent { last_epoch, end_offset: fetch_offset };
        let log = LogSummary { extent, ..broker.disk.log.summary(machine.high_watermark()) };
        let fetch = FollowerFetch {
            is_full: false,
            follower: id,
            broker_epoch: process.epoch,
            leader_epoch: from.epoch,
            followed_epoch: Some(machine.followed_epoch()),
            fetch_offset,
            log_start_offset: Offset::ZERO,
            leader_end_offset: Offset::ZERO,
        };
        // The next fetch reports the end of the log, so the log must be synced first.
        if syncs {
            broker.disk.log.sync();
        }
        self.send(id, from.leader, run, ReplicaMessage::Fetch { serial, fetch, log });
        self.at(TIMEOUT, ReplicaEvent::FetchNow { id, run, serial });
    }

    pub(super) fn fetched(
        &mut self,
        id: NodeId,
        serial: u64,
        epoch: LeaderEpoch,
        response: ReplicaFetchResult,
        records: Vec<SimulatedRecord>,
    ) -> Result<(), Violation> {
        let Some(process) = &mut self.broker(id).process else { return Ok(()) };
        let PartitionRole::Follower { wanted: Some(wanted), .. } = &process.role else {
            return Ok(());
        };
        if wanted.serial != serial {
            return Ok(());
        }
        if let ReplicaFetchResult::Records { high_watermark, .. } = response {
            process.leader_high_watermark = Some(high_watermark);
        }
        self.follower(
            id,
            FollowerInput::Fetched { epoch, response },
            &records[..records.len().min(MOST)],
        )
    }
}
