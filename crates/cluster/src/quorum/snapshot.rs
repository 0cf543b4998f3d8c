//! Snapshots: trimming the log below them, and downloads by replicas that lag too far (KIP-630).

use std::mem;

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Offset;

use super::follower::{InFlightRequest, ReplicationPhase};
use super::input::QuorumOutput;
use super::machine::{QuorumParticipant, RequestOrigin};
use super::message::{
    FetchSnapshotRequest, QuorumFetchResult, QuorumRequest, ResponseBody, SnapshotChunk, SnapshotId,
};
use super::roles::QuorumRole;
use super::rules::QuorumRules;
use super::voters::QuorumMembership;
use crate::time::{ClockReading, MonotonicTime};

impl<R: QuorumRules> QuorumParticipant<R> {
    /// Handles a locally written snapshot of committed records. The log may now start at its end,
    /// or at the end of an older one so that slightly lagging replicas need no snapshot.
    pub(super) fn snapshot_taken(
        &mut self,
        newest: SnapshotId,
        base: Option<SnapshotId>,
        outputs: &mut Vec<QuorumOutput>,
    ) {
        let SnapshotId { end_offset, epoch } = newest;
        assert!(Some(end_offset) <= self.high_watermark, "a snapshot above the high watermark");
        if end_offset <= self.log.start() {
            return;
        }
        assert_eq!(epoch, self.log.epoch_before(end_offset), "a snapshot with a wrong epoch");
        self.log.note_snapshot(newest);
        let Some(base) = base else { return };
        assert!(base.end_offset <= end_offset, "the log would start after its newest snapshot");
        if base.end_offset > self.log.start() {
            self.log.trim(base);
            self.voters.trim(base.end_offset);
        }
        // On disk the log may start earlier than this process knows.
        outputs.push(QuorumOutput::TrimLog(base.end_offset));
    }

    pub(super) fn on_fetch_snapshot(
        &mut self,
        now: ClockReading,
        caller: RequestOrigin,
        request: FetchSnapshotRequest,
        outputs: &mut Vec<QuorumOutput>,
    ) {
        if let Err(error) = self.check_leader(request.epoch) {
            self.respond(caller, error, ResponseBody::Fetch(QuorumFetchResult::Nothing), outputs);
            return;
        }
        let log_end = self.log.end();
        if let QuorumRole::Leader(leader) = &mut self.role {
            leader.fetched(request.replica, None, log_end, now);
        }
        let piece = SnapshotChunk {
            snapshot: request.snapshot,
            size: 0,
            position: request.position,
            bytes: bytes::Bytes::new(),
        };
        let response = self.response(ErrorCode::NONE, ResponseBody::FetchSnapshot(piece));
        let max_bytes = request.max_bytes.min(self.timing.snapshot_max_bytes);
        outputs.push(QuorumOutput::SendPiece(caller.envelope(response), max_bytes));
    }

    /// Starts the download of the leader's snapshot, because the leader's log begins after this
    /// one's end.
    pub(super) fn begin_snapshot_download(&mut self, now: ClockReading, snapshot: SnapshotId) {
        // A leader holds everything that is committed here, so its snapshot cannot end below.
        if Some(snapshot.end_offset) < self.high_watermark {
            self.abandon_snapshot_download(now.instant.plus(self.timing.retry_backoff));
            return;
        }
        if let Some(following) = self.role.following_mut() {
            let pending = Err(now.instant);
            following.exchange = ReplicationPhase::Downloading { snapshot, position: 0, pending };
        }
    }

    pub(super) fn fetch_snapshot_chunk(
        &mut self,
        now: ClockReading,
        outputs: &mut Vec<QuorumOutput>,
    ) {
        let Some(following) = self.role.following() else {
            return;
        };
        let leader = following.leader;
        let ReplicationPhase::Downloading { snapshot, position, pending: Err(at) } =
            following.exchange
        else {
            return;
        };
        if at > now.instant {
            return;
        }
        let request = FetchSnapshotRequest {
            replica: self.me.key,
            epoch: self.epoch(),
            snapshot,
            position,
            max_bytes: self.timing.snapshot_max_bytes,
        };
        let correlation = self.send(leader, QuorumRequest::FetchSnapshot(request), outputs);
        let give_up_at = now.instant.plus(self.timing.request_timeout);
        if let Some(following) = self.role.following_mut() {
            let pending = Ok(InFlightRequest { correlation, give_up_at });
            following.exchange = ReplicationPhase::Downloading { snapshot, position, pending };
        }
    }

    /// Hands a chunk to the driver, and installs the snapshot after the last one.
    pub(super) fn receive_snapshot_chunk(
        &mut self,
        now: ClockReading,
        piece: SnapshotChunk,
        outputs: &mut Vec<QuorumOutput>,
    ) {
        let Some(following) = self.role.following_mut() else {
            return;
        };
        let ReplicationPhase::Downloading { snapshot, position, pending } = &mut following.exchange
        else {
            return;
        };
        *pending = Err(now.instant);
        let end = piece.position.saturating_add(piece.bytes.len() as u64);
        let is_next = piece.snapshot == *snapshot && piece.position == *position;
        if !is_next || end > piece.size || piece.bytes.is_empty() {
            following.exchange = ReplicationPhase::Idle(now.instant);
            return;
        }
        *position = end;
        let snapshot = *snapshot;
        let is_whole = end == piece.size;
        if is_whole {
            following.exchange = ReplicationPhase::Installing(snapshot);
        }
        outputs.push(QuorumOutput::WriteSnapshot(snapshot, piece.position, piece.bytes));
        if is_whole {
            assert!(
                Some(snapshot.end_offset) >= self.high_watermark,
                "a snapshot below the high watermark"
            );
            self.set_installing(Some(snapshot));
            outputs.push(QuorumOutput::InstallSnapshot(snapshot));
        }
    }

    /// Abandons the download. The response to the next fetch names the snapshot to download.
    pub(super) fn abandon_snapshot_download(&mut self, until: MonotonicTime) {
        if let Some(following) = self.role.following_mut() {
            following.exchange = ReplicationPhase::Idle(until);
        }
    }

    /// Adopts the snapshot that replaced the log.
    pub(super) fn snapshot_installed(
        &mut self,
        now: ClockReading,
        snapshot: SnapshotId,
        membership: Option<QuorumMembership>,
        outputs: &mut Vec<QuorumOutput>,
    ) {
        assert_eq!(self.installing(), Some(snapshot), "not the snapshot being installed");
        self.set_installing(None);
        self.log.replace(snapshot);
        // Snapshots do not contain voters from the configuration.
        let configured = self.voters.at(Offset::ZERO);
        self.voters = super::voters::VoterHistory::new(membership.unwrap_or(configured));
        self.abandon_snapshot_download(now.instant);
        let high_watermark = Some(snapshot.end_offset);
        if mem::replace(&mut self.high_watermark, high_watermark) != high_watermark {
            outputs.push(QuorumOutput::Commit(snapshot.end_offset));
        }
    }

    pub(super) fn snapshot_damaged(&mut self, now: ClockReading, snapshot: SnapshotId) {
        assert_eq!(self.installing(), Some(snapshot), "not the snapshot being installed");
        self.set_installing(None);
        self.abandon_snapshot_download(now.instant.plus(self.timing.retry_backoff));
    }
}
