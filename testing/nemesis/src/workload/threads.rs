//! Clients that each run on a thread, until they are stopped or dropped.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crate::error::RunResult;
use crate::retry::holds_within;

const STOP_POLL: Duration = Duration::from_millis(50);
/// Longer than any timeout of a client.
const STOP_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Debug, Default)]
pub struct ClientThreads {
    is_over: Arc<AtomicBool>,
    threads: Vec<JoinHandle<RunResult>>,
}

impl ClientThreads {
    /// Starts a client, which must return soon after its argument is set.
    pub fn spawn(&mut self, client: impl FnOnce(&AtomicBool) -> RunResult + Send + 'static) {
        let is_over = Arc::clone(&self.is_over);
        self.threads.push(std::thread::spawn(move || {
            client(&is_over).inspect_err(|error| eprintln!("a client has failed: {error}"))
        }));
    }

    /// Signals all clients to finish, waits for them, and returns the first error.
    pub fn stop(&mut self) -> RunResult {
        self.is_over.store(true, Ordering::Relaxed);
        let have_ended = || self.threads.iter().all(JoinHandle::is_finished);
        if !holds_within(STOP_TIMEOUT, STOP_POLL, have_ended) {
            return Err("a client does not stop".into());
        }
        self.threads.drain(..).try_for_each(|thread| thread.join().or(Err("a client panicked"))?)
    }
}

impl Drop for ClientThreads {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
    }
}

/// Paces a client. Returns `false` as soon as `is_over` is set.
pub fn pause(duration: Duration, is_over: &AtomicBool) -> bool {
    let deadline = Instant::now() + duration;
    while !is_over.load(Ordering::Relaxed) {
        let Some(left) = deadline.checked_duration_since(Instant::now()) else { return true };
        std::thread::sleep(left.min(STOP_POLL));
    }
    false
}
