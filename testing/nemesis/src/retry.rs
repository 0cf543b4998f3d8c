//! Repeats a step that can fail while the cluster has a fault.

use std::time::{Duration, Instant};

use crate::error::RunResult;

const TIMEOUT: Duration = Duration::from_secs(240);
const PAUSE: Duration = Duration::from_millis(300);

/// Returns the first success, or the last error as "cannot `what`".
pub fn retry<T>(what: &str, mut attempt: impl FnMut() -> RunResult<T>) -> RunResult<T> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match attempt() {
            Err(_) if Instant::now() < deadline => std::thread::sleep(PAUSE),
            outcome => return outcome.map_err(|error| format!("cannot {what}: {error}").into()),
        }
    }
}
