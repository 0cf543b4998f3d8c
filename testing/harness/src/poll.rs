//! Waits for a condition.

use std::fmt::Display;
use std::time::{Duration, Instant};

/// How long a test waits for anything. It only ends a test that hangs, so it is long enough for a
/// saturated machine.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// The shortest pause between two checks of a condition.
pub const POLL_PAUSE: Duration = Duration::from_millis(10);

/// The pause between two writes of a background load.
pub const LOAD_PAUSE: Duration = Duration::from_millis(40);

/// Polls until a condition holds. Panics with `what` on timeout.
#[track_caller]
pub fn until(what: &str, mut holds: impl FnMut() -> bool) {
    until_some(what, || holds().then_some(()));
}

/// Polls until there is a value. Panics with `what` on timeout.
#[track_caller]
pub fn until_some<T>(what: &str, mut find: impl FnMut() -> Option<T>) -> T {
    until_ok(|| find().ok_or(what))
}

/// Polls until a check succeeds. Panics with its last error on timeout.
#[track_caller]
pub fn until_ok<T, E: Display>(mut check: impl FnMut() -> Result<T, E>) -> T {
    let began_at = Instant::now();
    loop {
        let checked_at = Instant::now();
        match check() {
            Ok(found) => return found,
            Err(error) => assert!(began_at.elapsed() < TIMEOUT, "never came: {error}"),
        }
        // The pause grows with the wait and with the cost of a check, which may start a process.
        let by_wait = (began_at.elapsed() / 4).clamp(POLL_PAUSE, Duration::from_millis(200));
        let by_cost = (checked_at.elapsed() * 5).min(Duration::from_millis(500));
        std::thread::sleep(by_wait.max(by_cost));
    }
}

/// As [`until`] without pauses, for work that has its effect only at a high rate.
#[track_caller]
pub fn work_until(what: &str, mut work: impl FnMut() -> bool) {
    let began_at = Instant::now();
    while !work() {
        assert!(began_at.elapsed() < TIMEOUT, "never came: {what}");
    }
}

/// Runs the cases of a test at the same time, because each mostly waits.
pub fn in_parallel<T: Send>(cases: impl IntoIterator<Item = T>, check: impl Fn(T) + Sync) {
    std::thread::scope(|scope| {
        for case in cases {
            scope.spawn(|| check(case));
        }
    });
}
