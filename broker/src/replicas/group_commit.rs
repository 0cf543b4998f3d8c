//! Flushes a partition's records to stable storage, with one sync for many requests.
//!
//! A request registers the offset that it needs synced and starts a sync on a blocking thread,
//! unless one is running. Offsets registered during a sync are covered by the next one, which the
//! same thread starts (group commit). A requested sync happens even if the request is cancelled.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use milena_protocol::ids::Offset;
use milena_storage::{FlushHandle, Log, LogConfig, StorageError};
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use crate::system::blocking;

/// Records between two syncs on topics that want all of them on stable storage.
const EVERY_RECORD: u64 = 1;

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
    /// Whether a record must be on stable storage before it is acknowledged (`flush.messages=1`).
    is_required: AtomicBool,
    /// Everything below this offset must be synced.
    wanted: AtomicI64,
    is_running: AtomicBool,
    finished: Notify,
}

impl GroupCommit {
    /// Creates the sync state for a log.
    #[must_use]
    pub fn new(log: &Log) -> Self {
        Self {
            flush: log.flush_handle(),
            is_required: AtomicBool::new(requires_sync(&log.config())),
            wanted: AtomicI64::default(),
            is_running: AtomicBool::default(),
            finished: Notify::default(),
        }
    }

    /// Whether a record must be on stable storage before it is acknowledged.
    #[must_use]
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
    #[must_use]
    pub fn flushed_offset(&self) -> Offset {
        self.flush.flushed_offset()
    }

    /// Requests a sync of everything below `end`, without waiting. `synced` is called on the
    /// blocking thread after each sync. Returns the sync task, if a new one was started.
    pub fn begin(
        self: &Arc<Self>,
        end: Offset,
        synced: impl Fn() + Send + 'static,
    ) -> Option<JoinHandle<Result<(), StorageError>>> {
        self.wanted.fetch_max(end.0, Ordering::SeqCst);
        let mut running = ActiveSync::begin(self)?;
        let commit = Arc::clone(self);
        Some(blocking::spawn(move || {
            loop {
                let wanted = commit.wanted.load(Ordering::Acquire);
                // Everything that is in the log by the time the sync begins is covered by it.
                commit.flush.flush(Offset(i64::MAX))?;
                synced();
                let flushed = commit.flushed_offset().0;
                if flushed < wanted {
                    // The log was truncated, so the requested offset no longer exists.
                    let (done, other) = (Ordering::AcqRel, Ordering::Acquire);
                    let _ = commit.wanted.compare_exchange(wanted, flushed, done, other);
                }
                drop(running);
                // Check only after the release: from here on a request either starts a sync or sees
                // that one is running.
                if flushed >= commit.wanted.load(Ordering::SeqCst) {
                    return Ok(());
                }
                match ActiveSync::begin(&commit) {
                    Some(again) => running = again,
                    None => return Ok(()),
                }
            }
        }))
    }

    /// Returns once everything below `end` is on stable storage; `synced` as for
    /// [`GroupCommit::begin`].
    ///
    /// # Errors
    /// [`NotSynced`].
    pub async fn wait_synced(
        self: &Arc<Self>,
        end: Offset,
        synced: impl Fn() + Clone + Send + 'static,
    ) -> Result<(), NotSynced> {
        loop {
            let finished = self.finished.notified();
            if self.flushed_offset() >= end {
                return Ok(());
            }
            let Some(syncing) = self.begin(end, synced.clone()) else {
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
        let commit = Arc::new(GroupCommit::new(&log));
        let (began, has_begun) = mpsc::channel();
        let (go_on, goes_on) = mpsc::channel();
        let end = append(&mut log);
        let syncing = commit.begin(end, move || {
            began.send(()).unwrap();
            goes_on.recv().unwrap();
        });
        has_begun.recv().unwrap();
        let end = append(&mut log);
        {
            let mut waiting = pin!(commit.wait_synced(end, || {}));
            let polled = waiting.as_mut().poll(&mut Context::from_waker(Waker::noop()));
            assert!(matches!(polled, Poll::Pending));
        }
        go_on.send(()).unwrap();
        go_on.send(()).unwrap();
        syncing.unwrap().await.unwrap().unwrap();
        assert_eq!(commit.flushed_offset(), end);
    }

    /// Waiting for truncated records must not cause an endless sync loop.
    #[tokio::test]
    async fn what_is_not_in_the_log_is_not_waited_for() {
        let root = tempfile::tempdir().unwrap();
        let mut log = open(root.path());
        let end = append(&mut log);
        let commit = Arc::new(GroupCommit::new(&log));
        let waited = commit.wait_synced(end.plus(1), || {}).await;
        assert_eq!(waited, Err(NotSynced::Cut { end: end.plus(1) }));
        commit.wait_synced(end, || {}).await.unwrap();
    }
}
