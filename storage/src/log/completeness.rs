//! A log that may lack records is marked as incomplete when it is opened, and stays so across
//! restarts until its owner clears the mark. `log/evidence.rs` describes the files.

use std::io;
use std::path::{Path, PathBuf};

use milena_protocol::ids::Offset;
use milena_protocol::partition::TopicPartition;

use crate::disk::OpenMode;
use crate::error::StorageError;
use crate::health;
use crate::log::evidence::IncompleteLog;
use crate::log::reader::ReadLimit;
use crate::log::writer::Log;
use crate::state_files::{LOST_RECORDS, LOST_UNSYNCED};

impl Log {
    /// Returns why the log may have lost records, or `None` if its files show no loss.
    pub fn incomplete(&self) -> Option<IncompleteLog> {
        self.incomplete
    }

    /// Durably marks the log as possibly missing records.
    ///
    /// # Errors
    /// Fails if the mark cannot be written. It still applies to this process.
    pub fn mark_incomplete(&mut self) -> Result<(), StorageError> {
        self.incomplete.get_or_insert_default();
        self.persist_incomplete_mark()
    }

    /// As [`Self::mark_incomplete`], for a log that may have been longer by an unknown number of
    /// records.
    ///
    /// # Errors
    /// Fails if the mark cannot be written. It still applies to this process.
    pub fn mark_tail_lost(&mut self) -> Result<(), StorageError> {
        self.incomplete.get_or_insert_default().is_tail_lost = true;
        self.persist_incomplete_mark()
    }

    /// Notes that another replica has whatever a lost tail of unknown length had.
    pub fn forget_lost_tail(&mut self) {
        self.incomplete.iter_mut().for_each(|incomplete| incomplete.is_tail_lost = false);
    }

    /// As [`Self::mark_incomplete`], before the caller truncates records that the log should have.
    ///
    /// # Errors
    /// Fails if the mark cannot be written. It still applies to this process.
    pub fn expect_current_end(&mut self) -> Result<(), StorageError> {
        self.expect_end(self.log_end_offset())
    }

    /// Marks the log as incomplete if it is known to have had more committed records before the
    /// machine restarted. That is normal after a power cut, so call it only if no other replica has
    /// them.
    ///
    /// # Errors
    /// Fails if the mark cannot be written. It still applies to this process.
    pub fn expect_end_before_reboot(&mut self) -> Result<(), StorageError> {
        let lost = self.before_reboot.take().filter(|it| it.start > self.log_end_offset());
        let Some(lost) = lost else { return Ok(()) };
        let mut noted = Ok(());
        if self.incomplete.is_none_or(|it| it.expected_end.is_none()) {
            let environment = &self.state.environment;
            let (disk, text) =
                (&*environment.disk, format!("{} {}", self.log_end_offset(), lost.end));
            let write = || LOST_UNSYNCED.replace(disk, self.path(), &text);
            noted = environment.with_reserve(|| environment.check_io("note a loss", write()));
        }
        self.expect_end(lost.end).and(noted)
    }

    /// Whether the log lacks only records that were never synced, as after a power cut, so that no
    /// abort marker is among them. Reads the disk.
    pub fn has_lost_only_unsynced(&self) -> bool {
        let Some(IncompleteLog { expected_end: Some(end), is_tail_lost: false, .. }) =
            self.incomplete
        else {
            return false;
        };
        let (disk, lost) =
            (&*self.state.environment.disk, format!("{} {end}", self.log_end_offset()));
        let read = LOST_UNSYNCED.read(disk, self.path(), |text| Some(text == lost));
        matches!(read, Ok(Some(true)))
    }

    fn expect_end(&mut self, end: Offset) -> Result<(), StorageError> {
        let incomplete = self.incomplete.get_or_insert_default();
        incomplete.expected_end = incomplete.expected_end.max(Some(end));
        self.persist_incomplete_mark()
    }

    /// Writes the mark, if the log has one, into the directory where the log is now.
    pub(crate) fn persist_incomplete_mark(&self) -> Result<(), StorageError> {
        let Some(incomplete) = self.incomplete else { return Ok(()) };
        let environment = &self.state.environment;
        let write = || incomplete.write(&*environment.disk, &self.state.directory);
        environment.with_reserve(|| environment.check_io("mark a log as incomplete", write()))
    }

    /// Syncs the log and clears the mark: it has caught up, or no replica has more. Blocks.
    ///
    /// # Errors
    /// Fails if the sync fails or the mark cannot be removed. The next process then finds it again.
    pub fn mark_complete(&mut self) -> Result<(), StorageError> {
        self.accept_start();
        let Some(incomplete) = self.incomplete.take() else { return Ok(()) };
        // Only the mark shows that offsets are missing until what fills them is on the disk.
        self.flush()?;
        let environment = &self.state.environment;
        if incomplete.expected_end.is_some() {
            // A file that stays names offsets that are not lost any more.
            let _ = environment.disk.remove_if_present(&LOST_UNSYNCED.path(self.path()));
        }
        let removed = IncompleteLog::remove(&*environment.disk, &self.state.directory);
        environment.check_io("mark a log as complete", removed)
    }

    /// Whether the gap that was found when the log was opened is still there. May read the disk.
    pub fn has_gap(&self) -> bool {
        let Some(gap) = self.incomplete.and_then(|incomplete| incomplete.gap) else { return false };
        let end = self.log_end_offset();
        if !(self.local_start_offset()..end).contains(&gap) {
            return self.missing_start().is_some();
        }
        let read = self.reader().read(gap, ReadLimit::new(end, 0));
        !read.is_ok_and(|read| !read.records.is_empty() && read.first_offset <= gap)
    }

    /// Returns the former log start offset, if the first segments were missing when the log was
    /// opened.
    pub fn missing_start(&self) -> Option<Offset> {
        self.incomplete?.gap.filter(|gap| *gap < self.opened_start)
    }

    /// Accepts the current log start offset.
    pub fn accept_start(&mut self) {
        if self.missing_start().is_some() {
            self.incomplete = self.incomplete.map(|known| IncompleteLog { gap: None, ..known });
            self.state.checkpoint_log_start();
        }
    }

    /// Adds a line to the log's file `lost-records`, durably. [`LogDirectory::loss_reports`] lists
    /// it until the file is deleted.
    ///
    /// # Errors
    /// When the disk fails or is full.
    ///
    /// [`LogDirectory::loss_reports`]: crate::LogDirectory::loss_reports
    pub fn report_loss(&self, description: &str) -> Result<(), StorageError> {
        let environment = &self.state.environment;
        let (disk, path) = (&*environment.disk, self.loss_report_path());
        let write = || -> io::Result<()> {
            let mode = if path.exists() { OpenMode::Write } else { OpenMode::CreateNew };
            let file = disk.open(&path, mode)?;
            disk.write_at(&file, format!("{description}\n").as_bytes(), file.metadata()?.len())?;
            disk.sync_data(&file).map_err(health::as_data_loss)?;
            disk.sync_directory(&self.state.directory)
        };
        environment.with_reserve(|| environment.check_io("report lost records", write()))?;
        self.register_loss_report();
        Ok(())
    }

    /// Returns the directory that holds the log's files.
    pub fn path(&self) -> &Path {
        &self.state.directory
    }

    /// Returns the path of the file that [`Log::report_loss`] writes.
    pub fn loss_report_path(&self) -> PathBuf {
        LOST_RECORDS.path(self.path())
    }

    pub(crate) fn register_loss_report(&self) {
        let key = TopicPartition::new(self.topic(), self.partition());
        self.state.environment.loss_reports.lock().insert(key);
    }
}
