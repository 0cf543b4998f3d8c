//! What the saves of a log have covered. `log/tail_checkpoint` writes them.

use std::sync::atomic::{AtomicU64, Ordering};

use milena_protocol::ids::Offset;

/// The number of unsaved bytes at which the log requests a save, to shorten recovery.
pub(crate) const URGENT_BYTES: u64 = 32 << 20;

/// The bytes that the next recovery would scan. No more are saved than were appended.
#[derive(Debug)]
pub(crate) struct UnsavedBytes {
    /// The bytes that recovery has scanned and that were appended since. Changes under `tail`.
    appended: AtomicU64,
    /// How many of them a save has covered. Changes under `saving`.
    saved: AtomicU64,
}

impl UnsavedBytes {
    pub(super) fn new(bytes: u64) -> Self {
        Self { appended: AtomicU64::new(bytes), saved: AtomicU64::new(0) }
    }

    #[inline]
    pub(crate) fn bytes(&self) -> u64 {
        // In this order, because bytes are appended before they are saved.
        let saved = self.saved.load(Ordering::Acquire);
        self.appended.load(Ordering::Relaxed) - saved
    }

    /// Counts an append, and returns whether it has reached a multiple of [`URGENT_BYTES`].
    #[inline]
    pub(crate) fn note_appended(&self, bytes: u64) -> bool {
        let unsaved = self.bytes();
        self.appended.store(self.appended.load(Ordering::Relaxed) + bytes, Ordering::Relaxed);
        unsaved / URGENT_BYTES < (unsaved + bytes) / URGENT_BYTES
    }

    pub(crate) fn note_saved(&self, bytes: u64) {
        assert!(bytes <= self.bytes(), "more bytes are saved than were appended");
        self.saved.fetch_add(bytes, Ordering::Release);
    }
}

/// State carried from one save to the next.
#[derive(Debug, Default)]
pub(crate) struct SavedSnapshots {
    /// The newest snapshot that is at no segment's base, to be removed after the next.
    pub(crate) loose_snapshot: Option<Offset>,
    /// The offsets of the producer window files, newest last. The others are removed once the tail
    /// mark that refers to the last is written.
    pub(crate) windows: Vec<Offset>,
}

impl SavedSnapshots {
    /// Forgets saves past the new end of a truncated log.
    pub(crate) fn cut(&mut self, end: Offset) {
        self.loose_snapshot = self.loose_snapshot.filter(|offset| *offset <= end);
        self.windows.retain(|offset| *offset <= end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_save_is_requested_once_for_each_multiple_of_the_urgent_size() {
        let unsaved = UnsavedBytes::new(URGENT_BYTES - 2);
        assert_eq!([1, 1, 1].map(|bytes| unsaved.note_appended(bytes)), [false, true, false]);
        unsaved.note_saved(2);
        assert!(unsaved.note_appended(1));
    }
}
