//! Broker heartbeats, fencing and controlled shutdown (KIP-631, KIP-841).
//!
//! A broker is fenced until a heartbeat shows that it has read the metadata up to its own
//! registration. A broker that wants to stop first hands over its leaderships. It may stop when it
//! leads no partition that another replica could lead, and when all other unfenced brokers have
//! read that it is shutting down.

use milena_protocol::ids::{BrokerEpoch, NodeId, Offset, Uuid};
use milena_protocol::metadata_record::{BrokerRegistrationChangeRecord, MetadataRecord};

use super::brokers::check_release;
use super::directories::has_lost_all;
use super::machine::{Controller, ControllerDecision, ControllerError};
use super::sessions::BrokerSessions;
use crate::eligibility::{BrokerReport, Duty};
use crate::liveness::is_demotion_enabled;
use crate::metadata::image::BrokerImage;
use crate::release::Release;
use crate::time::MonotonicTime;

const FENCE: i8 = 1;
const UNFENCE: i8 = -1;
const STOPS: i8 = 1;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerHeartbeat {
    pub id: NodeId,
    pub epoch: BrokerEpoch,
    /// The offset of the last metadata record that the broker has read.
    pub metadata_offset: Offset,
    pub wants_fence: bool,
    pub wants_shut_down: bool,
    /// The ids of its failed log directories (KIP-858).
    pub offline_log_dirs: Vec<Uuid>,
    /// The ids of its cordoned log directories; none if it does not report them (KIP-1066).
    pub cordoned_log_dirs: Option<Vec<Uuid>>,
    pub report: BrokerReport,
}

impl BrokerHeartbeat {
    /// A heartbeat without requests, from a broker that has not read any metadata.
    pub fn of(id: NodeId, epoch: BrokerEpoch) -> Self {
        Self {
            id,
            epoch,
            metadata_offset: Offset::NONE,
            wants_fence: false,
            wants_shut_down: false,
            offline_log_dirs: Vec::new(),
            cordoned_log_dirs: None,
            report: BrokerReport::default(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeartbeatAnswer {
    pub is_caught_up: bool,
    pub is_fenced: bool,
    /// Whether the broker may stop now.
    pub should_shut_down: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BrokerTransition {
    Stays,
    IsUnfenced,
    IsFenced,
    /// Starts the controlled shutdown and hands over the leaderships.
    BeginsToStop,
    MayStop,
}

impl Controller {
    /// Records a heartbeat and its report in the sessions, before it is handled.
    pub(crate) fn record_heartbeat(
        &self,
        now: MonotonicTime,
        beat: &BrokerHeartbeat,
        sessions: &mut BrokerSessions,
    ) {
        // A broker that was left running through a full stop must lose its session.
        if self.image.broker(beat.id).is_some_and(|it| Release::of_broker(it) == Release::Older) {
            return;
        }
        let mut report = beat.report.clone();
        if !is_demotion_enabled(&self.static_values) {
            report.degraded.clear();
            report.paths.clear();
        }
        sessions.record_heartbeat(now, beat.id, beat.epoch, beat.metadata_offset);
        sessions.record_report(now, beat.id, beat.epoch, report);
        sessions.judge_network(now, self.node);
    }

    /// Handles a heartbeat that [`BrokerSessions::record_heartbeat`] has already recorded.
    ///
    /// Failed directories are handled first, because they change leaders and ISRs. Any other
    /// request is repeated by the next heartbeat.
    pub fn heartbeat(
        &self,
        beat: &BrokerHeartbeat,
        sessions: &BrokerSessions,
    ) -> ControllerDecision<Result<HeartbeatAnswer, ControllerError>> {
        let admitted = self
            .registered(beat.id, beat.epoch)
            .and_then(|broker| check_release(beat.id, Release::of_broker(broker)).map(|()| broker));
        let broker = match admitted {
            Ok(broker) => broker,
            Err(error) => {
                return ControllerDecision { records: Vec::new(), response: Err(error) };
            }
        };
        let view = self.with_reports(sessions);
        let mut records = view.without_directories(broker, &beat.offline_log_dirs);
        let is_idle = records.is_empty();
        let next =
            if is_idle { self.next(broker, beat, sessions) } else { BrokerTransition::Stays };
        records.extend(view.step(broker, next));
        if records.is_empty()
            && let Some(hold) = sessions.hold().filter(|hold| hold.broker == beat.id)
        {
            records = view.demote_held_replicas(hold);
        }
        if records.is_empty()
            && let Some(full_for) = sessions.full_for(beat.id)
        {
            records = view.hand_over_full_directories(beat.id, full_for);
        }
        // On any broker's heartbeat, since those of the held one may not arrive.
        for hold in sessions.network.due_demotions() {
            if records.is_empty() {
                records = view.avoid_faulty_paths(hold);
            }
        }
        records.extend(self.cordon(broker, beat.cordoned_log_dirs.as_deref()));
        // Other records may change the same partitions.
        if records.is_empty() {
            records = view.complete_applied(sessions);
        }
        let is_fenced = match next {
            BrokerTransition::Stays | BrokerTransition::BeginsToStop => broker.fenced,
            BrokerTransition::IsUnfenced => false,
            BrokerTransition::IsFenced | BrokerTransition::MayStop => true,
        };
        let is_caught_up = has_read_registration(broker, beat);
        let should_shut_down = next == BrokerTransition::MayStop;
        let response = HeartbeatAnswer { is_caught_up, is_fenced, should_shut_down };
        ControllerDecision { records, response: Ok(response) }
    }

    fn next(
        &self,
        broker: &BrokerImage,
        beat: &BrokerHeartbeat,
        sessions: &BrokerSessions,
    ) -> BrokerTransition {
        let is_lost = has_lost_all(broker, &beat.offline_log_dirs);
        let wants_fence =
            beat.wants_fence || is_lost || self.is_blocked_and_unneeded(beat.id, sessions);
        if broker.fenced {
            // A broker that has started a controlled shutdown must register again.
            let may_return = !broker.in_controlled_shutdown && has_read_registration(broker, beat);
            return match (beat.wants_shut_down, wants_fence) {
                (true, _) => BrokerTransition::MayStop,
                (false, false) if may_return => BrokerTransition::IsUnfenced,
                (false, _) => BrokerTransition::Stays,
            };
        }
        if broker.in_controlled_shutdown {
            let is_done = !self.could_hand_over(beat.id) && sessions.may_stop(beat.id);
            return if is_done { BrokerTransition::MayStop } else { BrokerTransition::Stays };
        }
        match (beat.wants_shut_down, wants_fence) {
            (true, false) if self.leads(beat.id) => BrokerTransition::BeginsToStop,
            (true, _) => BrokerTransition::MayStop,
            (false, true) => BrokerTransition::IsFenced,
            (false, false) => BrokerTransition::Stays,
        }
    }

    fn step(&self, broker: &BrokerImage, next: BrokerTransition) -> Vec<MetadataRecord> {
        match next {
            BrokerTransition::Stays => Vec::new(),
            BrokerTransition::IsUnfenced => self.unfence_broker(broker.id).records,
            BrokerTransition::IsFenced => self.fence_broker(broker.id).records,
            BrokerTransition::MayStop => {
                let mut records = self.fence_broker(broker.id).records;
                // Otherwise a heartbeat that this one has overtaken would unfence it.
                records.extend(broker.is_active().then(|| registration_change(broker, 0, STOPS)));
                records
            }
            BrokerTransition::BeginsToStop => {
                let mut records = vec![registration_change(broker, 0, STOPS)];
                records.extend(self.without_broker(broker.id));
                records
            }
        }
    }

    fn leads(&self, id: NodeId) -> bool {
        let mut partitions = self.image.topics().flat_map(|topic| topic.partitions());
        partitions.any(|(_, partition)| partition.leader == id)
    }

    /// Whether a broker leads a partition that another in-sync replica could lead.
    fn could_hand_over(&self, id: NodeId) -> bool {
        let mut partitions = self.image.topics().flat_map(|topic| topic.partitions());
        partitions.any(|(_, partition)| {
            let may_lead = |other: &NodeId| {
                *other != id && self.verdict(partition, *other, Duty::Lead).is_eligible()
            };
            partition.leader == id && partition.isr.iter().any(may_lead)
        })
    }

    /// Unfences a broker so that it can lead. A broker that has started a controlled shutdown must
    /// register again instead.
    pub fn unfence_broker(&self, id: NodeId) -> ControllerDecision<()> {
        let mut records = Vec::new();
        let may_return = |broker: &&BrokerImage| broker.fenced && !broker.in_controlled_shutdown;
        if let Some(broker) = self.image.broker(id).filter(may_return) {
            records.push(registration_change(broker, UNFENCE, 0));
            records.extend(self.with_broker(id));
        }
        ControllerDecision { records, response: () }
    }

    /// Fences a broker, for example because its session timed out.
    pub fn fence_broker(&self, id: NodeId) -> ControllerDecision<()> {
        let mut records = Vec::new();
        if let Some(broker) = self.image.broker(id).filter(|broker| !broker.fenced) {
            records.push(registration_change(broker, FENCE, 0));
            records.extend(self.without_broker(id));
        }
        ControllerDecision { records, response: () }
    }

    /// Fences the broker with the oldest heartbeat if its session has expired. Call it again after
    /// replaying the records, until no expired broker is left.
    pub fn fence_expired_broker(
        &self,
        now: MonotonicTime,
        sessions: &BrokerSessions,
    ) -> ControllerDecision<Option<NodeId>> {
        let Some(id) = sessions.find_expired_broker(now) else {
            return ControllerDecision { records: Vec::new(), response: None };
        };
        let records = self.with_reports(sessions).fence_broker(id).records;
        ControllerDecision { records, response: Some(id) }
    }
}

/// Whether a broker has read its own registration.
fn has_read_registration(broker: &BrokerImage, beat: &BrokerHeartbeat) -> bool {
    beat.metadata_offset.0 >= broker.epoch.0
}

fn registration_change(
    broker: &BrokerImage,
    fenced: i8,
    in_controlled_shutdown: i8,
) -> MetadataRecord {
    MetadataRecord::BrokerRegistrationChange(BrokerRegistrationChangeRecord {
        broker_id: broker.id,
        broker_epoch: broker.epoch,
        fenced,
        in_controlled_shutdown,
        ..Default::default()
    })
}
