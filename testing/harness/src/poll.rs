//! Waits for a condition.

use std::time::{Duration, Instant};

/// The pause between two checks of a condition, which leaves the CPU to the brokers.
pub const POLL_PAUSE: Duration = Duration::from_millis(5);

/// The pause of [`until`] grows up to this, because many checks start a process.
const MAX_POLL_PAUSE: Duration = Duration::from_millis(100);

/// Polls until a condition holds. Panics with `what` on timeout.
pub fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let began = Instant::now();
    while !holds() {
        let waited = began.elapsed();
        assert!(waited < Duration::from_secs(20), "never came: {what}");
        std::thread::sleep((waited / 10).clamp(POLL_PAUSE, MAX_POLL_PAUSE));
    }
}

/// Polls until there is a value. Panics with `what` on timeout.
pub fn until_some<T>(what: &str, mut find: impl FnMut() -> Option<T>) -> T {
    let mut found = None;
    until(what, || {
        found = find();
        found.is_some()
    });
    found.unwrap()
}

/// Runs the cases of a test at the same time, because each mostly waits.
pub fn in_parallel<T: Send>(cases: impl IntoIterator<Item = T>, check: impl Fn(T) + Sync) {
    std::thread::scope(|scope| {
        for case in cases {
            scope.spawn(|| check(case));
        }
    });
}
