//! Decides when the logs of a directory free their page tables.
//!
//! A map needs up to 2 MiB of them for each GiB that was read or written through it. The kernel
//! reclaims the pages, but keeps their tables for as long as the map is in use.

/// Limits how far the page tables of the process grow beyond those that cannot be freed.
#[derive(Debug)]
pub(super) struct PageTableLimit {
    growth_bytes: usize,
    /// The smallest size since the last release.
    least_bytes: usize,
}

impl PageTableLimit {
    pub(super) fn new(growth_bytes: usize) -> Self {
        Self { growth_bytes, least_bytes: 0 }
    }

    /// Calls `release` if the size that `measure` returns has grown too far.
    pub(super) fn enforce(&mut self, measure: impl Fn() -> Option<usize>, release: impl FnOnce()) {
        let Some(bytes) = measure() else { return };
        self.least_bytes = self.least_bytes.min(bytes);
        if bytes - self.least_bytes > self.growth_bytes {
            release();
            self.least_bytes = measure().unwrap_or(bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_that_a_release_leaves_cause_no_further_one() {
        let mut limit = PageTableLimit::new(10);
        let releases = [10, 11, 21, 5, 15, 16].map(|bytes| {
            let mut is_released = false;
            limit.enforce(|| Some(bytes), || is_released = true);
            is_released
        });
        assert_eq!(releases, [false, true, false, false, false, true]);
    }
}
