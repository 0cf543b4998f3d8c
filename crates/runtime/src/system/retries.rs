//! The pauses between attempts that several parts of a node share.

use std::time::Duration;

use milena_base::backoff::Backoff;

/// The pause after a connection could not be accepted. New clients wait in the backlog.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The pause between two requests of a node that waits for the active controller to admit it.
pub const ADMISSION_PAUSE: Duration = Duration::from_millis(100);
/// The first pause of [`background_backoff`].
pub const FIRST_BACKOFF: Duration = Duration::from_millis(100);
/// The longest pause of [`background_backoff`], without its jitter.
pub const MAX_BACKOFF: Duration = Duration::from_secs(10);

/// The backoff for work that no request waits for.
pub fn background_backoff() -> Backoff {
    Backoff::new(FIRST_BACKOFF, MAX_BACKOFF)
}

/// The backoff while requests wait for a new leader or coordinator.
pub fn failover_backoff() -> Backoff {
    Backoff::new(Duration::from_millis(5), Duration::from_millis(500))
}
