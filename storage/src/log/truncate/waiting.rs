//! The bounded waits of a truncation: for readers, descriptors and memory.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::error::StorageError;
use crate::log::state::LogState;
use crate::segment::Segment;

/// How long a truncation waits for descriptors or memory.
const RESOURCE_RETRY_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval for checking whether readers still hold views.
const READER_POLL_INTERVAL: Duration = Duration::from_micros(100);

/// Runs a step that must not fail midway through a truncation, because the log would have a
/// hole or accept a batch twice. Waits for descriptors, and uses the reserved space on a full
/// disk.
pub(super) fn retry_on_exhaustion<T>(
    log: &LogState,
    mut work: impl FnMut() -> Result<T, StorageError>,
) -> Result<T, StorageError> {
    let environment = &log.environment;
    let mut poller = Poller::new(RESOURCE_RETRY_TIMEOUT);
    loop {
        match environment.with_reserve(&mut work) {
            Err(StorageError::Exhausted { .. }) if poller.pause() => {}
            Err(error) if error.is_transient() => {
                let error = io::Error::other(error.to_string());
                return Err(environment.health.take_offline("truncate a log", &error));
            }
            done => return done,
        }
    }
}

/// Waits until there is no other reference to a segment and no view of its bytes; false if that
/// takes too long. The segment is not in the log any more, so there will be no new ones.
pub(super) fn wait_until_released(segment: Arc<Segment>, timeout: Duration) -> bool {
    let mut poller = Poller::new(timeout);
    let Some(segment) = last_of(segment, &mut poller) else { return false };
    segment.into_maps().into_iter().all(|map| last_of(map, &mut poller).is_some())
}

fn last_of<T>(mut shared: Arc<T>, poller: &mut Poller) -> Option<T> {
    loop {
        shared = match Arc::try_unwrap(shared) {
            Ok(owned) => return Some(owned),
            Err(shared) if poller.pause() => shared,
            Err(_) => return None,
        };
    }
}

/// Paces the polls of a blocking wait, up to a timeout.
pub(super) struct Poller {
    deadline: Instant,
    /// Bounds the wait in a simulation, whose clock does not advance while a thread sleeps.
    sleep_left: Duration,
}

impl Poller {
    pub(super) fn new(timeout: Duration) -> Self {
        Self { deadline: Instant::now() + timeout, sleep_left: timeout }
    }

    /// Sleeps until the next poll, or returns false if the timeout has expired.
    pub(super) fn pause(&mut self) -> bool {
        if self.sleep_left.is_zero() || Instant::now() >= self.deadline {
            return false;
        }
        self.sleep_left = self.sleep_left.saturating_sub(READER_POLL_INTERVAL);
        std::thread::sleep(READER_POLL_INTERVAL);
        true
    }
}
