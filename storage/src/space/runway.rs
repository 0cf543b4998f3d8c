//! Divides the space that a directory's logs may allocate ahead, in proportion to their rates.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// The sum of the bytes that the growing logs of a directory want ahead.
#[derive(Debug, Default)]
pub(crate) struct RunwayDemand(Arc<AtomicU64>);

/// One log's part of the demand, until it is dropped.
#[derive(Debug)]
pub(crate) struct RunwayClaim {
    total_bytes: Arc<AtomicU64>,
    bytes: u64,
}

impl RunwayDemand {
    pub(crate) fn claim(&self, bytes: usize) -> RunwayClaim {
        self.0.fetch_add(bytes as u64, Relaxed);
        RunwayClaim { total_bytes: Arc::clone(&self.0), bytes: bytes as u64 }
    }

    /// Returns how many of its claimed `bytes` a log gets if all share `budget_bytes`.
    pub(crate) fn grant(&self, bytes: usize, budget_bytes: usize) -> usize {
        let total = self.0.load(Relaxed).max(bytes as u64).max(1);
        (bytes as u128 * budget_bytes as u128 / u128::from(total)).min(bytes as u128) as usize
    }
}

impl Drop for RunwayClaim {
    fn drop(&mut self) {
        self.total_bytes.fetch_sub(self.bytes, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scarce_space_lasts_equally_long_for_all_growing_logs() {
        let demand = RunwayDemand::default();
        let (_fast, slow) = (demand.claim(9000), [10; 100].map(|bytes| demand.claim(bytes)));
        assert_eq!([9000, 10].map(|bytes| demand.grant(bytes, usize::MAX)), [9000, 10]);
        assert_eq!([9000, 10].map(|bytes| demand.grant(bytes, 1000)), [900, 1]);
        drop(slow);
        assert_eq!(demand.grant(9000, 1000), 1000);
    }
}
