//! `milena-synced`: an empty file in a replicated log all of whose acknowledged records are synced.
//!
//! `flush.messages=1` alone does not show that: the machine may have lost power before the setting
//! arrived. The file is created without a sync, because its absence only makes a log doubted.

use crate::disk::OpenMode;
use crate::error::StorageError;
use crate::log::writer::Log;
use crate::state_files::SYNCED;

impl Log {
    /// Whether a power cut can have taken no record that this replica has acknowledged.
    pub fn has_synced_mark(&self) -> bool {
        SYNCED.path(self.path()).exists()
    }

    /// Syncs and marks the log, or removes the mark. The caller sets it once it acknowledges only
    /// synced records. Blocks if that is a change.
    ///
    /// # Errors
    /// When the disk fails or is full.
    pub fn set_synced_mark(&self, is_set: bool) -> Result<(), StorageError> {
        if self.has_synced_mark() == is_set {
            return Ok(());
        }
        self.state.ensure_available()?;
        let (environment, path) = (&self.state.environment, SYNCED.path(self.path()));
        if !is_set {
            environment.check_io("unmark a synced log", environment.disk.remove_file(&path))?;
            return environment.sync_directory(self.path());
        }
        self.flush()?;
        let created = environment.disk.open(&path, OpenMode::Replace).map(drop);
        self.state.durability.mark_names_dirty();
        environment.check_io("mark a synced log", created)
    }
}
