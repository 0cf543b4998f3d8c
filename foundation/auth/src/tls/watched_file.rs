//! Notices that a file has changed, at the cost of one `stat`.

use std::fmt;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use super::error::ReloadError;
use crate::text;

/// Inode, size, and the time of the last change in seconds and nanoseconds.
type FileStamp = (u64, u64, i64, i64);

/// A file, and what came of reading it last.
#[derive(Debug)]
pub(super) struct WatchedFile {
    path: PathBuf,
    stamp: Option<FileStamp>,
    /// Why the current content is not in use.
    pub error: Option<ReloadError>,
}

impl WatchedFile {
    pub fn new(path: &Path) -> Self {
        Self { path: path.to_owned(), stamp: None, error: None }
    }

    /// Makes the next [`Self::load_if_changed`] read the file.
    pub fn forget(&mut self) {
        self.stamp = None;
    }

    /// Passes the content to `load`, unless the file is unchanged. A failure is kept in `error`.
    pub fn load_if_changed<T, E: fmt::Display>(
        &mut self,
        load: impl FnOnce(Vec<u8>) -> Result<T, E>,
    ) -> Option<T> {
        let loaded = match self.read_if_changed() {
            Ok(bytes) => load(bytes?).map_err(|error| ReloadError::new(&self.path, &error)),
            Err(error) => {
                self.forget();
                Err(ReloadError::new(&self.path, &error))
            }
        };
        self.error = loaded.as_ref().err().cloned();
        loaded.ok()
    }

    fn read_if_changed(&mut self) -> io::Result<Option<Vec<u8>>> {
        let status = std::fs::metadata(&self.path)?;
        let stamp = (status.ino(), status.len(), status.ctime(), status.ctime_nsec());
        if self.stamp.replace(stamp) == Some(stamp) {
            return Ok(None);
        }
        text::read_bytes(&self.path).map(Some)
    }
}
