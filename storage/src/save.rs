//! Bounding what the next start has to read.
//!
//! Saving writes what is derived from the log (index entries, producer snapshot, epochs) up to an
//! offset and then notes that offset as the tail mark, so that recovery reads only behind it.
//! Nothing is synced for it: it helps after the process was killed, not after a power cut. It runs
//! on a thread of the directory, beside the writer.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use milena_protocol::ids::Offset;

use crate::checkpoint::{self, DurabilityLevel};
use crate::derived::transaction_check;
use crate::error::StorageError;
use crate::health;
use crate::ledger::TailMark;
use crate::producers::{ProducerStateManager, window};
use crate::segment::{Segment, SegmentFileKind};
use crate::state::{LogState, SavedSnapshots, SegmentList};

struct LogSnapshot {
    mark: TailMark,
    /// As of the mark: every segment before the mark's must be finished with it.
    segments: Arc<SegmentList>,
    unsaved_bytes: u64,
    producers: Option<ProducerStateManager>,
    rolled: Vec<(Offset, Vec<u8>)>,
    epochs_changed: bool,
}

impl LogState {
    /// Saves everything up to the log's end of this moment; the caller writes the ledger's page
    /// afterwards, once for all logs it saved.
    pub(crate) fn save(&self) -> Result<(), StorageError> {
        let mut saving = self.saving.lock();
        self.ensure_available()?;
        let mut captured = self.capture();
        let saved = self.save_captured(&captured, &mut saving);
        if saved.is_err() {
            // They are kept for the next time, in front of newer ones.
            self.tail.lock().snapshots.splice(..0, captured.rolled.drain(..));
        }
        saved
    }

    fn save_captured(
        &self,
        captured: &LogSnapshot,
        saving: &mut SavedSnapshots,
    ) -> Result<(), StorageError> {
        let environment = &self.environment;
        let (disk, mark) = (&*environment.disk, captured.mark);
        let producers = captured.producers.as_ref();
        let has_transactions = producers.is_some_and(|it| it.has_transactional_producers());
        for segment in captured.segments.iter() {
            if segment.finished.load(Ordering::Acquire) {
                continue;
            }
            let is_sealed = segment.sealed.load(Ordering::Acquire);
            if is_sealed && let Ok(file) = segment.file(environment) {
                segment.ensure_not_truncated(environment, &file)?;
            }
            let saved = segment
                .persist_indexes(environment)
                .and_then(|()| match (has_transactions, is_sealed) {
                    (false, _) => Ok(()),
                    (true, true) => transaction_check::write_sealed(disk, segment),
                    (true, false) => {
                        transaction_check::write(disk, segment, mark.position, mark.offset)
                    }
                })
                .and_then(|()| if is_sealed { self.finalize_segment(segment) } else { Ok(()) });
            match saved {
                // Removed by retention since the list was read.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                saved => environment.check_io("write an index", saved)?,
            }
        }
        let written = self.write_captured(captured, saving);
        environment.check_io("save a log", written)?;
        self.update_checkpoints(|marks| marks.tail = Some(mark));
        self.saved(captured.unsaved_bytes);
        Ok(())
    }

    fn capture(&self) -> LogSnapshot {
        let mut tail = self.tail.lock();
        let active = self.active();
        let has_producers = tail.producers.len() > 0;
        tail.producers_changed = false;
        LogSnapshot {
            segments: self.segments.load_full(),
            mark: TailMark {
                topic_id: self.topic_id,
                offset: self.log_end(),
                segment: active.base_offset,
                position: active.size(),
                has_producers,
                largest_timestamp: tail.largest.timestamp,
                largest_offset: tail.largest.offset,
                epochs_checksum: Some(self.epochs.read().checksum_below(self.log_end())),
            },
            unsaved_bytes: self.unsaved_bytes(),
            producers: has_producers.then(|| tail.producers.clone()),
            rolled: std::mem::take(&mut tail.snapshots),
            epochs_changed: tail.epochs_changed,
        }
    }

    /// Brings a sealed segment's file to its final form: exactly its batches.
    fn finalize_segment(&self, segment: &Arc<Segment>) -> io::Result<()> {
        let environment = &self.environment;
        let file = segment.file(environment)?;
        environment.disk.set_len(&file, segment.size())?;
        environment.disk.sync_data(&file).map_err(health::as_data_loss)?;
        // From here on recovery trusts the indexes, so they must be as durable as the log.
        segment.sync_indexes(environment)?;
        segment.release_index_memory();
        segment.distrust();
        segment.finished.store(true, Ordering::Release);
        environment.maintenance.mark_mapped(self.number);
        Ok(())
    }

    fn write_captured(
        &self,
        captured: &LogSnapshot,
        saving: &mut SavedSnapshots,
    ) -> io::Result<()> {
        let disk = &*self.environment.disk;
        if captured.epochs_changed {
            self.write_epochs(DurabilityLevel::ProcessCrash)?;
        }
        for (offset, bytes) in &captured.rolled {
            let path = SegmentFileKind::Snapshot.path(&self.directory, *offset);
            checkpoint::replace_atomically(disk, &path, bytes, DurabilityLevel::PowerLoss)?;
        }
        let offset = captured.mark.offset;
        if let Some(producers) = &captured.producers
            && saving.windows.last() != Some(&offset)
        {
            let path = SegmentFileKind::Producers.path(&self.directory, offset);
            checkpoint::replace_atomically(
                disk,
                &path,
                &window::encode(producers),
                DurabilityLevel::ProcessCrash,
            )?;
            saving.windows.push(offset);
        }
        if let Some(producers) = &captured.producers
            && saving.loose_snapshot != Some(offset)
        {
            let path = SegmentFileKind::Snapshot.path(&self.directory, offset);
            checkpoint::replace_atomically(
                disk,
                &path,
                &producers.encode(),
                DurabilityLevel::ProcessCrash,
            )?;
            self.remove_loose_snapshot(saving)?;
            let is_loose = offset != captured.mark.segment;
            saving.loose_snapshot = is_loose.then_some(offset);
        }
        Ok(())
    }

    fn remove_loose_snapshot(&self, saving: &mut SavedSnapshots) -> io::Result<()> {
        let Some(old) = saving.loose_snapshot else { return Ok(()) };
        if !self.segments.load().iter().any(|segment| segment.base_offset == old) {
            self.remove_file(SegmentFileKind::Snapshot, old)?;
        }
        saving.loose_snapshot = None;
        Ok(())
    }

    fn remove_file(&self, kind: SegmentFileKind, offset: Offset) -> io::Result<()> {
        match self.environment.disk.remove_file(&kind.path(&self.directory, offset)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    /// Removes what only an older tail mark needs. To be called when the newest is in its file.
    pub(crate) fn forget_older_saves(&self) -> Result<(), StorageError> {
        let mut saving = self.saving.lock();
        self.ensure_available()?;
        while let [oldest, _, ..] = saving.windows[..] {
            let removed = self.remove_file(SegmentFileKind::Producers, oldest);
            self.environment.check_io("remove a file of producers", removed)?;
            saving.windows.remove(0);
        }
        Ok(())
    }

    /// Releases the map, the descriptor and the memory of a log to which nothing was appended for
    /// `idle_seconds`, and trims its file to its batches. Answers whether the log is idle.
    pub(crate) fn release_if_idle(&self, idle_seconds: u32) -> Result<bool, StorageError> {
        let environment = &self.environment;
        let is_idle = || {
            environment.seconds().saturating_sub(self.appended_at()) >= idle_seconds
                && self.recovery_point() >= self.log_end()
        };
        if !is_idle() {
            return Ok(false);
        }
        self.save()?;
        let mut tail = self.tail.lock();
        self.ensure_available()?;
        if !is_idle() {
            return Ok(false);
        }
        let active = self.active();
        self.drop_prepared(&mut tail);
        tail.writer = None;
        if !tail.is_trimmed && !self.config.load().preallocate {
            let file = environment.check_io("trim a segment", active.file(environment))?;
            active.ensure_not_truncated(environment, &file)?;
            environment
                .check_io("trim a segment", environment.disk.set_len(&file, active.size()))?;
            tail.is_trimmed = true;
        }
        active.unmap_idle(u32::MAX, 0);
        active.release_index_memory();
        environment.descriptors.close(active.file_id);
        environment.maintenance.mark_idle(self.number);
        drop(tail);
        self.record_checkpoints();
        Ok(true)
    }
}
