//! How long a frame or a response may take to cross the network.

use std::time::Duration;

use tokio::time::Instant;

/// The minimum transfer rate, averaged over a frame or a response.
const SLOWEST_BYTES_PER_SECOND: usize = 1024;
/// The maximum extra time granted for bytes, because a partial frame holds memory.
const LONGEST_TRANSFER: Duration = Duration::from_secs(600);

/// How much longer a transfer may take.
pub(super) fn left_of(timeout: Duration, began_at: Instant, moved_bytes: usize) -> Duration {
    let for_bytes = Duration::from_secs((moved_bytes / SLOWEST_BYTES_PER_SECOND) as u64);
    (timeout + for_bytes.min(LONGEST_TRANSFER)).saturating_sub(began_at.elapsed())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A client that trickles bytes times out, but a slow link can still deliver a large batch.
    #[test]
    fn a_transfer_has_time_for_its_bytes() {
        let ago = |seconds| Instant::now().checked_sub(Duration::from_secs(seconds)).unwrap();
        let timeout = Duration::from_secs(30);
        assert!(left_of(timeout, ago(0), 0) > Duration::from_secs(29));
        assert_eq!(left_of(timeout, ago(40), 100), Duration::ZERO);
        assert_eq!(left_of(timeout, ago(700), 90 << 20), Duration::ZERO);
        assert!(left_of(timeout, ago(40), 20 * SLOWEST_BYTES_PER_SECOND) > Duration::from_secs(9));
    }
}
