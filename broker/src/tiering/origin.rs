//! Finds out whether a node runs on a copy of the data directory that has used the bucket.
//!
//! Nothing in the bucket tells such a copy from a restart, and its uploads and deletions would
//! count for the original too. The file `bucket-writer` therefore describes the directory that it
//! was written in, as JSON. A snapshot that is mounted at the same path elsewhere is not detected.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::UNIX_EPOCH;
use std::{fs, io};

use milena_tier::TierError;
use serde::{Deserialize, Serialize};

use crate::system::private_file;

const FILE_NAME: &str = "bucket-writer";

#[derive(Debug, Serialize, Deserialize)]
struct Identity {
    url: String,
    path: String,
    inode: u64,
    /// In milliseconds; `None` if the file system does not say.
    created_at: Option<u64>,
}

impl Identity {
    fn of(directory: &Path, url: &str) -> io::Result<Self> {
        let metadata = fs::metadata(directory)?;
        let created = metadata.created().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
        Ok(Self {
            url: url.to_owned(),
            path: directory.canonicalize()?.display().to_string(),
            inode: metadata.ino(),
            created_at: created.map(|since| since.as_millis() as u64),
        })
    }

    fn is_same_directory(&self, other: &Self) -> bool {
        // Some file systems number their inodes again at each mount.
        let created = self.created_at.zip(other.created_at);
        self.path == other.path && created.map_or(self.inode == other.inode, |(a, b)| a == b)
    }
}

/// Whether this node's data directory may write to the bucket.
#[derive(Debug)]
pub struct DirectoryOrigin {
    directory: PathBuf,
    url: String,
    is_copy: AtomicBool,
}

impl DirectoryOrigin {
    /// Compares the directory with its file, and writes that if it has none. Blocks.
    pub(super) fn inspect(directory: &Path, url: &str) -> Self {
        let (directory, url) = (directory.to_owned(), url.to_owned());
        let this = Self { directory, url, is_copy: AtomicBool::new(false) };
        let stored = fs::read(this.file()).ok();
        let stored = stored.and_then(|bytes| serde_json::from_slice::<Identity>(&bytes).ok());
        match (stored, Identity::of(&this.directory, &this.url)) {
            // With a bucket of its own a copy may write, but it remains a copy for the first one.
            (Some(stored), Ok(own)) if !stored.is_same_directory(&own) => {
                this.is_copy.store(stored.url == own.url, Ordering::Release);
            }
            (Some(stored), _) if stored.url == this.url => {}
            _ => this.accept(),
        }
        this
    }

    #[must_use]
    pub fn is_copy(&self) -> bool {
        self.is_copy.load(Ordering::Acquire)
    }

    /// Whether an operator has deleted the file. Blocks.
    #[must_use]
    pub fn is_confirmed(&self) -> bool {
        self.file().try_exists().is_ok_and(|exists| !exists)
    }

    /// Makes this directory the original. Blocks.
    pub fn accept(&self) {
        let written = Identity::of(&self.directory, &self.url)
            .and_then(|own| private_file::replace(&self.file(), &serde_json::to_string(&own)?));
        if let Err(error) = written {
            let file = self.file();
            tracing::warn!(file = %file.display(), %error, "a copy of this node may go unnoticed");
        }
        self.is_copy.store(false, Ordering::Release);
    }

    pub(super) fn check(&self) -> Result<(), TierError> {
        if !self.is_copy() {
            return Ok(());
        }
        Err(TierError::Configuration(format!(
            "the data directory is a copy, and its original may still use the bucket; give this \
             node a copy of the bucket or, if the original will never run again, delete {}",
            self.file().display()
        )))
    }

    fn file(&self) -> PathBuf {
        self.directory.join(FILE_NAME)
    }
}
