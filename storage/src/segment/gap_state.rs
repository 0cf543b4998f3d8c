//! What a segment keeps in memory of its `.gaps` file.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use super::gap_witness::{GapWitness, GapWitnesses};
use crate::disk::descriptors::FileId;

/// What is in memory of a segment's `.gaps` file.
#[derive(Debug, Default)]
#[repr(C)]
pub(crate) struct GapFile {
    /// The log may end after its last batch, so that the next batch follows a gap.
    pub(super) may_end_in_gap: AtomicBool,
    pub(super) is_unsynced: AtomicBool,
    pub(super) state: Mutex<GapFileState>,
}

#[derive(Debug, Default)]
pub(super) struct GapFileState {
    /// Read on demand, and dropped with the segment's map.
    pub(super) loaded: Option<GapWitnesses>,
    /// The last witness and its end in the file, once this process has appended one.
    pub(super) last: Option<(GapWitness, u64)>,
    pub(super) descriptor: Option<FileId>,
}

impl GapFile {
    /// The state of the same file for another [`Segment`].
    pub(super) fn reopened(&self) -> Self {
        let may_end_in_gap = AtomicBool::new(self.may_end_in_gap.load(Ordering::Relaxed));
        Self { may_end_in_gap, ..Self::default() }
    }

    pub(super) fn unload(&self) {
        self.state.lock().loaded = None;
    }

    /// Whether witnesses were appended since the last sync.
    pub(crate) fn is_unsynced(&self) -> bool {
        self.is_unsynced.load(Ordering::Acquire)
    }
}
