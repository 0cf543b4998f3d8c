//! Flushes a partition's records to stable storage, with one sync for many requests.
//!
//! A request registers the offset that it needs synced and starts a sync on a blocking thread,
//! unless one is running. Offsets registered during a sync are covered by the next one, which the
//! same thread starts (group commit). A requested sync happens even if the request is cancelled.
//!
//! While the partition's directory has a sync journal, one thread serves all of its partitions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use milena_protocol::ids::Offset;
use milena_storage::{FlushHandle, JournalId, Log, LogConfig, StorageError};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use crate::system::blocking;

/// Records between two syncs on topics that want all of them on stable storage.
const EVERY_RECORD: u64 = 1;
/// A request's records are covered by the running sync or the next. If not, it starts a sync of its
/// own to learn the cause.
const SHARED_ATTEMPTS: usize = 2;

/// Why records are not on stable storage.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotSynced {
    /// The disk refused.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The log was truncated, and the records are no longer in it.
    #[error("the log was truncated below {end}")]
    Cut {
        /// The end offset of the records.
        end: Offset,
    },
}

/// The syncs of one partition.
///
/// A request writes `wanted` and then reads `is_running`; the thread that has synced does the
/// opposite. One of the two sees the other, because these are sequentially consistent.
#[derive(Debug)]
pub struct GroupCommit {
    flush: FlushHandle,
    shared: Arc<SharedSyncs>,
    /// Whether a record must be on stable storage before it is acknowledged (`flush.messages=1`).
    is_required: AtomicBool,
    /// Everything below this offset must be synced.
    wanted: AtomicI64,
    is_running: AtomicBool,
    finished: Notify,
}

impl GroupCommit {
    /// Creates the sync state for a log.
    pub fn new(log: &Log, shared: Arc<SharedSyncs>) -> Self {
        Self {
            flush: log.flush_handle(),
            shared,
            is_required: AtomicBool::new(requires_sync(&log.config())),
            wanted: AtomicI64::default(),
            is_running: AtomicBool::default(),
            finished: Notify::default(),
        }
    }

    /// Whether a record must be on stable storage before it is acknowledged.
    pub fn is_required(&self) -> bool {
        self.is_required.load(Ordering::Acquire)
    }

    /// Applies a topic's new configuration. Returns true if syncing was required before and no
    /// longer is.
    pub fn configure(&self, config: &LogConfig) -> bool {
        let is_required = requires_sync(config);
        self.is_required.swap(is_required, Ordering::AcqRel) && !is_required
    }

    /// Everything below this offset is on stable storage.
    pub fn flushed_offset(&self) -> Offset {
        self.flush.flushed_offset()
    }

    /// Requests a sync of everything below `end`, without waiting. `synced` is called on a blocking
    /// thread after each sync.
    pub fn begin(self: &Arc<Self>, end: Offset, synced: impl Fn() + Send + 'static) {
        if let Some(sync) = self.request(end, synced) {
            drop(sync.start());
        }
    }

    /// Registers `end`, and returns a sync for the caller to start unless one is running.
    fn request(
        self: &Arc<Self>,
        end: Offset,
        synced: impl Fn() + Send + 'static,
    ) -> Option<PartitionSync> {
        self.wanted.fetch_max(end.0, Ordering::SeqCst);
        Some(PartitionSync { running: ActiveSync::begin(self)?, synced: Box::new(synced) })
    }

    /// Returns once everything below `end` is on stable storage; `synced` as for
    /// [`GroupCommit::begin`].
    pub async fn wait_synced(
        self: &Arc<Self>,
        end: Offset,
        synced: impl Fn() + Clone + Send + 'static,
    ) -> Result<(), NotSynced> {
        let mut attempts = 0;
        loop {
            let finished = self.finished.notified();
            if self.flushed_offset() >= end {
                return Ok(());
            }
            attempts += 1;
            let syncing = self.request(end, synced.clone()).and_then(|sync| match attempts {
                ..=SHARED_ATTEMPTS => sync.start(),
                _ => Some(sync.start_alone()),
            });
            let Some(syncing) = syncing else {
                finished.await;
                continue;
            };
            tokio::select! {
                biased;
                result = syncing => match result {
                    Ok(result) => {
                        result?;
                        // All that was in the log is synced.
                        if self.flushed_offset() < end {
                            return Err(NotSynced::Cut { end });
                        }
                    }
                    Err(error) => {
                        let reason = format!("the sync did not run: {error}");
                        return Err(StorageError::Offline { reason }.into());
                    }
                },
                // The thread may keep syncing for other requests.
                () = finished => {}
            }
        }
    }
}

fn requires_sync(config: &LogConfig) -> bool {
    config.flush_messages == EVERY_RECORD
}

/// The next sync of a partition.
struct PartitionSync {
    running: ActiveSync,
    synced: Box<dyn Fn() + Send>,
}

impl PartitionSync {
    fn commit(&self) -> &GroupCommit {
        &self.running.0
    }

    fn wanted(&self) -> i64 {
        self.commit().wanted.load(Ordering::Acquire)
    }

    /// Starts the sync, and returns its task unless it shares one with other partitions.
    fn start(self) -> Option<JoinHandle<Result<(), StorageError>>> {
        match self.commit().flush.journal().filter(|_| self.commit().is_required()) {
            Some(journal) => {
                Arc::clone(&self.commit().shared).add(journal, self);
                None
            }
            None => Some(self.start_alone()),
        }
    }

    fn start_alone(mut self) -> JoinHandle<Result<(), StorageError>> {
        blocking::spawn(move || {
            loop {
                let wanted = self.wanted();
                // Everything that is in the log by the time the sync begins is covered by it.
                self.commit().flush.flush(Offset(i64::MAX))?;
                match self.finish(wanted) {
                    Some(next) => self = next,
                    None => return Ok(()),
                }
            }
        })
    }

    /// Reports a sync that began when `wanted` was requested. Returns the next one, if more was
    /// requested in the meantime.
    fn finish(self, wanted: i64) -> Option<Self> {
        let Self { running, synced } = self;
        synced();
        let commit = Arc::clone(&running.0);
        let flushed = commit.flushed_offset().0;
        if flushed < wanted {
            // The log was truncated, so the requested offset no longer exists.
            let (done, other) = (Ordering::AcqRel, Ordering::Acquire);
            let _ = commit.wanted.compare_exchange(wanted, flushed, done, other);
        }
        drop(running);
        // Check only after the release: from here on a request either starts a sync or sees that
        // one is running.
        if flushed >= commit.wanted.load(Ordering::SeqCst) {
            return None;
        }
        Some(Self { running: ActiveSync::begin(&commit)?, synced })
    }
}

/// The syncs that wait for each journal of a broker. A journal has an entry while a thread serves
/// it.
#[derive(Default)]
pub struct SharedSyncs(Mutex<BTreeMap<JournalId, Vec<PartitionSync>>>);

impl std::fmt::Debug for SharedSyncs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SharedSyncs").finish_non_exhaustive()
    }
}

impl SharedSyncs {
    fn add(self: Arc<Self>, journal: JournalId, sync: PartitionSync) {
        let mut journals = self.0.lock();
        let is_served = journals.contains_key(&journal);
        journals.entry(journal).or_default().push(sync);
        drop(journals);
        if !is_served {
            drop(blocking::spawn(move || self.serve(journal)));
        }
    }

    fn serve(&self, journal: JournalId) {
        let mut syncs = Vec::new();
        loop {
            let mut journals = self.0.lock();
            syncs.append(journals.entry(journal).or_default());
            if syncs.is_empty() {
                journals.remove(&journal);
                return;
            }
            drop(journals);
            let wanted: Vec<i64> = syncs.iter().map(PartitionSync::wanted).collect();
            let flushed = FlushHandle::flush_together(syncs.iter().map(|it| &it.commit().flush));
            let results = syncs.into_iter().zip(flushed).zip(wanted);
            let next = results.filter_map(|((sync, is_flushed), wanted)| {
                if is_flushed {
                    return sync.finish(wanted);
                }
                drop(sync.start_alone());
                None
            });
            syncs = next.collect();
        }
    }
}

/// A sync in progress. It is owned by the sync, not by the request that started it: that may be
/// cancelled at any time, which would leave others waiting for ever.
struct ActiveSync(Arc<GroupCommit>);

impl ActiveSync {
    /// Starts a sync, unless one is in progress.
    fn begin(commit: &Arc<GroupCommit>) -> Option<Self> {
        let is_other = commit.is_running.swap(true, Ordering::SeqCst);
        (!is_other).then(|| Self(Arc::clone(commit)))
    }
}

impl Drop for ActiveSync {
    fn drop(&mut self) {
        self.0.is_running.store(false, Ordering::SeqCst);
        self.0.finished.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::path::Path;
    use std::pin::pin;
    use std::sync::mpsc;
    use std::task::{Context, Poll, Waker};

    use milena_protocol::ids::{LeaderEpoch, NodeId, PartitionIndex, Timestamp, Uuid};
    use milena_protocol::record::{BatchBuilder, BatchOptions};
    use milena_storage::{
        AppendContext, AppendOrigin, DirectoryOptions, Log, LogConfig, LogDirectory, RealDisk,
        WriteOptions,
    };

    use super::*;

    fn open(root: &Path) -> Log {
        let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(NodeId(1)) };
        let directory = LogDirectory::open(root, options, Arc::new(RealDisk)).unwrap();
        let id = Uuid::from_u128(9 << 64);
        directory.open_log("t", id, PartitionIndex(0), LogConfig::default()).unwrap()
    }

    fn append(log: &mut Log) -> Offset {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.append(Timestamp(1), None, Some(b"v"), &[]);
        let context = AppendContext {
            leader_epoch: LeaderEpoch(0),
            now: Timestamp(1),
            origin: AppendOrigin::Client,
        };
        log.append_as_leader(&batch.build().unwrap(), context).unwrap();
        log.log_end_offset()
    }

    /// Otherwise records appended during a sync could stay invisible to consumers until the next
    /// append.
    #[tokio::test]
    async fn what_is_wanted_during_a_sync_is_synced_if_the_request_is_given_up() {
        let root = tempfile::tempdir().unwrap();
        let mut log = open(root.path());
        let commit = Arc::new(GroupCommit::new(&log, Arc::default()));
        let (began, has_begun) = mpsc::channel();
        let (go_on, goes_on) = mpsc::channel();
        let end = append(&mut log);
        let sync = commit.request(end, move || {
            began.send(()).unwrap();
            goes_on.recv().unwrap();
        });
        let syncing = sync.unwrap().start_alone();
        has_begun.recv().unwrap();
        let end = append(&mut log);
        {
            let mut waiting = pin!(commit.wait_synced(end, || {}));
            let polled = waiting.as_mut().poll(&mut Context::from_waker(Waker::noop()));
            assert!(matches!(polled, Poll::Pending));
        }
        go_on.send(()).unwrap();
        go_on.send(()).unwrap();
        syncing.await.unwrap().unwrap();
        assert_eq!(commit.flushed_offset(), end);
    }

    /// Waiting for truncated records must not cause an endless sync loop.
    #[tokio::test]
    async fn what_is_not_in_the_log_is_not_waited_for() {
        let root = tempfile::tempdir().unwrap();
        let mut log = open(root.path());
        let end = append(&mut log);
        let commit = Arc::new(GroupCommit::new(&log, Arc::default()));
        let waited = commit.wait_synced(end.plus(1), || {}).await;
        assert_eq!(waited, Err(NotSynced::Cut { end: end.plus(1) }));
        commit.wait_synced(end, || {}).await.unwrap();
    }

    /// Returns durable logs of one directory whose journal is in use.
    fn journaled_logs(root: &Path, count: i32) -> (LogDirectory, Vec<Log>) {
        let writes =
            WriteOptions { journal_bytes: 128 << 10, journal_from_syncs: 0, ..Default::default() };
        let options =
            DirectoryOptions { runs_threads: false, writes, ..DirectoryOptions::new(NodeId(1)) };
        let disk = Arc::new(milena_storage::disk::FaultDisk::new());
        let directory = LogDirectory::open(root, options, disk).unwrap();
        directory.set_fast_writes(true);
        let open = |index| {
            let config = LogConfig { flush_messages: EVERY_RECORD, ..LogConfig::default() };
            let (id, index) = (Uuid::from_u128(9 << 64), PartitionIndex(index));
            let mut log = directory.open_log("t", id, index, config).unwrap();
            append(&mut log);
            log
        };
        let logs: Vec<Log> = (0..count).map(open).collect();
        directory.maintain().unwrap();
        assert!(logs[0].flush_handle().journal().is_some());
        (directory, logs)
    }

    #[tokio::test]
    async fn partitions_that_share_a_journal_share_a_thread() {
        let root = tempfile::tempdir().unwrap();
        let (_directory, mut logs) = journaled_logs(root.path(), 4);
        let (shared, (synced_on, threads)) = (Arc::default(), mpsc::channel());
        // The first sync holds its thread until all others are requested.
        let gate = Arc::new(Mutex::new(()));
        let closed = gate.lock();
        for log in &mut logs {
            log.flush_handle().flush(Offset(1)).unwrap();
            let commit = Arc::new(GroupCommit::new(log, Arc::clone(&shared)));
            let (gate, synced_on) = (Arc::clone(&gate), synced_on.clone());
            commit.begin(append(log), move || {
                drop(gate.lock());
                synced_on.send(std::thread::current().id()).unwrap();
            });
        }
        drop((closed, synced_on));
        let threads: Vec<_> = threads.iter().collect();
        assert_eq!(threads, [threads[0]; 4]);
        assert!(logs.iter().all(|log| log.flushed_offset() == Offset(2)));
    }

    #[tokio::test]
    async fn a_shared_sync_does_not_hide_that_the_records_are_gone() {
        let root = tempfile::tempdir().unwrap();
        let (_directory, logs) = journaled_logs(root.path(), 1);
        let commit = Arc::new(GroupCommit::new(&logs[0], Arc::default()));
        let end = Offset(2);
        assert_eq!(commit.wait_synced(end, || {}).await, Err(NotSynced::Cut { end }));
    }
}
