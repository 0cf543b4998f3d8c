//! Finds the cause of a fault on a segment's mapping, with system calls that return errors.
//!
//! | the file | consequence |
//! |---|---|
//! | is shorter than the segment | the log goes offline |
//! | cannot be read | the directory goes offline |
//! | is fine, as on a full copy-on-write file system | it is mapped and verified again |

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use milena_protocol::partition::TopicPartition;

use super::{Segment, SegmentFileKind};
use crate::disk::OpenMode;
use crate::disk::map::{self, MapWriter, SegmentMap};
use crate::environment::DirectoryEnvironment;
use crate::error::StorageError;
use crate::health;

impl Segment {
    /// Fails if something read from `map` so far may not have been the file's content.
    #[inline]
    pub(crate) fn ensure_intact(
        &self,
        environment: &DirectoryEnvironment,
        map: &SegmentMap,
    ) -> Result<(), StorageError> {
        if map.is_intact() {
            return Ok(());
        }
        self.check_readable(environment, map.fault_position().unwrap_or(0))?;
        Err(map::interrupted_read())
    }

    /// Stops handing out a map that has faulted or does not match the segment's size. A faulted
    /// map stays in place, and keeps failing reads, unless the file turns out to be fine.
    #[cold]
    pub(super) fn discard_map(
        &self,
        environment: &DirectoryEnvironment,
        map: &Arc<SegmentMap>,
    ) -> Result<(), StorageError> {
        if let Some(position) = map.fault_position() {
            self.check_readable(environment, position)?;
            self.distrust();
        }
        self.map.compare_and_swap(map, None);
        Ok(())
    }

    /// Takes the log or the directory offline unless the file is complete and can be read at
    /// `position`.
    #[cold]
    pub(crate) fn check_readable(
        &self,
        environment: &DirectoryEnvironment,
        position: usize,
    ) -> Result<(), StorageError> {
        environment.health.ensure_log_online(self.log.0)?;
        let file = match environment.disk.open(&self.path(SegmentFileKind::Log), OpenMode::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(StorageError::Deleted);
            }
            opened => self.check_io(environment, opened)?,
        };
        self.ensure_not_truncated(environment, &file)?;
        self.check_io(environment, file.read_at(&mut [0], position as u64)).map(drop)
    }

    /// Takes the log offline if its file has lost published bytes. Call it before making the file
    /// longer, which would turn the missing bytes into zeros.
    pub(crate) fn ensure_not_truncated(
        &self,
        environment: &DirectoryEnvironment,
        file: &File,
    ) -> Result<(), StorageError> {
        let size = self.size();
        let len = self.check_io(environment, file.metadata())?.len();
        if self.is_replaced() {
            // The file may belong to the new segment.
            return Err(StorageError::Deleted);
        }
        if len >= size {
            return Ok(());
        }
        let cause = format!("the file was truncated from {size} to {len} bytes by another program");
        let path = self.path(SegmentFileKind::Log);
        Err(environment.health.take_log_offline(self.log.0, path, "access a segment", cause))
    }

    fn check_io<T>(
        &self,
        environment: &DirectoryEnvironment,
        result: io::Result<T>,
    ) -> Result<T, StorageError> {
        const OPERATION: &str = "access a segment";
        result.map_err(|error| {
            health::transient_error(OPERATION, &error).unwrap_or_else(|| {
                let cause = format!("{}: {error}", self.path(SegmentFileKind::Log).display());
                environment.health.take_offline(OPERATION, &io::Error::other(cause))
            })
        })
    }

    /// Notes a write that did not complete. Part of the batch may be in the file, and the rest of
    /// the segment is written with system calls, which report a full disk as an error.
    pub(crate) fn note_failed_write(&self) {
        self.has_partial_batch.store(true, Ordering::Relaxed);
        self.has_failed_write.store(true, Ordering::Relaxed);
    }

    /// Removes the bytes that a failed write left after the published ones, because recovery
    /// expects zeros there. The segment must have no writer.
    pub(crate) fn remove_partial_batch(
        &self,
        environment: &DirectoryEnvironment,
        log: &TopicPartition,
    ) -> Result<(), StorageError> {
        if !self.has_partial_batch.load(Ordering::Relaxed) {
            return Ok(());
        }
        // The write buffer may have some of them, and would put them back.
        environment.write_buffer.forget(log)?;
        let file = environment.check_io("open a segment", self.file(environment))?;
        self.ensure_not_truncated(environment, &file)?;
        environment.check_io("trim a segment", environment.disk.set_len(&file, self.size()))?;
        self.has_partial_batch.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Maps `capacity` bytes for appending, and makes that the readers' map too.
    pub(crate) fn open_writer(
        &self,
        environment: &DirectoryEnvironment,
        log: &TopicPartition,
        capacity: usize,
    ) -> Result<MapWriter, StorageError> {
        environment.write_buffer.release_segment(self.file_id)?;
        if let Some(map) = self.map.load_full().filter(|map| map.fault_position().is_some()) {
            self.discard_map(environment, &map)?;
        }
        self.remove_partial_batch(environment, log)?;
        let file = environment.check_io("open a segment", self.file(environment))?;
        self.ensure_not_truncated(environment, &file)?;
        let size = usize::try_from(self.size()).unwrap_or(usize::MAX);
        let opened = environment.open_writer(&file, capacity, size);
        let mut writer = environment.check_io("map a segment", opened)?;
        writer.avoids_mapped_writes = self.has_failed_write.load(Ordering::Relaxed);
        self.attach_map(writer.map());
        Ok(writer)
    }
}
