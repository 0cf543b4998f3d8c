//! Steps the controller and its quorum member. Tests step it directly; on a node the controller
//! thread does.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use milena_cluster::controller::{Controller, IdleLogWatch, SyncLinger, features};
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::quorum::{
    KraftMember, QuorumEnvelope, QuorumInput, QuorumRequest, QuorumResponse, QuorumRole,
};
use milena_cluster::time::MonotonicTime;
use milena_protocol::ids::Timestamp;
use milena_protocol::metadata_record::MetadataRecord;
use milena_runtime::system::environment::NodeEnvironment;
use milena_runtime::system::trusted_clock::TrustedClock;
use tokio::sync::oneshot;

use super::disk_status::DiskStatus;
use super::error::FatalError;
use super::handle::{ControllerEvent, ControllerInbox, QuorumView};
use super::leader_duties::LeaderDuties;
use super::lost_partitions::LostPartitionCheck;
use super::metadata_store::MetadataStore;
use super::publish_queue::{PublishCallback, PublishQueue};
use super::quorum_driver::{QuorumDriver, QuorumOutbox};
use super::shared_detector::SharedDetector;
use super::snapshot_schedule::SnapshotRules;
use super::work_queue::{self, WorkReceiver};

/// The maximum interval between checks for a due snapshot.
const SNAPSHOT_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// A follower's maximum sleep, so that it can distinguish its own pause from a silent leader. A
/// running leader responds sooner, so this adds no wake-ups.
const FOLLOWER_WAKE_INTERVAL: Duration = Duration::from_millis(600);

/// When the active controller appends and syncs.
#[derive(Clone, Copy, Debug, Default)]
pub struct AppendTiming {
    /// How long records wait for others that share their sync.
    pub linger: Duration,
    /// How long the log may be idle before a no-op record is appended; `None` disables this.
    pub idle_interval: Option<Duration>,
}

/// What a new cluster has besides the bootstrap records of every cluster.
#[derive(Debug, Default)]
pub struct InitialRecords {
    pub alone: Vec<MetadataRecord>,
    /// For a cluster that Apache Kafka has formatted, or in which it votes.
    pub with_kafka: Vec<MetadataRecord>,
}

/// The controller with its quorum member and its log.
pub struct ControllerDriver {
    pub(super) quorum: QuorumDriver,
    /// The duties of the active controller, while this node leads the quorum.
    pub(super) duties: Option<LeaderDuties>,
    pub(super) detector: Arc<SharedDetector>,
    pub(super) disks: Arc<DiskStatus>,
    pub(super) token_clock: Arc<TrustedClock>,
    linger: SyncLinger,
    idle_interval: Option<Duration>,
    /// The records with which the directory was formatted for a new cluster, if there are any.
    pub(super) first_records: Vec<MetadataRecord>,
    /// Additional records for a new cluster, if this node bootstraps one.
    initial_records: InitialRecords,
    /// Whether this node has connected to a voter that runs Apache Kafka.
    pub(super) has_met_kafka: Arc<AtomicBool>,
    pub(super) environment: NodeEnvironment,
    inbox: ControllerInbox,
    /// The other end of the inbox, until the thread takes it.
    pub(super) events: Option<WorkReceiver<ControllerEvent>>,
    pub(super) is_stopped: bool,
}

impl ControllerDriver {
    /// Creates a driver that has not started yet; `member` was restored at instant 0 of its own
    /// clock.
    pub(super) fn new(
        member: KraftMember,
        store: MetadataStore,
        rules: SnapshotRules,
        timing: AppendTiming,
        clock: fn() -> Timestamp,
        environment: NodeEnvironment,
    ) -> Self {
        let (sender, events) = work_queue::open(environment.threads);
        Self {
            quorum: QuorumDriver::new(member, store, rules, clock),
            duties: None,
            detector: Arc::default(),
            disks: Arc::default(),
            token_clock: Arc::default(),
            linger: SyncLinger::new(timing.linger),
            idle_interval: timing.idle_interval,
            first_records: Vec::new(),
            initial_records: InitialRecords::default(),
            has_met_kafka: Arc::default(),
            environment,
            inbox: ControllerInbox(sender),
            events: Some(events),
            is_stopped: false,
        }
    }

    /// Sets the clock by which expired delegation tokens are removed. Without it, none is.
    pub fn expire_tokens_by(&mut self, clock: Arc<TrustedClock>) {
        self.token_clock = clock;
    }

    /// Adds records to a new cluster's bootstrap records. They are dropped if the cluster exists or
    /// another node bootstraps it.
    pub fn begin_cluster_with(&mut self, records: InitialRecords) {
        self.initial_records = records;
    }

    /// Whether the metadata log has all records that it has had.
    pub fn has_whole_log(&self) -> bool {
        self.quorum.repair.is_none() && self.quorum.store.log.incomplete().is_none()
    }

    /// Runs `check` on the records up to this broker's registration.
    pub fn check_for_lost_partitions(&mut self, check: LostPartitionCheck) {
        self.quorum.store.loss_check = Some(check);
    }

    /// Sends requests to other members through `outbox`.
    pub fn connect(&mut self, outbox: QuorumOutbox) {
        self.quorum.connect(outbox);
    }

    /// Publishes committed images through `publish`, on a thread of their own.
    pub fn publish_to(&mut self, mut publish: PublishCallback) -> std::io::Result<()> {
        let disks = Arc::clone(&self.disks);
        let timed: PublishCallback = Box::new(move |image, changes| {
            let _wait = disks.metadata_work.begin();
            publish(image, changes);
        });
        let queue = PublishQueue::open(timed, self.environment.threads)?;
        self.quorum.decisions.publish_to(queue);
        Ok(())
    }

    /// The image as of the last commit.
    pub fn image(&self) -> &Arc<MetadataImage> {
        self.quorum.store.image()
    }

    /// The controller, with all appended records replayed.
    pub fn controller(&self) -> &Controller {
        self.quorum.store.controller()
    }

    /// Whether this node leads the quorum, which makes its controller the active one.
    pub fn is_leading(&self) -> bool {
        self.quorum.is_leading()
    }

    pub fn quorum(&self) -> QuorumView {
        self.quorum.view()
    }

    /// Follows [`Self::quorum`] from another thread or a callback.
    pub fn watch_quorum(&self) -> tokio::sync::watch::Receiver<QuorumView> {
        self.quorum.watch()
    }

    /// Returns a sender that delivers messages to this driver once its thread runs.
    pub fn inbox(&self) -> ControllerInbox {
        self.inbox.clone()
    }

    /// Runs the quorum's first step. A node that is the only voter elects itself.
    pub fn begin(&mut self) -> Result<(), FatalError> {
        self.step(QuorumInput::Tick).map(drop)
    }

    /// Steps the quorum if one of its timeouts has expired.
    pub fn tick(&mut self) -> Result<(), FatalError> {
        if self.time_until(self.quorum.deadline()).is_zero() {
            self.step(QuorumInput::Tick)?;
        }
        Ok(())
    }

    pub fn on_response(&mut self, envelope: QuorumEnvelope) -> Result<(), FatalError> {
        self.detector.record_contact(envelope.peer);
        self.step(QuorumInput::Receive(envelope)).map(drop)
    }

    /// Handles a request from another member or a client. The response may be sent later.
    pub fn on_request(
        &mut self,
        request: QuorumRequest,
        reply: oneshot::Sender<QuorumResponse>,
    ) -> Result<(), FatalError> {
        if let QuorumRequest::Fetch(fetch) = &request {
            self.detector.record_contact(fetch.replica.id);
        }
        let input = self.quorum.open_call(request, reply);
        self.step(input).map(drop)
    }

    /// Syncs the log and applies the records that this commits.
    pub fn commit(&mut self) -> Result<(), FatalError> {
        if let Some(flushed) = self.quorum.flush()? {
            self.step(flushed)?;
        }
        Ok(())
    }

    /// Commits what was appended. While this node leads, records may wait for others that share
    /// their sync.
    pub(super) fn commit_if_due(&mut self) -> Result<(), FatalError> {
        if self.quorum.is_synced() {
            self.linger.end();
            return Ok(());
        }
        let now = self.quorum.now().instant;
        if self.is_leading() && !self.linger.is_over(now) {
            return Ok(());
        }
        self.commit()
    }

    pub fn snapshot_if_due(&mut self) -> Result<(), FatalError> {
        if let Some(taken) = self.quorum.write_due_snapshot() {
            self.step(taken)?;
        }
        Ok(())
    }

    /// Steps the quorum, then starts or stops the active controller's duties if this node gained or
    /// lost leadership. Returns whether the quorum accepted the input.
    pub(super) fn step(&mut self, input: QuorumInput) -> Result<bool, FatalError> {
        let is_taken = self.quorum.step(input)?;
        self.follow_role()?;
        Ok(is_taken)
    }

    fn follow_role(&mut self) -> Result<(), FatalError> {
        let leads_in = self.is_leading().then(|| self.quorum.member.epoch());
        let now = self.quorum.now().instant;
        let controller = self.quorum.store.controller();
        if leads_in == self.duties.as_ref().map(LeaderDuties::epoch) {
            if let Some(duties) = &mut self.duties {
                duties.sessions.update_from_image(now, controller.image());
            }
            return Ok(());
        }
        let end_offset = self.quorum.member.log_end_offset();
        let idle_log =
            self.idle_interval.map(|interval| IdleLogWatch::begin(interval, end_offset, now));
        self.duties = leads_in.map(|epoch| LeaderDuties::begin(epoch, now, controller, idle_log));
        let is_new_cluster = controller.image().feature(features::METADATA_VERSION) == 0;
        if leads_in.is_some() && is_new_cluster {
            // Keep the records, because this node may lose leadership before they are committed.
            let records = if self.first_records.is_empty() {
                controller.bootstrap()
            } else {
                controller.bootstrap_formatted(self.first_records.clone())
            };
            let InitialRecords { alone, with_kafka } = &self.initial_records;
            let is_alone =
                self.first_records.is_empty() && !self.has_met_kafka.load(Ordering::Acquire);
            let own = if is_alone { alone } else { with_kafka };
            let records = controller.bootstrap_with(records, own);
            self.propose(records)?;
        } else if let Some(record) = leads_in.and_then(|_| controller.raise_stored_level()) {
            self.propose(vec![record])?;
        }
        Ok(())
    }

    /// Returns how long the driver can sleep if no event arrives.
    pub(super) fn idle_time(&self) -> Duration {
        let duties = self.duties.as_ref().map(LeaderDuties::deadline);
        let deadlines = [self.quorum.deadline(), duties, self.linger.deadline()];
        let idle_time = self.time_until(deadlines.into_iter().flatten().min());
        match self.quorum.member.role() {
            QuorumRole::Follower(_) => idle_time.min(FOLLOWER_WAKE_INTERVAL),
            _ => idle_time,
        }
    }

    fn time_until(&self, deadline: Option<MonotonicTime>) -> Duration {
        deadline.map_or(SNAPSHOT_CHECK_INTERVAL, |at| {
            at.since(self.quorum.now().instant).min(SNAPSHOT_CHECK_INTERVAL)
        })
    }
}
