//! State shared by all logs of a data directory: the disk, its health, descriptors, and the work
//! queues of the background threads.

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};
use std::fs::File;
use std::io::Read as _;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use milena_protocol::partition::TopicPartition;
use parking_lot::{Condvar, Mutex};

use crate::disk::Disk;
use crate::disk::descriptors::DescriptorCache;
use crate::disk::map::{MapWriter, SegmentMap, coherence};
use crate::environment::background::AppendActivity;
use crate::environment::checkpoint_store::CheckpointStore;
use crate::environment::read_ahead::ReadAheadQueue;
use crate::environment::shared_configs::SharedConfigs;
use crate::environment::suspected_logs::SuspectedLogs;
use crate::error::StorageError;
use crate::fast_writes::sync_journal::SyncJournal;
use crate::fast_writes::write_buffer::WriteBuffer;
use crate::fast_writes::write_options::WriteOptions;
use crate::health::DirectoryHealth;
use crate::marks::MarkStore;
use crate::producer_budget::{ProducerAccount, ProducerBudget};
use crate::space::{Purpose, SpaceMonitor};
use crate::wait_timer::WaitTimer;

pub(crate) mod background;
pub(crate) mod checkpoint_store;
pub(crate) mod read_ahead;
mod shared_configs;
pub(crate) mod suspected_logs;

/// The name of the metadata log's topic.
pub(crate) const METADATA_TOPIC: &str = "__cluster_metadata";
/// How often everything that is unsynced is synced.
pub(crate) const SYNC_INTERVAL: Duration = Duration::from_secs(1);

/// A log's number within its directory, for the queues.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct LogNumber(pub(crate) u64);

#[derive(Debug)]
pub(crate) struct DirectoryEnvironment {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) root: PathBuf,
    /// Open since before the first append, so that `syncfs` reports every failed write to it.
    pub(crate) root_descriptor: Option<File>,
    pub(crate) descriptors: DescriptorCache,
    pub(crate) health: Arc<DirectoryHealth>,
    pub(crate) write_buffer: WriteBuffer,
    pub(crate) sync_journal: SyncJournal,
    pub(crate) maintenance: MaintenanceQueue,
    pub(crate) read_ahead: ReadAheadQueue<LogNumber>,
    pub(crate) appends: Arc<AppendActivity>,
    pub(crate) space: Arc<SpaceMonitor>,
    pub(crate) checkpoints: CheckpointStore,
    pub(crate) marks: MarkStore,
    /// The logs that have a file `lost-records`.
    pub(crate) loss_reports: Mutex<BTreeSet<TopicPartition>>,
    pub(crate) suspected_logs: SuspectedLogs,
    /// The syncs for which acknowledgements wait.
    pub(crate) awaited_syncs: WaitTimer,
    pub(crate) configs: SharedConfigs,
    pub(crate) producer_budget: OnceLock<Arc<dyn ProducerBudget>>,
    /// A device that is known to have a unified cache. A linked log may be on another.
    unified_device: OnceLock<u64>,
    started: Instant,
    next_log: AtomicU64,
}

impl DirectoryEnvironment {
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        root: PathBuf,
        (descriptors, writes): (usize, WriteOptions),
        space: Arc<SpaceMonitor>,
        (ledger, marks): (CheckpointStore, MarkStore),
        vouchers: Vec<PathBuf>,
    ) -> Self {
        let health = Arc::new(DirectoryHealth::new(root.clone(), Arc::clone(&disk), vouchers));
        Self {
            write_buffer: WriteBuffer::new(
                disk.clone(),
                health.clone(),
                space.clone(),
                root.clone(),
                writes,
            ),
            sync_journal: SyncJournal::new(disk.clone(), health.clone(), root.clone(), writes),
            health,
            disk,
            root_descriptor: File::open(&root).ok(),
            root,
            descriptors: DescriptorCache::new(descriptors),
            maintenance: MaintenanceQueue::default(),
            read_ahead: ReadAheadQueue::new(),
            appends: AppendActivity::new(space.clone()),
            space,
            checkpoints: ledger,
            marks,
            loss_reports: Mutex::default(),
            suspected_logs: SuspectedLogs::default(),
            awaited_syncs: WaitTimer::default(),
            configs: SharedConfigs::default(),
            producer_budget: OnceLock::new(),
            unified_device: OnceLock::new(),
            started: Instant::now(),
            next_log: AtomicU64::new(0),
        }
    }

    /// As [`MapWriter::open`], and lets the writer copy into its map if the file system allows it.
    pub(crate) fn open_writer(
        &self,
        file: &File,
        capacity: usize,
        published: usize,
    ) -> std::io::Result<MapWriter> {
        let mut writer = MapWriter::open(file, capacity, published)?;
        if let Some(device) = writer.map().device()
            && (self.unified_device.get() == Some(&device)
                || coherence::has_unified_cache(&*self.disk, file))
        {
            self.unified_device.get_or_init(|| device);
            writer.has_unified_cache = true;
        }
        Ok(writer)
    }

    /// Returns an empty account for the producers of a log.
    pub(crate) fn producer_account(&self, expiration_ms: i64) -> ProducerAccount {
        ProducerAccount::new(self.producer_budget.get().cloned(), expiration_ms)
    }

    /// Seconds since the directory was opened.
    pub(crate) fn seconds(&self) -> u32 {
        u32::try_from(self.started.elapsed().as_secs()).unwrap_or(u32::MAX)
    }

    pub(crate) fn next_log(&self) -> LogNumber {
        LogNumber(self.next_log.fetch_add(1, Ordering::Relaxed))
    }

    /// The number of logs that this process has opened here, including deleted ones.
    pub(crate) fn opened_log_count(&self) -> u64 {
        self.next_log.load(Ordering::Relaxed)
    }

    /// Moves a log's bytes from the write buffer and the sync journal to its segments, so that the
    /// next process copies none back. Call it before the log's files are changed in any way other
    /// than by an append. Blocks.
    pub(crate) fn settle(&self, partition: &TopicPartition) -> Result<(), StorageError> {
        // The metadata log uses neither, and the start must not wait for the other logs.
        if &*partition.topic != METADATA_TOPIC {
            self.sync_journal.retire_inherited()?;
        }
        self.settle_own_writes(partition)
    }

    /// As [`Self::settle`], but leaves a journal that the previous process has written.
    pub(crate) fn settle_own_writes(&self, partition: &TopicPartition) -> Result<(), StorageError> {
        self.write_buffer.forget(partition)?;
        self.sync_journal.forget(partition)
    }

    /// Makes the durable marks of all logs survive a power loss. Blocks.
    pub(crate) fn sync_marks(&self) -> Result<(), StorageError> {
        self.health.ensure_online()?;
        let synced = self.marks.sync(&*self.disk);
        synced.map_err(|error| self.health.classify_sync_failure("sync the durable marks", &error))
    }

    /// Runs work that must not fail on a full disk, retrying with the reserve file for deletions if
    /// there is no space.
    pub(crate) fn with_reserve<T>(
        &self,
        work: impl FnMut() -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        self.space.write_for(Purpose::Deletion, 0, work)
    }

    /// Returns the bytes that a purpose may use now.
    pub(crate) fn available_bytes(&self, purpose: Purpose) -> Result<u64, StorageError> {
        self.check_io("query the free space", self.space.available_bytes(purpose))
    }

    /// Fails unless a purpose may use `bytes`, which the caller is about to write.
    pub(crate) fn claim_space(&self, purpose: Purpose, bytes: u64) -> Result<(), StorageError> {
        let is_granted = self.check_io("query the free space", self.space.claim(purpose, bytes))?;
        if is_granted { Ok(()) } else { Err(StorageError::Full) }
    }

    /// Takes the directory offline if its disk has failed or was unmounted, which a directory
    /// without traffic would not notice.
    pub(crate) fn probe(&self) {
        if !self.health.is_offline() {
            let opened = std::fs::File::open(self.root.join("meta.properties"));
            let read = opened.and_then(|mut file| file.read(&mut [0]));
            let _ = self.check_io("read meta.properties", read);
        }
    }

    /// Turns an error of the disk into a [`StorageError`], as [`DirectoryHealth`] classifies it.
    pub(crate) fn check_io<T>(
        &self,
        operation: &'static str,
        result: std::io::Result<T>,
    ) -> Result<T, StorageError> {
        result.map_err(|error| self.health.classify_failure(operation, &error))
    }

    /// Makes the entries of a directory durable.
    pub(crate) fn sync_directory(&self, path: &Path) -> Result<(), StorageError> {
        let synced = self.disk.sync_directory(path);
        synced.map_err(|error| self.health.classify_sync_failure("sync a directory", &error))
    }
}

/// Requests from logs to the directory's threads.
#[derive(Debug, Default)]
pub(crate) struct MaintenanceQueue {
    requests: Mutex<MaintenanceRequests>,
    changed: Condvar,
    syncs: Mutex<ScheduledSyncs>,
    syncs_changed: Condvar,
    pages: Mutex<VecDeque<PageRequest>>,
    pages_changed: Condvar,
}

#[derive(Debug, Default)]
struct MaintenanceRequests {
    /// Logs that are synced and saved every second.
    awake: BTreeSet<LogNumber>,
    /// Idle logs that are not released.
    parked: HashMap<LogNumber, ParkedLog>,
    /// Logs with mapped segments that could be unmapped.
    mapped: HashSet<LogNumber>,
    /// Logs whose recovery would be slow if the process were killed now.
    urgent: HashSet<LogNumber>,
    /// Files that were renamed to `.deleted`, by their logs.
    discarded: Vec<(Option<LogNumber>, PathBuf)>,
    stopping: bool,
}

/// An idle log that keeps its allocated space.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ParkedLog {
    pub(crate) log: LogNumber,
    /// In seconds of the environment's clock.
    pub(crate) appended_at: u32,
    /// The space that releasing it frees, as far as that is known.
    pub(crate) spare_bytes: u64,
    /// Whether it still has its writer's map.
    pub(crate) is_mapped: bool,
    pub(crate) shrinking: Shrinking,
}

/// Whether a parked log has been saved, and has given back what only a busy one needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shrinking {
    Needless,
    Pending,
    Done,
}

/// Logs that must be synced before the next periodic sync, with their deadlines.
#[derive(Debug, Default)]
struct ScheduledSyncs {
    due_at: HashMap<LogNumber, Instant>,
    are_marks_due: bool,
    stopping: bool,
}

/// Why the sync thread woke up.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SyncCall {
    /// The periodic sync of all logs is due.
    Tick,
    /// These logs are due.
    Due(Vec<LogNumber>),
    /// The durable marks are due.
    Marks,
    /// The directory is closing.
    Stop,
}

/// A request to prepare something that a writer will need soon.
#[derive(Debug)]
pub(crate) enum PageRequest {
    /// Pages of the active segment.
    Populate(PopulateRequest),
    /// More space in the active segment of a log.
    Space(LogNumber),
    /// The next segment of a log.
    Segment(LogNumber),
}

/// Pages to be mapped before the writer needs them.
#[derive(Debug)]
pub(crate) struct PopulateRequest {
    pub(crate) map: Weak<SegmentMap>,
    pub(crate) range: Range<usize>,
}

impl MaintenanceQueue {
    pub(crate) fn mark_active(&self, log: LogNumber) {
        let mut requests = self.requests.lock();
        requests.parked.remove(&log);
        requests.awake.insert(log);
    }

    pub(crate) fn mark_parked(&self, parked: ParkedLog) {
        let mut requests = self.requests.lock();
        requests.awake.remove(&parked.log);
        requests.parked.insert(parked.log, parked);
    }

    /// Notes that a parked log is about to lose its map. Returns false if it is not parked.
    pub(crate) fn mark_unmapped(&self, log: LogNumber) -> bool {
        let mut requests = self.requests.lock();
        let Some(parked) = requests.parked.get_mut(&log) else { return false };
        parked.is_mapped = false;
        true
    }

    /// The parked logs, in any order.
    pub(crate) fn parked_logs(&self) -> Vec<ParkedLog> {
        self.requests.lock().parked.values().copied().collect()
    }

    pub(crate) fn mark_idle(&self, log: LogNumber) {
        let mut requests = self.requests.lock();
        requests.parked.remove(&log);
        requests.awake.remove(&log);
    }

    pub(crate) fn mark_mapped(&self, log: LogNumber) {
        self.requests.lock().mapped.insert(log);
    }

    /// Has a file unlinked after its log's `file.delete.delay.ms`; without a log, soon.
    pub(crate) fn schedule_unlink(&self, log: Option<LogNumber>, file: PathBuf) {
        self.requests.lock().discarded.push((log, file));
    }

    /// Files that were renamed to `.deleted` since the last call.
    pub(crate) fn take_discarded(&self) -> Vec<(Option<LogNumber>, PathBuf)> {
        std::mem::take(&mut self.requests.lock().discarded)
    }

    pub(crate) fn request_save(&self, log: LogNumber) {
        let mut requests = self.requests.lock();
        if requests.urgent.insert(log) {
            self.changed.notify_all();
        }
    }

    pub(crate) fn schedule_sync(&self, log: LogNumber, due_at: Instant) {
        let mut syncs = self.syncs.lock();
        let known = syncs.due_at.entry(log).or_insert(due_at);
        *known = due_at.min(*known);
        self.syncs_changed.notify_all();
    }

    /// Has the durable marks synced before the next periodic sync. One sync serves many requests.
    pub(crate) fn request_marks_sync(&self) {
        self.syncs.lock().are_marks_due = true;
        self.syncs_changed.notify_all();
    }

    /// Waits until a log is due to be synced, the tick has come or the directory closes.
    pub(crate) fn wait_for_sync(&self, tick_at: Instant) -> SyncCall {
        let mut syncs = self.syncs.lock();
        loop {
            if syncs.stopping {
                return SyncCall::Stop;
            }
            let now = Instant::now();
            if now >= tick_at {
                return SyncCall::Tick;
            }
            let mut due: Vec<_> = syncs.due_at.extract_if(|_, due_at| *due_at <= now).collect();
            if !due.is_empty() {
                due.sort_unstable();
                return SyncCall::Due(due.into_iter().map(|(log, _)| log).collect());
            }
            if std::mem::take(&mut syncs.are_marks_due) {
                return SyncCall::Marks;
            }
            let next = syncs.due_at.values().min().map_or(tick_at, |due_at| tick_at.min(*due_at));
            self.syncs_changed.wait_until(&mut syncs, next);
        }
    }

    pub(crate) fn request_pages(&self, request: PageRequest) {
        self.pages.lock().push_back(request);
        self.pages_changed.notify_one();
    }

    pub(crate) fn stop(&self) {
        self.requests.lock().stopping = true;
        self.changed.notify_all();
        self.syncs.lock().stopping = true;
        self.syncs_changed.notify_all();
        // Notify under the lock, so that the thread cannot miss it between its check and its wait.
        let _queue = self.pages.lock();
        self.pages_changed.notify_all();
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.requests.lock().stopping
    }

    /// Logs that are neither parked nor released, sorted by number.
    pub(crate) fn active_logs(&self) -> Vec<LogNumber> {
        self.requests.lock().awake.iter().copied().collect()
    }

    /// Logs that mapped something since the last call.
    pub(crate) fn take_mapped(&self) -> Vec<LogNumber> {
        std::mem::take(&mut self.requests.lock().mapped).into_iter().collect()
    }

    /// Waits until a log needs an urgent save, the timeout expires or the directory closes.
    pub(crate) fn wait_for_save_request(&self, at_most: Duration) -> Vec<LogNumber> {
        let deadline = Instant::now() + at_most;
        let mut requests = self.requests.lock();
        while requests.urgent.is_empty() && !requests.stopping {
            if self.changed.wait_until(&mut requests, deadline).timed_out() {
                break;
            }
        }
        std::mem::take(&mut requests.urgent).into_iter().collect()
    }

    /// Waits until a writer needs something soon; `None` when the directory closes.
    pub(crate) fn wait_for_page_request(&self) -> Option<PageRequest> {
        let mut queue = self.pages.lock();
        loop {
            if self.is_stopping() {
                return None;
            }
            if let Some(request) = queue.pop_front() {
                return Some(request);
            }
            self.pages_changed.wait(&mut queue);
        }
    }

    /// Takes the pending page requests, for use when no background thread runs.
    pub(crate) fn take_page_requests(&self) -> VecDeque<PageRequest> {
        std::mem::take(&mut self.pages.lock())
    }
}
