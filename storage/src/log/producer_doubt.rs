//! A log whose producer state was derived around damaged batches.
//!
//! Those batches may hold a producer's last sequence, or the start or the marker of a transaction.
//! Until they are repaired or skipped and the state is derived again,
//!
//! - the last stable offset stays before every transaction that they may concern;
//! - batches of idempotent producers are rejected, because a retry would be stored twice, unless no
//!   replica has a copy;
//! - nothing that is derived from the state is saved.

use std::sync::atomic::Ordering;

use crate::error::StorageError;
use crate::index::TransactionIndex;
use crate::index::producers::ProducerDoubt;
use crate::log::producer_replay;
use crate::log::state::{LogState, LogTail};
use crate::log::writer::Log;

impl LogState {
    /// Has the segment inspected whose damage the producer state is in doubt about, if there is
    /// one.
    pub(crate) fn suspect_doubted(&self, tail: &LogTail) {
        if let Some(doubt) = tail.producers.doubt() {
            self.suspect(doubt.from, 0);
        }
    }

    /// Has the damage inspected, and returns the retriable error for work that needs it repaired.
    pub(crate) fn doubt_error(&self, doubt: ProducerDoubt) -> StorageError {
        self.suspect(doubt.from, u64::MAX);
        let reason = format!("the log is damaged at offset {}, and is being repaired", doubt.from);
        StorageError::Exhausted { operation: "look up a producer", reason }
    }

    /// Derives the producer state again if it is in doubt and the damage is gone. Blocks appends.
    pub(crate) fn resolve_producer_doubt(&self) -> Result<(), StorageError> {
        let Some(doubt) = self.tail.lock().producers.doubt() else { return Ok(()) };
        // A verification that is in progress would vouch for the entries that are derived in doubt.
        let verified = self.segments.load_full();
        let mut failures: Vec<_> =
            verified.iter().map(|segment| segment.verification.last_failure.lock()).collect();
        let _alone = self.segments.lock();
        let _saving = self.saving.lock();
        let mut tail = self.tail.lock();
        self.ensure_available()?;
        let segments = self.segments.load_full();
        let affected =
            segments.get(Self::segment_index(&segments, doubt.from)..).unwrap_or_default();
        let is_damaged = affected.iter().any(|segment| {
            let damage = segment.integrity.damage.lock();
            segment.integrity.is_suspect.load(Ordering::Acquire)
                || damage.iter().any(|range| range.offsets.end > doubt.from)
        });
        if is_damaged {
            return Ok(());
        }
        tail.producers = producer_replay::as_of(self, self.log_end())?;
        tail.producers_changed = true;
        for segment in affected {
            segment.with_transactions(TransactionIndex::treat_as_loaded);
            segment.verification.distrust_transactions(segment.size());
        }
        failures.iter_mut().for_each(|failure| **failure = None);
        self.suspect_doubted(&tail);
        self.environment.maintenance.mark_active(self.number);
        self.environment.maintenance.request_save(self.number);
        Ok(())
    }
}

impl Log {
    /// Whether damaged batches may hide the start or the marker of a transaction.
    pub fn are_producers_in_doubt(&self) -> bool {
        self.state.tail.lock().producers.doubt().is_some()
    }

    /// Lets idempotent producers continue although damaged batches leave their state in doubt. Call
    /// it once no replica has a copy of them.
    pub fn accept_damage(&mut self) {
        self.state.tail.lock().producers.accept_doubt();
    }
}
