//! Waits for a condition.

use std::time::{Duration, Instant};

/// The pause between two checks of a condition, which leaves the CPU to the brokers.
pub const POLL_PAUSE: Duration = Duration::from_millis(5);

/// Polls until a condition holds. Panics with `what` on timeout.
pub fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(20);
    while !holds() {
        assert!(Instant::now() < deadline, "never came: {what}");
        std::thread::sleep(POLL_PAUSE);
    }
}
