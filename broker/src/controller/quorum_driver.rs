//! Steps this node's quorum member and executes its outputs in order.

use std::sync::Arc;

use milena_cluster::metadata::delta::MetadataChanges;
use milena_cluster::quorum::{
    CopySearch, CorrelationId, FetchRequest, KraftMember, QuorumEndpoint, QuorumEnvelope,
    QuorumFetchResult, QuorumInput, QuorumMessage, QuorumOutput, QuorumRequest, QuorumResponse,
    QuorumRole, ResponseBody, SnapshotId,
};
use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Offset, Timestamp};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use super::copy_repair::{CopyRepair, read_copies};
use super::error::FatalError;
use super::handle::QuorumView;
use super::lost_metadata;
use super::metadata_store::MetadataStore;
use super::pending_calls::PendingCalls;
use super::pending_decisions::PendingDecisions;
use super::quorum_meter::QuorumMeter;
use super::snapshot_schedule::{SnapshotRules, SnapshotSchedule};

/// Sends a request to another member, without waiting. The quorum retries lost requests.
pub type QuorumOutbox = Box<dyn FnMut(OutgoingRequest) + Send>;

#[derive(Debug)]
pub struct OutgoingRequest {
    /// The receiver. Ids from −2 downwards stand for the bootstrap servers.
    pub to: NodeId,
    /// The receiver's endpoints, as far as the quorum knows them.
    pub endpoints: Vec<QuorumEndpoint>,
    /// Matches the response to this request.
    pub correlation: CorrelationId,
    pub request: QuorumRequest,
}

/// This node's quorum member with its log.
pub(super) struct QuorumDriver {
    pub(super) member: KraftMember,
    /// While the log is damaged, this gets the inputs. The member then has only the records before
    /// the damage, and is replaced afterwards.
    pub(super) repair: Option<Box<CopyRepair>>,
    pub(super) store: MetadataStore,
    pub(super) decisions: PendingDecisions,
    /// Whether it runs on a thread of its own, which may wait for a full disk.
    pub(super) may_block: bool,
    calls: PendingCalls,
    /// None in a quorum of one, which sends nothing.
    outbox: Option<QuorumOutbox>,
    snapshots: SnapshotSchedule,
    view: watch::Sender<QuorumView>,
    meter: Arc<QuorumMeter>,
    clock: fn() -> Timestamp,
    /// The instant 0 of the member's clock.
    started_at: Instant,
}

impl QuorumDriver {
    /// Creates a driver for a member that was restored at instant 0 of its clock.
    pub(super) fn new(
        member: KraftMember,
        store: MetadataStore,
        rules: SnapshotRules,
        clock: fn() -> Timestamp,
    ) -> Self {
        Self {
            view: watch::Sender::new(QuorumView::of(&member, MonotonicTime::default())),
            member,
            repair: None,
            may_block: false,
            store,
            decisions: PendingDecisions::default(),
            calls: PendingCalls::default(),
            outbox: None,
            snapshots: SnapshotSchedule::new(rules),
            meter: Arc::default(),
            clock,
            started_at: Instant::now(),
        }
    }

    /// Sends requests to other members through `outbox`.
    pub(super) fn connect(&mut self, outbox: QuorumOutbox) {
        self.outbox = Some(outbox);
    }

    pub(super) fn now(&self) -> ClockReading {
        let instant = MonotonicTime::default().plus(self.started_at.elapsed());
        ClockReading { instant, wall: (self.clock)() }
    }

    /// When the next tick is due.
    pub(super) fn deadline(&self) -> Option<MonotonicTime> {
        self.repair.as_ref().map(|repair| repair.deadline()).or_else(|| self.member.deadline())
    }

    pub(super) fn is_leading(&self) -> bool {
        matches!(self.member.role(), QuorumRole::Leader(_))
    }

    pub(super) fn view(&self) -> QuorumView {
        self.view.borrow().clone()
    }

    pub(super) fn watch(&self) -> watch::Receiver<QuorumView> {
        self.view.subscribe()
    }

    pub(super) fn meter(&self) -> &Arc<QuorumMeter> {
        &self.meter
    }

    /// Returns the input that submits a request to the member. `reply` receives the response,
    /// possibly later.
    pub(super) fn open_call(
        &mut self,
        request: QuorumRequest,
        reply: oneshot::Sender<QuorumResponse>,
    ) -> QuorumInput {
        let correlation = self.calls.open(reply);
        let message = QuorumMessage::Request(request);
        QuorumInput::Receive(QuorumEnvelope { peer: NodeId::NONE, correlation, message })
    }

    pub(super) fn is_synced(&self) -> bool {
        let outline = self.member.log();
        outline.flushed() == outline.end()
    }

    /// Syncs the log. Returns the input that notifies the member, if there was anything to sync.
    pub(super) fn flush(&mut self) -> Result<Option<QuorumInput>, FatalError> {
        if self.is_synced() {
            return Ok(None);
        }
        let generation = self.member.log().generation();
        self.store.log.flush().map_err(FatalError::context("cannot sync the metadata log"))?;
        Ok(Some(QuorumInput::Flushed(generation, self.store.log.log_end_offset())))
    }

    /// Writes a snapshot if one is due. Returns the input that notifies the member.
    pub(super) fn write_due_snapshot(&mut self) -> Option<QuorumInput> {
        let end_offset = self.store.image().offset().plus(1);
        // A member that knows of no commit yet has nothing to snapshot.
        let is_committed =
            end_offset > Offset::ZERO && self.member.high_watermark() >= Some(end_offset);
        let is_due = self.snapshots.is_due(self.store.bytes_since_snapshot);
        if self.repair.is_some() || !is_committed || !is_due && !self.store.is_damaged.get() {
            return None;
        }
        let membership = self.member.membership_at(end_offset);
        let retention = self.snapshots.retention();
        let written = self.store.write_snapshot(&membership, retention, (self.clock)());
        self.store.bytes_since_snapshot = 0;
        self.store.is_damaged.set(false);
        self.snapshots.restart();
        match written {
            Ok((newest, base)) => {
                info!(end_offset = end_offset.0, "metadata snapshot written");
                Some(QuorumInput::SnapshotTaken { newest, base })
            }
            Err(error) => {
                warn!(%error, "cannot write a metadata snapshot");
                None
            }
        }
    }

    /// Replies to committed decisions and publishes the `changes` to the committed image.
    pub(super) fn reply_to_committed(&mut self, changes: Option<MetadataChanges>) {
        let update = changes.map(|changes| (Arc::clone(self.store.image()), changes));
        self.decisions.commit(self.member.high_watermark(), update);
    }

    /// Steps the member and executes its outputs. Returns whether the member accepted the input.
    pub(super) fn step(&mut self, input: QuorumInput) -> Result<bool, FatalError> {
        if let QuorumInput::Receive(QuorumEnvelope { correlation, message, .. }) = &input
            && let QuorumMessage::Request(request) = message
        {
            match request {
                QuorumRequest::Fetch(fetch) if CopySearch::is_request(fetch) => {
                    self.calls.respond(*correlation, self.copies_for(fetch));
                    return Ok(true);
                }
                _ if self.repair.is_some() => self.calls.reject(*correlation),
                _ => {}
            }
        }
        if let Some(repair) = self.repair.take() {
            return self.step_repair(repair, input).map(|()| false);
        }
        let mut is_taken = true;
        let mut next = Some(input);
        while let Some(input) = next.take() {
            let (mut outputs, end_before) = (Vec::new(), self.member.log_end_offset());
            self.member.step(self.now(), input, &mut outputs);
            self.note_completeness(end_before)?;
            for output in outputs {
                assert!(next.is_none(), "an output follows the installation of a snapshot");
                is_taken &= !matches!(output, QuorumOutput::Reject);
                if let Some(input) = self.execute(output)? {
                    next = Some(input);
                }
            }
        }
        self.publish_view();
        Ok(is_taken)
    }

    /// The response to a voter that repairs its log.
    fn copies_for(&self, fetch: &FetchRequest) -> QuorumResponse {
        let batches = read_copies(&self.store.log, fetch.fetch_offset, fetch.max_bytes);
        let leader = self.member.leader().unwrap_or(NodeId::NONE);
        QuorumResponse {
            error: ErrorCode::NONE,
            epoch: self.member.epoch(),
            leader,
            leader_endpoints: self.member.endpoints(leader).to_vec(),
            body: ResponseBody::Fetch(QuorumFetchResult::Batches { high_watermark: None, batches }),
        }
    }

    /// Continues the repair, or starts the member once that is done.
    fn step_repair(
        &mut self,
        mut repair: Box<CopyRepair>,
        input: QuorumInput,
    ) -> Result<(), FatalError> {
        let now = self.now();
        let Some(tail) = repair.step(&mut self.store.log, input, now)? else {
            for (envelope, endpoints) in repair.take_requests(now.instant) {
                self.send_to(envelope, endpoints)?;
            }
            self.repair = Some(repair);
            return Ok(());
        };
        let store = &mut self.store;
        store.log.flush().map_err(FatalError::context("cannot sync the metadata log"))?;
        let (member, metadata) = repair.start.replay(&store.log, tail, &store.known_voters, now)?;
        store.reload(metadata);
        self.member = member;
        self.step(QuorumInput::Tick).map(drop)
    }

    /// Once the member's log is complete, clears its incomplete mark and persists the voters.
    /// `end_before` is the log end offset before the last step.
    fn note_completeness(&mut self, end_before: Offset) -> Result<(), FatalError> {
        if self.member.is_incomplete() {
            return Ok(());
        }
        self.store.known_voters.update(self.member.voters());
        let led_from = self.is_leading().then_some(end_before);
        lost_metadata::complete(&mut self.store.log, led_from)
            .map_err(FatalError::context("cannot mark the metadata log as complete"))
    }

    fn publish_view(&self) {
        self.meter.is(self.member.role().name());
        let view = QuorumView::of(&self.member, self.now().instant);
        self.view.send_if_modified(|displayed| {
            let is_new = *displayed != view;
            *displayed = view;
            is_new
        });
    }

    /// Executes an output. Returns the input that follows from it, if there is one.
    fn execute(&mut self, output: QuorumOutput) -> Result<Option<QuorumInput>, FatalError> {
        match output {
            QuorumOutput::PersistQuorumState(state) => self
                .store
                .files
                .write_state(&state)
                .map_err(FatalError::context("cannot persist the vote"))?,
            QuorumOutput::BecomeLeader { epoch, .. } => {
                assert!(self.decisions.is_empty(), "decisions of an earlier epoch await replies");
                info!(epoch = epoch.0, "leading the metadata quorum");
            }
            QuorumOutput::ResignLeader => {
                self.meter.resigned();
                info!("no longer leading the metadata quorum");
                self.decisions.give_up();
            }
            QuorumOutput::BecomeFollower { epoch, leader: Some(leader) } => {
                let (epoch, leader) = (epoch.0, leader.0);
                info!(epoch, leader, "following the metadata quorum");
            }
            QuorumOutput::BecomeFollower { epoch, leader: None } => {
                info!(epoch = epoch.0, "the metadata quorum has no known leader");
            }
            QuorumOutput::Append(append) => {
                let waits = self.may_block && self.view.borrow().members.len() == 1;
                let timeout = waits.then_some(super::full_disk::SPACE_TIMEOUT);
                self.store.append(&append, timeout.unwrap_or_default())?;
                self.meter.appended(append.content.record_count(), append.end_offset());
            }
            QuorumOutput::AppendReplicated(batch) => {
                self.store.append_replicated(&batch, (self.clock)())?;
                self.meter.fetched(batch.end_offset.0 - batch.base_offset.0);
            }
            QuorumOutput::Truncate(end, _) => {
                assert!(
                    self.decisions.is_empty(),
                    "a truncation under decisions that await replies"
                );
                self.store.truncate(end, (self.clock)())?;
            }
            QuorumOutput::Commit(high_watermark) => {
                self.meter.committed(high_watermark);
                let changes = self.store.commit(high_watermark)?;
                self.reply_to_committed(changes);
            }
            QuorumOutput::TrimLog(start_offset) => {
                if let Err(error) = self.store.trim(start_offset, (self.clock)()) {
                    warn!(%error, "cannot trim the metadata log");
                }
            }
            // `step` reports this to its caller.
            QuorumOutput::Reject => {}
            QuorumOutput::Send(envelope) => self.send(envelope)?,
            QuorumOutput::SendBatches(envelope, from, to, max_bytes) => {
                let envelope = self.with_batches(envelope, from, to, max_bytes)?;
                self.send(envelope)?;
            }
            QuorumOutput::SendPiece(envelope, max_bytes) => {
                let envelope = self.with_piece(envelope, max_bytes);
                self.send(envelope)?;
            }
            QuorumOutput::WriteSnapshot(snapshot, position, bytes) => self
                .store
                .files
                .write_piece(snapshot, position, &bytes)
                .map_err(FatalError::context("cannot write a snapshot"))?,
            QuorumOutput::InstallSnapshot(snapshot) => return self.install(snapshot).map(Some),
        }
        Ok(None)
    }

    fn send(&mut self, envelope: QuorumEnvelope) -> Result<(), FatalError> {
        let endpoints = self.member.endpoints(envelope.peer).to_vec();
        self.send_to(envelope, endpoints)
    }

    fn send_to(
        &mut self,
        envelope: QuorumEnvelope,
        endpoints: Vec<QuorumEndpoint>,
    ) -> Result<(), FatalError> {
        let QuorumEnvelope { peer: to, correlation, message } = envelope;
        match message {
            QuorumMessage::Response(response) => self.calls.respond(correlation, response),
            QuorumMessage::Request(request) => {
                let outbox = self.outbox.as_mut().ok_or_else(|| {
                    FatalError(
                        "the quorum has other members, but this node has no connection to them"
                            .into(),
                    )
                })?;
                outbox(OutgoingRequest { to, endpoints, correlation, request });
            }
        }
        Ok(())
    }

    /// Adds log batches to a fetch response.
    fn with_batches(
        &self,
        mut envelope: QuorumEnvelope,
        from: Offset,
        to: Offset,
        max_bytes: usize,
    ) -> Result<QuorumEnvelope, FatalError> {
        if let QuorumMessage::Response(QuorumResponse {
            body: ResponseBody::Fetch(QuorumFetchResult::Batches { batches, .. }),
            ..
        }) = &mut envelope.message
        {
            *batches = self.store.batches(from, to, max_bytes)?;
        }
        Ok(envelope)
    }

    /// Adds a snapshot chunk to a FetchSnapshot response.
    fn with_piece(&self, mut envelope: QuorumEnvelope, max_bytes: usize) -> QuorumEnvelope {
        if let QuorumMessage::Response(QuorumResponse {
            error,
            body: ResponseBody::FetchSnapshot(piece),
            ..
        }) = &mut envelope.message
            && !self.store.fill(piece, max_bytes)
        {
            *error = ErrorCode::SNAPSHOT_NOT_FOUND;
        }
        envelope
    }

    fn install(&mut self, snapshot: SnapshotId) -> Result<QuorumInput, FatalError> {
        let Some((membership, changes)) = self.store.install(snapshot, (self.clock)())? else {
            return Ok(QuorumInput::SnapshotDamaged(snapshot));
        };
        info!(end_offset = snapshot.end_offset.0, "metadata snapshot installed");
        self.snapshots.restart();
        self.reply_to_committed(Some(changes));
        Ok(QuorumInput::SnapshotInstalled(snapshot, membership))
    }
}
