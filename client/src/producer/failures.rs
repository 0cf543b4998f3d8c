//! Which tasks have failed records that no flush of their own has reported.
//!
//! Tasks may share a producer. If only the first flush after a failure reported it, the task that
//! sent the record could flush later and take it for acknowledged.

use std::collections::HashMap;
use std::thread::{self, ThreadId};

use tokio::task;

use crate::error::ClientError;

/// A partition remembers at least this many tasks, and at most twice as many. Tasks that await
/// their deliveries never flush.
const MAX_CALLERS: usize = 4096;

/// The task that calls the producer, or the thread outside of tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Caller {
    Task(task::Id),
    Thread(ThreadId),
}

impl Caller {
    pub fn current() -> Self {
        task::try_id().map_or_else(|| Self::Thread(thread::current().id()), Self::Task)
    }
}

/// The failures in one partition, by the caller that sent the record.
#[derive(Debug, Default)]
pub struct CallerFailures {
    recent: HashMap<Caller, ClientError>,
    older: HashMap<Caller, ClientError>,
}

impl CallerFailures {
    /// Notes that a batch with records of these callers has failed.
    pub fn add(&mut self, callers: &[Caller], error: &ClientError) {
        if self.recent.len() >= MAX_CALLERS {
            self.older = std::mem::take(&mut self.recent);
        }
        for caller in callers {
            self.recent.entry(*caller).or_insert_with(|| error.clone());
        }
    }

    /// Returns a failure of the caller's records, and forgets all of them.
    pub fn take(&mut self, caller: Caller) -> Option<ClientError> {
        let (older, recent) = (self.older.remove(&caller), self.recent.remove(&caller));
        older.or(recent)
    }
}
