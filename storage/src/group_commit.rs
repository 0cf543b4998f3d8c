//! Group commit: one sync serves all requests that wait for it.
//!
//! A request names the offset that it needs durable, and schedules its log unless that is scheduled
//! already. A job then syncs all that is in the log, and does so again as long as requests that
//! arrived meanwhile are not covered. The logs that a sync journal can take share one job, which
//! makes them durable with one write. Any other log has a job of its own.
//!
//! * Only the log's flushed offset says that records are durable. A sync raises it after it has
//!   succeeded, to the log end that it read before it began.
//! * A request ends at the latest with the first sync that begins after it. It fails if that sync
//!   fails, or if its records were truncated.
//! * A requested sync happens even if the request is cancelled.
//! * Requests never block: no lock of this module is held during IO, or together with another.

use std::collections::BTreeMap;
use std::fmt;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};

use milena_protocol::ids::Offset;
use parking_lot::{Mutex, MutexGuard};

use crate::error::StorageError;
use crate::log::flush::{FlushHandle, JournalId};
use crate::log::writer::Log;

/// Work that blocks on the disk.
pub type SyncJob = Box<dyn FnOnce() + Send>;

/// Acts on a log's new flushed offset.
pub trait SyncListener: Send + Sync {
    /// Called by the job after each successful sync, before the waiting requests are woken.
    fn synced(&self);
}

/// Why records are not on stable storage.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotSynced {
    /// The sync failed, or could not start.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The records are no longer in the log.
    #[error("the log was truncated below {end}")]
    Truncated {
        /// The end offset of the records.
        end: Offset,
    },
}

/// Schedules the syncs of any number of logs, in any directories.
#[derive(Debug)]
pub struct GroupCommit {
    spawn: fn(SyncJob),
    /// The logs that wait for each journal. A journal has an entry exactly while it has a job.
    journals: Mutex<BTreeMap<JournalId, Vec<ScheduledLog>>>,
}

impl GroupCommit {
    /// Creates a scheduler whose jobs `spawn` runs later, or on another thread. If it drops a job,
    /// the requests that wait for it fail.
    pub fn new(spawn: fn(SyncJob)) -> Arc<Self> {
        Arc::new(Self { spawn, journals: Mutex::default() })
    }

    /// Returns the handle through which all requests for a log's syncs should go.
    pub fn register(self: &Arc<Self>, log: &Log) -> Arc<LogSyncs> {
        let (commit, flush) = (Arc::clone(self), log.flush_handle());
        Arc::new(LogSyncs { commit, flush, requests: Mutex::default() })
    }
}

/// The requests for syncs of one log. It follows the log to another directory.
#[derive(Debug)]
pub struct LogSyncs {
    commit: Arc<GroupCommit>,
    flush: FlushHandle,
    requests: Mutex<SyncRequests>,
}

impl LogSyncs {
    /// Returns the offset below which everything is durable.
    pub fn flushed_offset(&self) -> Offset {
        self.flush.flushed_offset()
    }

    /// Requests a sync of everything below `end`, without waiting. A log has one listener at a
    /// time, which it keeps until no sync is left to do.
    pub fn request(self: &Arc<Self>, end: Offset, listener: Option<Arc<dyn SyncListener>>) {
        self.schedule(self.requests.lock(), end, listener.as_ref());
    }

    /// As [`Self::request`], and waits until everything below `end` is durable. Requests nothing if
    /// it already is.
    pub async fn wait(
        self: &Arc<Self>,
        end: Offset,
        listener: Option<Arc<dyn SyncListener>>,
    ) -> Result<(), NotSynced> {
        if self.flushed_offset() >= end {
            return Ok(());
        }
        let mut waiting = Waiting { log: self, ticket: None };
        poll_fn(|context| {
            let mut requests = self.requests.lock();
            let ticket = *waiting.ticket.get_or_insert_with(|| requests.issue_ticket(end));
            if let Some(outcome) = requests.outcome(ticket, self.flushed_offset()) {
                requests.remove_waiter(ticket);
                waiting.ticket = None;
                return Poll::Ready(outcome);
            }
            requests.set_waker(ticket, context.waker());
            // At every poll, because a truncation can undo the sync that has woken this request.
            self.schedule(requests, end, listener.as_ref());
            Poll::Pending
        })
        .await
    }

    fn schedule(
        self: &Arc<Self>,
        mut requests: MutexGuard<'_, SyncRequests>,
        end: Offset,
        listener: Option<&Arc<dyn SyncListener>>,
    ) {
        requests.wanted = requests.wanted.max(Some(end));
        if requests.listener.is_none() {
            requests.listener = listener.cloned();
        }
        let was_scheduled = std::mem::replace(&mut requests.is_scheduled, true);
        drop(requests);
        if !was_scheduled {
            ScheduledLog { log: Arc::clone(self), is_released: false }.dispatch();
        }
    }
}

/// Removes a cancelled request, so that those of a hanging disk do not pile up.
struct Waiting<'a> {
    log: &'a LogSyncs,
    ticket: Option<Ticket>,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket {
            self.log.requests.lock().remove_waiter(ticket);
        }
    }
}

/// A request that waits.
#[derive(Clone, Copy)]
struct Ticket {
    number: u64,
    end: Offset,
    /// The number of the first sync that begins after the request.
    sync: u64,
}

#[derive(Default)]
struct SyncRequests {
    /// Whether a [`ScheduledLog`] exists.
    is_scheduled: bool,
    /// The highest offset that was requested since the last sync began.
    wanted: Option<Offset>,
    listener: Option<Arc<dyn SyncListener>>,
    /// The numbers of the last sync that has begun, and of the last that has ended.
    begun: u64,
    ended: u64,
    /// The last sync that has failed, and why.
    failure: Option<(u64, StorageError)>,
    last_ticket: u64,
    /// In the order of their numbers.
    waiters: Vec<(Ticket, Waker)>,
}

impl SyncRequests {
    fn issue_ticket(&mut self, end: Offset) -> Ticket {
        self.last_ticket += 1;
        Ticket { number: self.last_ticket, end, sync: self.begun + 1 }
    }

    fn outcome(&self, ticket: Ticket, flushed: Offset) -> Option<Result<(), NotSynced>> {
        match &self.failure {
            _ if flushed >= ticket.end => Some(Ok(())),
            _ if self.ended < ticket.sync => None,
            Some((sync, error)) if *sync >= ticket.sync => Some(Err(error.clone().into())),
            // All that was in the log is synced.
            _ => Some(Err(NotSynced::Truncated { end: ticket.end })),
        }
    }

    fn find(&self, ticket: Ticket) -> Result<usize, usize> {
        self.waiters.binary_search_by_key(&ticket.number, |(known, _)| known.number)
    }

    fn set_waker(&mut self, ticket: Ticket, waker: &Waker) {
        self.remove_waiter(ticket);
        let (Ok(index) | Err(index)) = self.find(ticket);
        self.waiters.insert(index, (ticket, waker.clone()));
    }

    fn remove_waiter(&mut self, ticket: Ticket) {
        if let Ok(index) = self.find(ticket) {
            self.waiters.remove(index);
        }
    }
}

impl fmt::Debug for SyncRequests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} requests wait, sync {} has ended", self.waiters.len(), self.ended)
    }
}

/// The exclusive right to sync a log for its requests. A job owns it, because a request may be
/// cancelled at any time.
#[derive(Debug)]
struct ScheduledLog {
    log: Arc<LogSyncs>,
    is_released: bool,
}

impl ScheduledLog {
    fn dispatch(self) {
        match self.log.flush.journal() {
            Some(journal) => self.join(journal),
            None => self.spawn_alone(),
        }
    }

    fn join(self, journal: JournalId) {
        let commit = Arc::clone(&self.log.commit);
        let mut journals = commit.journals.lock();
        let has_job = journals.contains_key(&journal);
        journals.entry(journal).or_default().push(self);
        drop(journals);
        if !has_job {
            let spawn = commit.spawn;
            let job = JournalJob { commit, journal, is_released: false };
            spawn(Box::new(move || job.run()));
        }
    }

    fn spawn_alone(self) {
        let spawn = self.log.commit.spawn;
        spawn(Box::new(move || self.run_alone()));
    }

    fn run_alone(mut self) {
        loop {
            self.begin_sync();
            let result = self.log.flush.flush(Offset(i64::MAX));
            if !self.end_sync(result) {
                return;
            }
            if let Some(journal) = self.log.flush.journal() {
                return self.join(journal);
            }
        }
    }

    /// A sync that the journal has rejected begins again, with the same number.
    fn begin_sync(&self) {
        let mut requests = self.log.requests.lock();
        assert!(requests.is_scheduled && !self.is_released, "a log is synced by two jobs");
        if requests.begun == requests.ended {
            requests.begun += 1;
            requests.wanted = None;
        }
    }

    /// Wakes the requests that the sync has decided. Returns whether another sync is needed, and
    /// otherwise releases the log.
    fn end_sync(&mut self, result: Result<(), StorageError>) -> bool {
        // Read first, so that the listener sees at least this offset.
        let flushed = self.log.flushed_offset();
        let listener = self.log.requests.lock().listener.clone();
        if let (Ok(()), Some(listener)) = (&result, listener) {
            listener.synced();
        }
        let mut requests = self.log.requests.lock();
        let sync = requests.begun;
        assert_eq!(sync, requests.ended + 1, "a sync ends that has not begun");
        requests.ended = sync;
        if let Err(error) = result {
            requests.failure = Some((sync, error));
        }
        let is_decided = |(it, _): &mut (Ticket, Waker)| it.end <= flushed || it.sync <= sync;
        let decided: Vec<_> = requests.waiters.extract_if(.., is_decided).collect();
        let is_needed = requests.wanted > Some(flushed);
        assert!(is_needed || requests.waiters.is_empty(), "a request waits for no sync");
        (requests.is_scheduled, self.is_released) = (is_needed, !is_needed);
        // Dropped without the lock, because it may own the log.
        let _listener = requests.listener.take_if(|_| !is_needed);
        drop(requests);
        decided.into_iter().for_each(|(_, waker)| waker.wake());
        is_needed
    }
}

impl Drop for ScheduledLog {
    /// Fails all requests if the job was dropped, as happens when a runtime shuts down.
    fn drop(&mut self) {
        if self.is_released {
            return;
        }
        let mut requests = self.log.requests.lock();
        let (sync, reason) = (requests.begun + 1, "the sync did not run".to_owned());
        let failure = Some((sync, StorageError::Offline { reason }));
        let last_ticket = requests.last_ticket;
        let idle =
            SyncRequests { begun: sync, ended: sync, failure, last_ticket, ..Default::default() };
        let abandoned = std::mem::replace(&mut *requests, idle);
        drop(requests);
        abandoned.waiters.into_iter().for_each(|(_, waker)| waker.wake());
    }
}

/// Syncs the logs that wait for one journal, until none is left.
struct JournalJob {
    commit: Arc<GroupCommit>,
    journal: JournalId,
    is_released: bool,
}

impl JournalJob {
    fn run(mut self) {
        while let Some(logs) = self.take_waiting() {
            logs.iter().for_each(ScheduledLog::begin_sync);
            let flushed = FlushHandle::flush_together(logs.iter().map(|it| &it.log.flush));
            for (mut log, is_flushed) in logs.into_iter().zip(flushed) {
                if !is_flushed {
                    log.spawn_alone();
                } else if log.end_sync(Ok(())) {
                    log.dispatch();
                }
            }
        }
    }

    fn take_waiting(&mut self) -> Option<Vec<ScheduledLog>> {
        let mut journals = self.commit.journals.lock();
        let logs = std::mem::take(journals.get_mut(&self.journal).expect("a job has its entry"));
        if logs.is_empty() {
            journals.remove(&self.journal);
            self.is_released = true;
            return None;
        }
        Some(logs)
    }
}

impl Drop for JournalJob {
    fn drop(&mut self) {
        if !self.is_released {
            let abandoned = self.commit.journals.lock().remove(&self.journal);
            drop(abandoned);
        }
    }
}
