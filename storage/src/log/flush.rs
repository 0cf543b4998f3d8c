//! Making a log durable, outside of the partition's lock. `group_commit` decides when.
//!
//! A sync covers everything that was appended before it started. A failed sync is final: the kernel
//! has marked the pages clean, so a later success would prove nothing.
//!
//! A [`FlushHandle`] first tries the sync journal, which serves many logs with one sync. It may do
//! so while another thread syncs the segments. The periodic sync journals the logs without
//! `flush.messages=1` in the same way, if many are slow (`directory/slow_logs`).
//!
//! Every sync raises the log's durable mark. Without the journal, a sync that a caller relies on
//! also syncs the mark, so that damage to the newest records cannot pass for a torn write.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use milena_protocol::ids::Offset;

use crate::disk::checkpoint::{self, DurabilityLevel};
use crate::error::StorageError;
use crate::fast_writes::sync_journal::{JournalUse, SyncJournal};
use crate::log::current_location::LogPlace;
use crate::log::derived::epochs_check;
use crate::log::journaling::{StagedEntry, write_to_journal};
use crate::log::state::LogState;
use crate::log::sync::LogSync;

/// A handle that makes a log's records durable. Cheap to clone. Its methods block.
#[derive(Clone, Debug)]
pub struct FlushHandle {
    place: Arc<LogPlace>,
}

/// Identifies the sync journal of a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct JournalId(usize);

impl FlushHandle {
    pub(crate) fn new(place: Arc<LogPlace>) -> Self {
        Self { place }
    }

    /// Blocks until every record below `upto` (at most the log end) is durable. Fails if this or an
    /// earlier sync failed, which takes the directory offline.
    pub fn flush(&self, upto: Offset) -> Result<(), StorageError> {
        self.place.with(|state| {
            let _wait = state.is_awaited().then(|| state.environment.awaited_syncs.begin());
            let upto = upto.min(state.log_end());
            if state.durable_end() < upto {
                let entry = StagedEntry::of(state, JournalUse::Awaited);
                write_to_journal(&state.environment.sync_journal, JournalUse::Awaited, entry);
            }
            if state.durable_end() < upto { state.flush(upto) } else { Ok(()) }
        })
    }

    /// Blocks until the followed epoch of a log whose records are durable survives a power loss.
    pub fn flush_marks(&self) -> Result<(), StorageError> {
        self.place.with(|state| {
            let _wait = state.environment.awaited_syncs.begin();
            state.refresh_durable_mark();
            state.environment.sync_marks()
        })
    }

    /// Returns the journal that is likely to take the log's unsynced bytes now.
    pub(crate) fn journal(&self) -> Option<JournalId> {
        let state = self.place.load();
        let journal =
            Some(&state.environment.sync_journal).filter(|it| it.has_space(JournalUse::Awaited))?;
        let active = state.active();
        let from = state.durability.durable_bytes_of(&active)?;
        let is_small = SyncJournal::is_small(active.size().saturating_sub(from));
        (is_small && !state.evidence.is_linked)
            .then(|| JournalId(std::ptr::from_ref(journal).addr()))
    }

    /// Makes all records of several logs durable with one sync of their journal. Blocks. Returns
    /// for each log whether that succeeded; the others need [`Self::flush`].
    pub fn flush_together<'a>(handles: impl IntoIterator<Item = &'a Self>) -> Vec<bool> {
        let states = handles.into_iter().map(|handle| Arc::clone(&handle.place.load()));
        let logs: Vec<_> = states.map(|state| (state.log_end(), state)).collect();
        // A log may have moved to another directory.
        for logs in logs.chunk_by(|(_, a), (_, b)| Arc::ptr_eq(&a.environment, &b.environment)) {
            let Some((_, first)) = logs.first() else { continue };
            let _wait = first.environment.awaited_syncs.begin();
            let unsynced = logs.iter().filter(|(end, state)| state.durable_end() < *end);
            let entries =
                unsynced.filter_map(|(_, state)| StagedEntry::of(state, JournalUse::Awaited));
            write_to_journal(&first.environment.sync_journal, JournalUse::Awaited, entries);
        }
        logs.iter().map(|(end, state)| state.durable_end() >= *end).collect()
    }

    /// Returns the offset below which everything is durable.
    pub fn flushed_offset(&self) -> Offset {
        self.place.load().durable_end()
    }
}

impl LogState {
    /// Whether the next sync must also cover the leader epochs or the directory's entries.
    pub(crate) fn has_unsynced_names(&self) -> bool {
        // A truncation holds the lock for long, and must not delay the other logs.
        self.durability.are_names_dirty()
            || self.tail.try_lock().is_some_and(|it| it.epochs_changed)
    }

    /// Syncs the segments up to an offset.
    pub(crate) fn flush(&self, upto: Offset) -> Result<(), StorageError> {
        let upto = upto.min(self.log_end());
        if self.recovery_point() >= upto {
            return Ok(());
        }
        let sync = LogSync::begin(self);
        // The previous holder may have synced the records, or truncated them.
        if self.recovery_point() >= upto.min(self.log_end()) {
            return Ok(());
        }
        sync.run()
    }

    /// Writes the current leader epochs to their file.
    pub(crate) fn write_epochs(&self, survives: DurabilityLevel) -> io::Result<()> {
        let disk = &*self.environment.disk;
        self.epochs.store_with(|epochs| {
            epochs_check::write(disk, &self.directory, epochs, survives)?;
            let path = self.directory.join("leader-epoch-checkpoint");
            checkpoint::replace_atomically(disk, &path, epochs.render().as_bytes(), survives)
        })
    }

    /// Records in the checkpoints how far the log is synced and committed.
    pub(crate) fn record_checkpoints(&self) {
        self.refresh_durable_mark();
        let watermark = self.high_watermark();
        // Recovery trusts segments below the recovery point, so they must be finalized.
        let segments = self.segments.load();
        let sealed = segments.iter().take(segments.len().saturating_sub(1));
        let unfinished =
            sealed.into_iter().find(|segment| !segment.finished.load(Ordering::Acquire));
        let point = self.recovery_point();
        let point = unfinished.map_or(point, |segment| point.min(segment.base_offset));
        self.update_checkpoints(|marks| {
            marks.recovery_point = Some(point);
            marks.high_watermark = Some(watermark);
        });
        self.environment.checkpoints.mark_progress();
    }
}
