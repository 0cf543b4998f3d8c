//! Putting a partition's records on stable storage, with one sync for many requests.
//!
//! A request that wants records synced says so and starts a sync on a blocking thread, unless one
//! runs. What is wanted while a sync runs is covered by the next one, which the same thread begins
//! (group commit). A sync that is wanted happens also if the request is given up.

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
    /// The log was cut, and they are not in it any more.
    #[error("the log was cut below {end}")]
    Cut {
        /// Where they ended.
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
    /// Whether a record has to be on stable storage before it counts (`flush.messages=1`).
    is_required: AtomicBool,
    /// Everything below is to be on stable storage.
    wanted: AtomicI64,
    is_running: AtomicBool,
    finished: Notify,
}

impl GroupCommit {
    /// The syncs of a log.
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

    /// Whether a record has to be on stable storage before it counts.
    #[must_use]
    pub fn is_required(&self) -> bool {
        self.is_required.load(Ordering::Acquire)
    }

    /// Applies a topic's new configuration. Answers whether records had to be synced before it, and
    /// need not be any more.
    pub fn configure(&self, config: &LogConfig) -> bool {
        let is_required = requires_sync(config);
        self.is_required.swap(is_required, Ordering::AcqRel) && !is_required
    }

    /// Everything below this offset is on stable storage.
    #[must_use]
    pub fn flushed_offset(&self) -> Offset {
        self.flush.flushed_offset()
    }

    /// Has everything below `end` synced, and does not wait for it. `synced` is called on the
    /// blocking thread after each sync. Answers the task that syncs if it is a new one.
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
                    // The log was truncated: what was wanted is not there any more.
                    let (done, other) = (Ordering::AcqRel, Ordering::Acquire);
                    let _ = commit.wanted.compare_exchange(wanted, flushed, done, other);
                }
                drop(running);
                // Only after that: a request that wants more from here on begins a sync, or sees
                // that one runs.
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
                // The thread may go on for others.
                () = finished => {}
            }
        }
    }
}

fn requires_sync(config: &LogConfig) -> bool {
    config.flush_messages == EVERY_RECORD
}

/// A sync under way. It lives as long as the sync, not as the request that began it: that may be
/// given up at any moment, and others would wait for ever.
struct ActiveSync(Arc<GroupCommit>);

impl ActiveSync {
    /// Begins one, unless one is under way.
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

    /// Records that came while a sync ran would stay hidden from consumers until the next append,
    /// if the request that waits for them is given up.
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

    /// A request that waits for records that were cut off would have the log synced for ever.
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
