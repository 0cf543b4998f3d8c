//! How many files the process may keep mapped, over all its data directories.

use std::io;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::registry;
use crate::disk::platform;

/// The kernel's default `vm.max_map_count`. A higher one does not raise the budget, because a
/// writer's map takes up to `segment.bytes` of the address space.
const MAX_MAP_COUNT: usize = 65_530;

/// Half of the limit. The rest is for bursts, the write buffer, the allocator and threads.
static BUDGET: LazyLock<AtomicUsize> = LazyLock::new(|| {
    let limit = platform::max_map_count().unwrap_or(MAX_MAP_COUNT);
    AtomicUsize::new(limit.min(MAX_MAP_COUNT) / 2)
});

/// Returns the number of maps above the budget.
pub(crate) fn excess_maps() -> usize {
    registry::mapping_count().saturating_sub(BUDGET.load(Ordering::Relaxed))
}

/// Lowers the budget for good if `mmap` has met a lower limit, such as a small address space.
pub(super) fn lower(error: &io::Error) {
    if error.kind() == io::ErrorKind::OutOfMemory {
        BUDGET.fetch_min(registry::mapping_count() / 2, Ordering::Relaxed);
    }
}

/// The number of maps that have a [`Split`].
static SPLITS: AtomicUsize = AtomicUsize::new(0);

/// Where the advice for a map changes, if anywhere. The kernel counts such a map twice, unless
/// that is at its start.
#[derive(Debug, Default)]
pub(super) struct Split {
    /// The position plus one, or 0.
    encoded: AtomicUsize,
}

impl Split {
    pub(super) fn position(&self) -> Option<usize> {
        self.encoded.load(Ordering::Relaxed).checked_sub(1)
    }

    /// Sets or removes the position, and returns it: `None` if too many maps are split already.
    pub(super) fn move_to(&self, position: Option<usize>) -> Option<usize> {
        let is_allowed = self.position() > Some(0)
            || excess_maps() == 0
                && SPLITS.load(Ordering::Relaxed) < BUDGET.load(Ordering::Relaxed) / 2;
        let position = position.filter(|position| *position == 0 || is_allowed);
        let encoded = position.map_or(0, |position| position + 1);
        SPLITS.fetch_add(usize::from(encoded > 1), Ordering::Relaxed);
        let old = self.encoded.swap(encoded, Ordering::Relaxed);
        SPLITS.fetch_sub(usize::from(old > 1), Ordering::Relaxed);
        position
    }
}

impl Drop for Split {
    fn drop(&mut self) {
        self.move_to(None);
    }
}
