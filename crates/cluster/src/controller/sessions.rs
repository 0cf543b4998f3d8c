//! Sessions of the registered brokers (KIP-631).
//!
//! This is state of the active controller that is not in the log. A controller that becomes active
//! gives every unfenced broker a full session, because it did not get the earlier heartbeats.
//!
//! The driver keeps the sessions beside the [`Controller`](super::Controller). It records every
//! heartbeat before the controller decides on it ([`BrokerSessions::record_heartbeat`]), and
//! updates the sessions after every replayed batch ([`BrokerSessions::update_from_image`]). There
//! is one session for each registered broker, under its current broker epoch.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use milena_protocol::ids::{BrokerEpoch, NodeId, Offset};

use crate::eligibility::{BrokerReport, BrokerReports, ReplicaCondition};
use crate::liveness::{
    DegradedDirectory, DiskHold, NetworkArbiter, NetworkReports, PathCondition, PathFault,
    worst_condition,
};
use crate::metadata::image::{BrokerImage, MetadataImage};
use crate::time::MonotonicTime;

/// Slightly more than the default interval of heartbeats.
const MISSED_HEARTBEAT: Duration = Duration::from_millis(2200);
/// How long other brokers take to report that a frozen one responds again.
const THAW_TIME: Duration = Duration::from_millis(500);

/// The time of each broker's last heartbeat, its report, and the metadata offset that it had read.
#[derive(Clone, Debug)]
pub struct BrokerSessions {
    timeout: Duration,
    brokers: BTreeMap<NodeId, BrokerSession>,
    pub(super) hold: Option<DiskHold>,
    pub(crate) network: NetworkArbiter,
}

#[derive(Clone, Debug)]
struct BrokerSession {
    epoch: BrokerEpoch,
    is_fenced: bool,
    is_stopping: bool,
    /// The time of the last heartbeat, or `None` if there was none yet or the broker's process has
    /// exited.
    last_contact_at: Option<MonotonicTime>,
    /// How much the session has been extended since the last heartbeat.
    excused: Duration,
    /// The offset of the last metadata record that the broker has read.
    metadata_offset: Offset,
    report: Arc<BrokerReport>,
    /// When it first reported the directories that are full now.
    full_since: MonotonicTime,
    /// The offset that all other brokers must have read before this one may stop.
    stops_after: Option<Offset>,
    /// Whether the broker registered with an earlier controller.
    is_inherited: bool,
    /// Whether it has failed to respond to probes since its last heartbeat.
    is_unresponsive: bool,
    /// When it last sent a heartbeat after being frozen.
    thawed_at: Option<MonotonicTime>,
}

impl BrokerSession {
    fn of(broker: &BrokerImage, last_contact_at: Option<MonotonicTime>) -> Self {
        Self {
            epoch: broker.epoch,
            is_fenced: broker.fenced,
            is_stopping: broker.in_controlled_shutdown,
            last_contact_at,
            excused: Duration::ZERO,
            metadata_offset: Offset::NONE,
            report: Arc::default(),
            full_since: MonotonicTime::default(),
            stops_after: None,
            is_inherited: false,
            is_unresponsive: false,
            thawed_at: None,
        }
    }

    fn is_frozen(&self, now: MonotonicTime) -> bool {
        self.is_unresponsive
            && self.last_contact_at.is_none_or(|at| now.since(at) > MISSED_HEARTBEAT)
    }

    /// The broker's report, unless it has no findings. Its logs are in doubt until a heartbeat.
    fn findings(&self) -> Option<Arc<BrokerReport>> {
        if self.metadata_offset < Offset::ZERO {
            let any_log = Some(ReplicaCondition::Unreported);
            return Some(Arc::new(BrokerReport { any_log, ..BrokerReport::clone(&self.report) }));
        }
        (*self.report != BrokerReport::default()).then(|| Arc::clone(&self.report))
    }

    fn is_live(&self, now: MonotonicTime, timeout: Duration) -> bool {
        self.last_contact_at.is_some_and(|last_contact_at| now.since(last_contact_at) < timeout)
    }
}

impl BrokerSessions {
    /// Starts the sessions when a controller becomes active. The timeout is
    /// [`Controller::session_timeout`](super::Controller::session_timeout).
    pub fn begin(now: MonotonicTime, timeout: Duration, image: &MetadataImage) -> Self {
        let known = |broker: &BrokerImage| {
            let session = BrokerSession::of(broker, (!broker.fenced).then_some(now));
            (broker.id, BrokerSession { is_inherited: true, ..session })
        };
        let brokers = image.brokers().map(known).collect();
        let mut sessions =
            Self { timeout, brokers, hold: None, network: NetworkArbiter::default() };
        sessions.update_from_image(now, image);
        sessions
    }

    /// Adopts the registered brokers after a batch was replayed. A broker that registers or is
    /// unfenced starts a session, so that a second process cannot register with the same id. If a
    /// broker started its shutdown, the other brokers have to read that first.
    pub fn update_from_image(&mut self, now: MonotonicTime, image: &MetadataImage) {
        self.brokers
            .retain(|id, known| image.broker(*id).is_some_and(|it| it.epoch == known.epoch));
        self.hold.take_if(|hold| !self.brokers.contains_key(&hold.broker));
        for broker in image.brokers() {
            let known = self
                .brokers
                .entry(broker.id)
                .or_insert_with(|| BrokerSession::of(broker, Some(now)));
            if known.is_fenced && !broker.fenced && known.last_contact_at.is_none() {
                known.last_contact_at = Some(now);
            }
            known.is_fenced = broker.fenced;
            known.is_stopping = broker.in_controlled_shutdown;
            let is_leaving = known.is_stopping && !known.is_fenced;
            known.stops_after = is_leaving.then(|| known.stops_after.unwrap_or(image.offset()));
        }
        assert_eq!(self.brokers.len(), image.brokers().len(), "a session without a registration");
    }

    /// Records a heartbeat and the metadata offset that the broker has read. Heartbeats with
    /// another broker epoch are ignored.
    pub fn record_heartbeat(
        &mut self,
        now: MonotonicTime,
        id: NodeId,
        epoch: BrokerEpoch,
        read: Offset,
    ) {
        if let Some(known) = self.brokers.get_mut(&id).filter(|known| known.epoch == epoch) {
            if known.is_frozen(now) {
                known.thawed_at = Some(now);
            }
            known.last_contact_at = Some(now);
            known.excused = Duration::ZERO;
            known.metadata_offset = read;
            known.is_unresponsive = false;
        }
    }

    /// Records the report of a heartbeat, unless that has another broker epoch.
    pub fn record_report(
        &mut self,
        now: MonotonicTime,
        id: NodeId,
        epoch: BrokerEpoch,
        report: BrokerReport,
    ) {
        let Some(known) = self.brokers.get_mut(&id).filter(|known| known.epoch == epoch) else {
            return;
        };
        if report.full != known.report.full {
            known.full_since = now;
        }
        let report = Arc::new(report);
        known.report = Arc::clone(&report);
        self.update_hold(now, id, &report.degraded);
    }

    /// Keeps a broker out of the ISRs until its next heartbeat. If it has lost only the controller,
    /// its leaders would otherwise undo each demotion.
    pub fn mark_unresponsive(&mut self, id: NodeId) {
        if let Some(known) = self.brokers.get_mut(&id) {
            known.is_unresponsive = true;
        }
    }

    /// Decides on the network holds from the last reports. A frozen broker is demoted already, and
    /// a hold would only delay its return, so the findings about it start none.
    ///
    /// An overloaded broker reports a path to itself. Its faults count only as doubts, because its
    /// demotion would pass the load on to the next one.
    pub(super) fn judge_network(&mut self, now: MonotonicTime, controller: NodeId) {
        let is_frozen = |known: &BrokerSession| {
            known.is_frozen(now) || known.thawed_at.is_some_and(|at| now.since(at) < THAW_TIME)
        };
        let is_overloaded =
            |id: NodeId, known: &BrokerSession| known.report.paths.iter().any(|path| path.0 == id);
        let mut faults = Vec::new();
        for (from, known) in self.unfenced().filter(|(_, known)| !is_frozen(known)) {
            for &(to, found) in known.report.paths.iter().filter(|path| path.0 != *from) {
                if let Some(peer) = self.brokers.get(&to).filter(|peer| !peer.is_fenced) {
                    let has_overload = is_overloaded(*from, known) || is_overloaded(to, peer);
                    let condition = if is_frozen(peer) {
                        PathCondition::Recovering
                    } else if has_overload && found.is_faulty() {
                        PathCondition::Doubtful
                    } else {
                        found
                    };
                    let heartbeat_at = peer.last_contact_at.unwrap_or_default();
                    faults.push(PathFault { from: *from, to, condition, heartbeat_at });
                }
            }
        }
        let broker_count = self.unfenced().count();
        self.network.update(now, &NetworkReports { controller, broker_count, faults });
    }

    /// Grants, renews or ends the hold. One broker has it, until it has recovered, its session has
    /// expired, or another one is in a worse condition.
    fn update_hold(
        &mut self,
        now: MonotonicTime,
        broker: NodeId,
        directories: &[DegradedDirectory],
    ) {
        let (known, condition) = (self.hold.take(), worst_condition(directories));
        let directories = directories.to_vec();
        self.hold = match known.filter(|hold| self.is_live(now, hold.broker)) {
            Some(hold) if hold.broker == broker => {
                condition.map(|_| DiskHold { directories, ..hold })
            }
            Some(hold) if worst_condition(&hold.directories) >= condition => Some(hold),
            _ => condition.map(|_| DiskHold {
                broker,
                directories,
                demotion_offset: Offset::NONE,
                is_leading: true,
            }),
        };
    }

    /// The broker whose degraded directories are kept out of the write path.
    pub fn hold(&self) -> Option<&DiskHold> {
        self.hold.as_ref()
    }

    pub(super) fn reports(&self) -> BrokerReports {
        let findings = self.brokers.iter().filter_map(|(id, known)| Some((*id, known.findings()?)));
        let held = self.hold.as_ref().map(|hold| hold.broker);
        let unresponsive = self.unfenced().filter(|(_, known)| known.is_unresponsive);
        BrokerReports {
            by_broker: findings.collect(),
            held,
            network_holds: self.network.holds().to_vec(),
            unresponsive: unresponsive.map(|(id, _)| *id).collect(),
        }
    }

    /// Extends all sessions by the time during which this controller could not process heartbeats.
    /// The first extension since a broker's last heartbeat has no limit. Further ones count only
    /// until a full session timeout is reached in total, because a controller that is always slow
    /// would otherwise never fence a broker.
    pub fn extend_sessions(&mut self, now: MonotonicTime, span: Duration) {
        for known in self.brokers.values_mut() {
            let is_first = known.excused.is_zero();
            let left = self.timeout.saturating_sub(known.excused);
            let span = if is_first { span } else { span.min(left) };
            known.excused += span;
            known.last_contact_at =
                known.last_contact_at.map(|last_contact_at| last_contact_at.plus(span).min(now));
        }
    }

    /// Expires the session of a broker whose process has exited: its connection was reset and
    /// reconnecting fails with "connection refused".
    pub fn expire(&mut self, id: NodeId) {
        if let Some(known) = self.brokers.get_mut(&id) {
            known.last_contact_at = None;
        }
    }

    /// Returns whether a broker has registered with this controller or reported its progress to it.
    /// Until then it is only presumed to be running.
    pub fn has_reported(&self, id: NodeId) -> bool {
        self.brokers
            .get(&id)
            .is_some_and(|known| !known.is_inherited || known.metadata_offset != Offset::NONE)
    }

    /// Returns whether the process of an unfenced broker has exited.
    pub fn has_ended(&self, id: NodeId) -> bool {
        self.brokers
            .get(&id)
            .is_some_and(|known| !known.is_fenced && known.last_contact_at.is_none())
    }

    /// Whether a broker, fenced or not, has sent a heartbeat within its session.
    pub fn is_live(&self, now: MonotonicTime, id: NodeId) -> bool {
        self.brokers.get(&id).is_some_and(|known| known.is_live(now, self.timeout))
    }

    /// Returns the next broker to fence: the one with the oldest heartbeat among those whose
    /// sessions have expired. Brokers are fenced one at a time, so that each decision sees the
    /// result of the previous one.
    pub fn find_expired_broker(&self, now: MonotonicTime) -> Option<NodeId> {
        let silent = self.unfenced().filter(|(_, known)| !known.is_live(now, self.timeout));
        silent.min_by_key(|(_, known)| known.last_contact_at).map(|(id, _)| *id)
    }

    /// When the next session times out; none if all brokers are fenced.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        let lapses = |known: &BrokerSession| {
            known.last_contact_at.map_or(MonotonicTime::default(), |last_contact_at| {
                last_contact_at.plus(self.timeout)
            })
        };
        self.unfenced().map(|(_, known)| lapses(known)).min()
    }

    /// How long a broker's heartbeats have named the same full directories; `None` if it has none.
    pub(super) fn full_for(&self, id: NodeId) -> Option<Duration> {
        let known = self.brokers.get(&id).filter(|known| !known.report.full.is_empty())?;
        Some(known.last_contact_at?.since(known.full_since))
    }

    /// Whether a broker's report covers the metadata up to an offset.
    pub(super) fn has_applied(&self, id: NodeId, offset: Offset) -> bool {
        self.brokers.get(&id).is_some_and(|known| known.metadata_offset >= offset)
    }

    /// Whether all other unfenced brokers have read that this one is shutting down.
    pub fn may_stop(&self, id: NodeId) -> bool {
        let Some(offset) = self.brokers.get(&id).and_then(|known| known.stops_after) else {
            return false;
        };
        let others = self.unfenced().filter(|(other, known)| **other != id && !known.is_stopping);
        others.map(|(_, known)| known.metadata_offset).all(|read| read >= offset)
    }

    fn unfenced(&self) -> impl Iterator<Item = (&NodeId, &BrokerSession)> {
        self.brokers.iter().filter(|(_, known)| !known.is_fenced)
    }

    /// Checks the invariants, which hold after every update.
    pub fn check_invariants(&self, image: &MetadataImage) {
        assert_eq!(self.brokers.len(), image.brokers().len(), "exactly the registered brokers");
        for broker in image.brokers() {
            let known = self.brokers.get(&broker.id).expect("a registered broker");
            assert_eq!((known.epoch, known.is_fenced), (broker.epoch, broker.fenced));
            let is_leaving = broker.in_controlled_shutdown && !broker.fenced;
            assert_eq!(
                known.stops_after.is_some(),
                is_leaving,
                "a stopping broker waits for the others"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::LeaderEpoch;
    use milena_protocol::metadata_record::{BrokerRegistrationChangeRecord, MetadataRecord};

    use super::*;
    use crate::controller::fixture::broker_record;

    const TIMEOUT: Duration = Duration::from_secs(9);

    fn at(seconds: u64) -> MonotonicTime {
        MonotonicTime(seconds * 1000)
    }

    struct SessionsFixture {
        image: MetadataImage,
        sessions: BrokerSessions,
    }

    impl SessionsFixture {
        /// Brokers 1, 2 and 3, unfenced, with epochs 101, 102 and 103; the controller is active
        /// since second 0.
        fn new() -> Self {
            let mut image = MetadataImage::default();
            for (offset, id) in (1..=3).enumerate() {
                let record = broker_record(id, 100 + i64::from(id), false);
                image.replay(Offset(offset as i64), LeaderEpoch(1), &record).unwrap();
            }
            let sessions = BrokerSessions::begin(at(0), TIMEOUT, &image);
            Self { image, sessions }
        }

        fn replay(&mut self, seconds: u64, record: impl Into<MetadataRecord>) {
            let offset = self.image.offset().plus(1);
            self.image.replay(offset, LeaderEpoch(1), &record.into()).unwrap();
            self.sessions.update_from_image(at(seconds), &self.image);
            self.sessions.check_invariants(&self.image);
        }

        fn receive(&mut self, seconds: u64, id: i32) {
            self.receive_epoch(seconds, id, 100 + i64::from(id));
        }

        fn receive_epoch(&mut self, seconds: u64, id: i32, epoch: i64) {
            self.sessions.record_heartbeat(
                at(seconds),
                NodeId(id),
                BrokerEpoch(epoch),
                self.image.offset(),
            );
        }

        fn stale(&self, seconds: u64) -> Option<i32> {
            self.sessions.find_expired_broker(at(seconds)).map(|id| id.0)
        }
    }

    fn change(id: i32, fenced: i8, in_controlled_shutdown: i8) -> BrokerRegistrationChangeRecord {
        BrokerRegistrationChangeRecord {
            broker_id: NodeId(id),
            broker_epoch: BrokerEpoch(100 + i64::from(id)),
            fenced,
            in_controlled_shutdown,
            ..Default::default()
        }
    }

    #[test]
    fn the_longest_silent_is_fenced_first() {
        let mut stage = SessionsFixture::new();
        stage.receive(4, 1);
        stage.receive(2, 2);
        stage.receive(3, 3);
        assert_eq!(stage.sessions.deadline(), Some(at(11)));
        assert_eq!(stage.stale(10), None);
        assert_eq!(stage.stale(14), Some(2));
        stage.replay(14, change(2, 1, 0));
        assert_eq!(stage.stale(14), Some(3));
        stage.replay(14, change(3, 1, 0));
        assert_eq!(stage.stale(14), Some(1));
        stage.replay(14, change(1, 1, 0));
        assert_eq!((stage.stale(14), stage.sessions.deadline()), (None, None));
    }

    /// A new controller must not fence brokers before they can reach it.
    #[test]
    fn a_new_controller_starts_with_full_sessions() {
        let stage = SessionsFixture::new();
        let sessions = BrokerSessions::begin(at(100), TIMEOUT, &stage.image);
        assert_eq!(sessions.find_expired_broker(at(108)), None);
        assert_eq!(sessions.deadline(), Some(at(109)));
        assert_eq!(sessions.find_expired_broker(at(109)), Some(NodeId(1)));
    }

    /// After a pause, the controller must not fence brokers whose heartbeats it has yet to read.
    #[test]
    fn silence_does_not_count_while_the_controller_is_paused() {
        let mut stage = SessionsFixture::new();
        stage.receive(4, 1);
        stage.receive(10, 2);
        stage.receive(10, 3);
        stage.sessions.extend_sessions(at(30), Duration::from_secs(18));
        assert_eq!(stage.stale(30), None, "1 was silent for 8 s that count");
        assert_eq!(stage.stale(31), Some(1));
        assert!(stage.sessions.is_live(at(36), NodeId(2)));
        assert!(!stage.sessions.is_live(at(37), NodeId(2)));
    }

    /// A controller with a slow disk must still fence a broker that lost power.
    #[test]
    fn a_slow_controller_fences_silent_brokers() {
        let mut stage = SessionsFixture::new();
        let fenced = (1..60).find(|second| {
            stage.sessions.extend_sessions(at(*second), Duration::from_secs(1));
            stage.receive(*second, 2);
            stage.receive(*second, 3);
            stage.stale(*second) == Some(1)
        });
        assert_eq!(fenced, Some(18), "a session, and as much again");
    }

    /// Fencing a killed process must not take a full session timeout.
    #[test]
    fn an_ended_process_is_stale_at_once() {
        let mut stage = SessionsFixture::new();
        stage.receive(1, 2);
        stage.sessions.expire(NodeId(2));
        assert!(!stage.sessions.is_live(at(1), NodeId(2)));
        assert!(stage.sessions.has_ended(NodeId(2)) && !stage.sessions.has_ended(NodeId(3)));
        assert_eq!((stage.stale(1), stage.sessions.deadline()), (Some(2), Some(at(0))));
        // Only a heartbeat revives the session, not records about other brokers.
        stage.replay(1, change(3, 1, 0));
        assert_eq!(stage.stale(1), Some(2));
        stage.receive(1, 2);
        assert_eq!(stage.stale(1), None);
    }

    /// Heartbeats from an old process must not extend its successor's session.
    #[test]
    fn only_heartbeats_with_the_registered_epoch_count() {
        let mut stage = SessionsFixture::new();
        stage.receive_epoch(5, 1, 99);
        assert_eq!(stage.stale(9), Some(1));
        stage.replay(9, broker_record(1, 200, true));
        assert!(
            stage.sessions.is_live(at(17), NodeId(1)),
            "a fenced broker is live after it registers"
        );
        stage.receive(17, 1);
        assert!(!stage.sessions.is_live(at(18), NodeId(1)));
        stage.receive_epoch(18, 1, 200);
        assert!(stage.sessions.is_live(at(18), NodeId(1)), "a fenced broker has a session too");
    }

    /// Otherwise brokers that have not seen the shutdown would direct clients to a stopped broker.
    #[test]
    fn a_broker_stops_after_all_others_have_read_of_it() {
        let mut stage = SessionsFixture::new();
        (1..=3).for_each(|id| stage.receive(1, id));
        assert!(!stage.sessions.may_stop(NodeId(1)));
        stage.replay(2, change(1, 0, 1));
        assert!(!stage.sessions.may_stop(NodeId(1)));
        stage.receive(3, 2);
        assert!(!stage.sessions.may_stop(NodeId(1)));
        stage.receive(3, 3);
        assert!(stage.sessions.may_stop(NodeId(1)));
        // Later records do not delay it.
        stage.replay(4, change(2, 0, 1));
        assert!(stage.sessions.may_stop(NodeId(1)) && !stage.sessions.may_stop(NodeId(2)));
        stage.receive(5, 3);
        assert!(stage.sessions.may_stop(NodeId(2)));
    }
}
