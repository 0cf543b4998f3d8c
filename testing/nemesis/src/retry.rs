//! Repeats a step until it succeeds, or until a condition holds.

use std::time::{Duration, Instant};

use crate::error::RunResult;

const TIMEOUT: Duration = Duration::from_secs(240);
const PAUSE: Duration = Duration::from_millis(300);

/// Returns the first success, or the last error as "cannot `what`".
pub fn retry<T>(what: &str, attempt: impl FnMut() -> RunResult<T>) -> RunResult<T> {
    retry_for(TIMEOUT, PAUSE, attempt).map_err(|error| format!("cannot {what}: {error}").into())
}

/// Returns the first success, or the first error after the timeout.
pub fn retry_for<T, E>(
    timeout: Duration,
    pause: Duration,
    mut attempt: impl FnMut() -> Result<T, E>,
) -> Result<T, E> {
    let deadline = Instant::now() + timeout;
    loop {
        match attempt() {
            Err(_) if Instant::now() < deadline => std::thread::sleep(pause),
            outcome => return outcome,
        }
    }
}

pub fn holds_within(timeout: Duration, pause: Duration, mut holds: impl FnMut() -> bool) -> bool {
    retry_for(timeout, pause, || if holds() { Ok(()) } else { Err(()) }).is_ok()
}
