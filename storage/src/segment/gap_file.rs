//! Keeps a segment's [gap witnesses](super::gap_witness) in step with its batches.
//!
//! A follower writes the witnesses before the batch that follows a gap, so a kill leaves no batch
//! without one. They are synced with the segment, and cut off before the segment is.

use std::fs::File;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use milena_protocol::ids::Offset;

use super::gap_state::GapFileState;
use super::gap_witness::{GapWitness, GapWitnesses, WITNESS_BYTES};
use super::{Segment, SegmentFileKind, open_or_create};
use crate::disk::OpenMode;
use crate::disk::checkpoint::{self, DurabilityLevel};
use crate::environment::DirectoryEnvironment;
use crate::error::StorageError;
use crate::health;

impl GapFileState {
    fn close(&mut self, environment: &DirectoryEnvironment) {
        if let Some(id) = self.descriptor.take() {
            environment.descriptors.close(id);
        }
    }
}

impl Segment {
    /// Returns the witnesses of the batches that are published now. May block.
    pub(crate) fn gap_witnesses(
        &self,
        environment: &DirectoryEnvironment,
    ) -> Result<GapWitnesses, StorageError> {
        let mut state = self.gaps.state.lock();
        if let Some(loaded) = &state.loaded {
            return Ok(loaded.clone());
        }
        let read = environment.check_io("read gap witnesses", self.read_gap_witnesses())?;
        if self.is_replaced() {
            // The file may belong to the new segment.
            return Err(StorageError::Deleted);
        }
        Ok(state.loaded.insert(read).clone())
    }

    fn read_gap_witnesses(&self) -> io::Result<GapWitnesses> {
        GapWitnesses::read(&self.path(SegmentFileKind::Gaps), self.base_offset)
    }

    /// Witnesses the batch with `header`, which is about to be appended to a log that ends at
    /// `log_end`, and the one before it, if there is a gap between them.
    #[inline]
    pub(crate) fn witness_gap(
        &self,
        environment: &DirectoryEnvironment,
        header: &[u8],
        log_end: Offset,
    ) -> Result<(), StorageError> {
        if header.starts_with(&log_end.0.to_be_bytes())
            && !self.gaps.may_end_in_gap.load(Ordering::Relaxed)
        {
            return Ok(());
        }
        self.witness_possible_gap(environment, header, log_end)
    }

    #[cold]
    fn witness_possible_gap(
        &self,
        environment: &DirectoryEnvironment,
        header: &[u8],
        log_end: Offset,
    ) -> Result<(), StorageError> {
        let Some(added) = GapWitness::of_header(self.size(), header) else { return Ok(()) };
        let previous = self.last_batch(environment);
        if previous.map_or(self.base_offset, |it| it.next_offset()) != added.base_offset {
            // One that ends elsewhere has a witness already, or has moved.
            let previous = previous.filter(|it| it.next_offset() == log_end);
            environment.with_reserve(|| {
                let written = self.append_gap_witnesses(environment, previous, added);
                environment.check_io("write a gap witness", written)
            })?;
        }
        self.gaps.may_end_in_gap.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// `None` also if it cannot be read: damage does not stop appends.
    fn last_batch(&self, environment: &DirectoryEnvironment) -> Option<GapWitness> {
        let map = self.map(environment).ok()??;
        let mut last = None;
        let searched = self.first_batch(environment, &map, Offset(i64::MAX), |at, batch| {
            last = Some(GapWitness::of(at.position as u64, batch));
            false
        });
        last.filter(|_| searched.is_ok() && map.is_intact())
    }

    fn append_gap_witnesses(
        &self,
        environment: &DirectoryEnvironment,
        previous: Option<GapWitness>,
        added: GapWitness,
    ) -> io::Result<()> {
        let mut state = self.gaps.state.lock();
        // A witness at the same position is that of a batch whose append has failed.
        let last = match state.last.filter(|(last, _)| last.position < added.position) {
            None => self.read_gap_witnesses()?.last_below(added.position),
            last => last,
        };
        let previous = previous.filter(|it| last.is_none_or(|(at, _)| at.position < it.position));
        let mut bytes = Vec::with_capacity(2 * WITNESS_BYTES);
        previous.iter().chain([&added]).for_each(|it| it.encode(self.base_offset, &mut bytes));
        let id = *state.descriptor.get_or_insert_with(|| environment.descriptors.next_id());
        let file = match environment.descriptors.get(id) {
            Some(file) => file,
            None => {
                let opened = open_or_create(environment, &self.path(SegmentFileKind::Gaps));
                let Some(file) = if_usable(opened)?.map(Arc::new) else { return Ok(()) };
                environment.descriptors.insert(id, Arc::clone(&file));
                file
            }
        };
        let start = last.map_or(0, |(_, end)| end);
        environment.disk.write_at(&file, &bytes, start)?;
        (state.last, state.loaded) = (Some((added, start + bytes.len() as u64)), None);
        self.gaps.is_unsynced.store(true, Ordering::Release);
        Ok(())
    }

    /// Makes the appended witnesses durable, and closes their file.
    pub(crate) fn sync_gap_witnesses(&self, environment: &DirectoryEnvironment) -> io::Result<()> {
        if !self.gaps.is_unsynced.swap(false, Ordering::AcqRel) {
            return Ok(());
        }
        self.gaps.state.lock().close(environment);
        let (disk, path) = (&*environment.disk, self.path(SegmentFileKind::Gaps));
        let sync = || {
            let Some(file) = if_usable(disk.open(&path, OpenMode::Write))? else { return Ok(()) };
            disk.sync_data(&file).map_err(health::as_data_loss)?;
            disk.sync_directory(&self.directory)
        };
        sync().inspect_err(|_| self.gaps.is_unsynced.store(true, Ordering::Release))
    }

    /// Durably removes the witnesses past the end of a segment that becomes the active one.
    pub(crate) fn cut_gap_witnesses(&self, environment: &DirectoryEnvironment) -> io::Result<()> {
        let witnesses = self.read_gap_witnesses()?;
        let len = witnesses.bytes().len() as u64;
        let kept = witnesses.last_below(self.size()).map_or(0, |(_, end)| end);
        self.gaps.may_end_in_gap.store(len > 0, Ordering::Relaxed);
        self.gaps.unload();
        if kept == len {
            return Ok(());
        }
        let (disk, path) = (&*environment.disk, self.path(SegmentFileKind::Gaps));
        let Some(file) = if_usable(disk.open(&path, OpenMode::Write))? else { return Ok(()) };
        disk.set_len(&file, kept)?;
        disk.sync_data(&file).map_err(health::as_data_loss)
    }

    /// Adds the witnesses that a scan without damage has missed. The caller holds the log's
    /// `replacing` lock. On a full disk the next scan tries again.
    pub(crate) fn add_gap_witnesses(
        &self,
        environment: &DirectoryEnvironment,
        added: &[GapWitness],
    ) {
        if !added.is_empty() {
            self.rewrite_gap_witnesses(environment, |known| known.with(added));
        }
    }

    /// As [`add_gap_witnesses`](Self::add_gap_witnesses), but `correct` overrules the known one.
    pub(crate) fn correct_gap_witness(
        &self,
        environment: &DirectoryEnvironment,
        correct: GapWitness,
    ) {
        self.rewrite_gap_witnesses(environment, |known| {
            let others = known.iter().filter(|it| it.position != correct.position);
            GapWitnesses::from_sorted(self.base_offset, others).with(&[correct])
        });
    }

    fn rewrite_gap_witnesses(
        &self,
        environment: &DirectoryEnvironment,
        change: impl FnOnce(GapWitnesses) -> GapWitnesses,
    ) {
        let path = self.path(SegmentFileKind::Gaps);
        if path.is_dir() {
            return;
        }
        let mut state = self.gaps.state.lock();
        state.close(environment);
        *state = GapFileState::default();
        let written = self.read_gap_witnesses().and_then(|known| {
            let (all, survives) = (change(known), DurabilityLevel::PowerLoss);
            checkpoint::replace_atomically(&*environment.disk, &path, all.bytes(), survives)
        });
        let _ = environment.check_io("write gap witnesses", written);
    }
}

/// The log does without a file that another program has removed, replaced or locked.
fn if_usable(opened: io::Result<File>) -> io::Result<Option<File>> {
    use io::ErrorKind::{IsADirectory, NotFound, PermissionDenied};
    match opened {
        Err(error) if matches!(error.kind(), NotFound | IsADirectory | PermissionDenied) => {
            Ok(None)
        }
        opened => opened.map(Some),
    }
}
