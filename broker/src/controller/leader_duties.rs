//! The active controller's periodic duties: fencing brokers whose sessions have expired, finding
//! partitions that need a new leader, and removing expired tokens and settings.

use std::time::Duration;

use milena_cluster::controller::{
    BrokerSessions, Controller, ControllerDecision, IdleLogWatch, OverwriteLimit,
};
use milena_cluster::time::MonotonicTime;
use milena_protocol::ids::{LeaderEpoch, Offset};
use milena_protocol::metadata_record::MetadataRecord;
use milena_runtime::system::trusted_clock::TrustedClock;

/// The state of the active controller's duties during one epoch.
pub(super) struct LeaderDuties {
    epoch: LeaderEpoch,
    /// The time of each broker's last contact.
    pub(super) sessions: BrokerSessions,
    next_leader_check: MonotonicTime,
    next_token_check: MonotonicTime,
    overwrite_limit: OverwriteLimit,
    /// `None` if no-op records are disabled.
    idle_log: Option<IdleLogWatch>,
}

impl LeaderDuties {
    /// Starts the duties for an epoch. Every broker gets a full session timeout.
    pub(super) fn begin(
        epoch: LeaderEpoch,
        now: MonotonicTime,
        controller: &Controller,
        idle_log: Option<IdleLogWatch>,
    ) -> Self {
        Self {
            epoch,
            sessions: BrokerSessions::begin(now, controller.session_timeout(), controller.image()),
            next_leader_check: now.plus(controller.maintenance_interval(0)),
            next_token_check: now.plus(controller.token_check_interval(0)),
            overwrite_limit: OverwriteLimit::default(),
            idle_log,
        }
    }

    /// The epoch in which this node leads.
    pub(super) fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// Returns when the next duty is due.
    pub(super) fn deadline(&self) -> MonotonicTime {
        let idle_until = self.idle_log.as_ref().map(IdleLogWatch::deadline);
        let others = [self.sessions.deadline(), idle_until].into_iter().flatten();
        others.fold(self.next_leader_check.min(self.next_token_check), Ord::min)
    }

    /// Whether the log has been idle long enough to need a no-op record.
    pub(super) fn needs_empty_record(&mut self, end_offset: Offset, now: MonotonicTime) -> bool {
        self.idle_log.as_mut().is_some_and(|watch| watch.is_due(end_offset, now))
    }

    /// Extends all broker sessions after this node was unable to receive heartbeats.
    pub(super) fn extend_sessions(&mut self, now: MonotonicTime, stall: Duration) {
        self.sessions.extend_sessions(now, stall);
    }

    /// Returns the records that fence the next broker whose session has expired, if any.
    pub(super) fn fence_next(
        &self,
        now: MonotonicTime,
        controller: &Controller,
    ) -> Option<Vec<MetadataRecord>> {
        let ControllerDecision { records, response } =
            controller.fence_expired_broker(now, &self.sessions);
        let broker = response?;
        if self.sessions.has_ended(broker) {
            warn!(broker = broker.0, "fenced: its process has exited");
        } else {
            warn!(broker = broker.0, "fenced: no heartbeat within the session timeout");
        }
        Some(records)
    }

    /// Returns the records that elect better partition leaders, if the check is due.
    pub(super) fn check_leaders(
        &mut self,
        now: MonotonicTime,
        controller: &Controller,
    ) -> Vec<MetadataRecord> {
        if now < self.next_leader_check {
            return Vec::new();
        }
        let ControllerDecision { records, response: partitions } =
            controller.with_reports(&self.sessions).run_maintenance();
        self.next_leader_check = now.plus(controller.maintenance_interval(partitions));
        if partitions > 0 {
            info!(partitions, "elected preferred leaders, or leaders for offline partitions");
        }
        records
    }

    /// Returns the records that remove the permission to overwrite the bucket, if it has expired.
    pub(super) fn remove_expired_settings(
        &mut self,
        now: MonotonicTime,
        controller: &Controller,
    ) -> Vec<MetadataRecord> {
        let records = self.overwrite_limit.expire(now, controller.image());
        if !records.is_empty() {
            info!("milena.tier.overwrite.bucket has expired, and was removed");
        }
        records
    }

    /// Returns the records that remove expired delegation tokens, if the check is due.
    pub(super) fn remove_expired_tokens(
        &mut self,
        now: MonotonicTime,
        clock: &TrustedClock,
        controller: &Controller,
    ) -> Vec<MetadataRecord> {
        if now < self.next_token_check {
            return Vec::new();
        }
        let ControllerDecision { records, response: tokens } =
            controller.remove_expired_tokens(clock.expiry_time());
        self.next_token_check = now.plus(controller.token_check_interval(tokens));
        if tokens > 0 {
            info!(tokens, "expired tokens were removed");
        }
        records
    }
}
