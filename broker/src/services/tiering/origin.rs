//! Finds out whether a node runs on a copy of the data directory that has used the bucket.
//!
//! The uploads and deletions of such a copy would count for the original too. The file
//! `bucket-writer` therefore describes the directory that it was written in, as JSON, which reveals
//! a copy of the files even while the original is stopped. It also has the ids of the directory's
//! token in the bucket, which reveal a snapshot that is mounted at the same path.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::UNIX_EPOCH;
use std::{fs, io};

use milena_cluster::tier::TokenHolder;
use milena_runtime::system::blocking_calls::check_may_block;
use milena_runtime::system::private_file;
use milena_storage::state_files;
use milena_tier::TierError;
use milena_tier::store::StoreUrl;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;
use tokio::time::Instant;

const FILE_NAME: &str = state_files::BUCKET_WRITER.name;

#[derive(Debug, Serialize, Deserialize)]
struct Identity {
    url: String,
    path: String,
    inode: u64,
    /// In milliseconds; `None` if the file system does not say.
    created_at: Option<u64>,
    #[serde(default)]
    token_ids: Vec<u64>,
    #[serde(default)]
    distrusts_bucket: bool,
}

impl Identity {
    fn of(directory: &Path, url: &str) -> io::Result<Self> {
        check_may_block("read a state file");
        let metadata = fs::metadata(directory)?;
        let created = metadata.created().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
        Ok(Self {
            url: url.to_owned(),
            path: directory.canonicalize()?.display().to_string(),
            inode: metadata.ino(),
            created_at: created.map(|since| since.as_millis() as u64),
            token_ids: Vec::new(),
            distrusts_bucket: false,
        })
    }

    fn read(file: &Path) -> io::Result<Self> {
        check_may_block("read a state file");
        Ok(serde_json::from_slice(&fs::read(file)?)?)
    }

    fn may_use_bucket(&self, url: &str) -> bool {
        match (StoreUrl::parse(&self.url), StoreUrl::parse(url)) {
            (Ok(own), Ok(other)) => own.may_equal(&other),
            _ => true,
        }
    }

    fn is_same_directory(&self, other: &Self) -> bool {
        // Some file systems number their inodes again at each mount.
        let created = self.created_at.zip(other.created_at);
        self.path == other.path && created.map_or(self.inode == other.inode, |(a, b)| a == b)
    }
}

/// Makes the directory of a stopped node count as a copy, even if it is mounted at the original's
/// path. Blocks.
///
/// # Errors
/// When its file `bucket-writer` cannot be replaced.
pub fn mark_as_copy(directory: &Path) -> io::Result<()> {
    let file = directory.join(FILE_NAME);
    // Without the file it has had no bucket, and with a damaged one it counts as a copy.
    let Ok(stored) = Identity::read(&file) else { return Ok(()) };
    let copy = Identity { path: String::new(), token_ids: Vec::new(), ..stored };
    private_file::replace(&file, &serde_json::to_string(&copy)?)
}

/// Whether this node's data directory may write to the bucket.
#[derive(Debug)]
pub(super) struct DirectoryOrigin {
    directory: PathBuf,
    url: String,
    is_copy: AtomicBool,
    /// Whether the file describes the original, which has another bucket.
    is_file_foreign: bool,
    /// Why the file could not be read at the start. The directory then counts as a copy.
    file_fault: Option<String>,
    distrusts_bucket: AtomicBool,
}

impl DirectoryOrigin {
    /// Compares the directory with its file, and writes that if it has none. Also returns the ids
    /// of its token. Blocks.
    pub(super) fn inspect(directory: &Path, url: &str) -> (Self, Vec<u64>) {
        let (directory, url) = (directory.to_owned(), url.to_owned());
        let (is_copy, distrusts_bucket) = (AtomicBool::new(false), AtomicBool::new(false));
        let mut this = Self {
            directory,
            url,
            is_copy,
            is_file_foreign: false,
            file_fault: None,
            distrusts_bucket,
        };
        match (Identity::read(&this.file()), Identity::of(&this.directory, &this.url)) {
            // With a bucket of its own a copy may write, but it remains a copy for the first one.
            (Ok(stored), Ok(own)) if !stored.is_same_directory(&own) => {
                this.is_file_foreign = !stored.may_use_bucket(&own.url);
                this.is_copy.store(!this.is_file_foreign, Ordering::Release);
            }
            (Err(error), _) if error.kind() != io::ErrorKind::NotFound => {
                this.is_copy.store(true, Ordering::Release);
                this.file_fault = Some(error.to_string());
            }
            (Ok(stored), _) if stored.may_use_bucket(&this.url) => {
                this.distrusts_bucket.store(stored.distrusts_bucket, Ordering::Release);
                return (this, stored.token_ids);
            }
            _ => this.accept(),
        }
        (this, Vec::new())
    }

    pub(super) fn is_copy(&self) -> bool {
        self.is_copy.load(Ordering::Acquire)
    }

    /// Whether it has taken the token from another directory, and has partitions that it has yet
    /// to compare with what that one has left in the bucket.
    pub(super) fn distrusts_bucket(&self) -> bool {
        self.distrusts_bucket.load(Ordering::Acquire)
    }

    /// The next [`Self::persist_ids`] makes this durable.
    pub(super) fn begin_distrust(&self) {
        self.distrusts_bucket.store(true, Ordering::Release);
    }

    /// Has no effect if the file cannot be written. Blocks.
    pub(super) fn end_distrust(&self) {
        self.distrusts_bucket.store(false, Ordering::Release);
        if Identity::read(&self.file()).is_ok_and(|it| !self.persist_ids(it.token_ids)) {
            self.begin_distrust();
        }
    }

    /// Whether an operator has deleted the file. Blocks.
    pub(super) fn is_confirmed(&self) -> bool {
        check_may_block("read a state file");
        self.file().try_exists().is_ok_and(|exists| !exists)
    }

    /// Makes this directory the original. Blocks.
    pub(super) fn accept(&self) {
        self.distrusts_bucket.store(false, Ordering::Release);
        self.write(Vec::new());
        self.is_copy.store(false, Ordering::Release);
    }

    /// Returns false if the next start will know other ids than these. Blocks.
    pub(super) fn persist_ids(&self, token_ids: Vec<u64>) -> bool {
        self.is_file_foreign || self.write(token_ids)
    }

    fn write(&self, token_ids: Vec<u64>) -> bool {
        let written = Identity::of(&self.directory, &self.url).and_then(|own| {
            let distrusts_bucket = self.distrusts_bucket();
            let text = serde_json::to_string(&Identity { token_ids, distrusts_bucket, ..own })?;
            private_file::replace(&self.file(), &text)
        });
        if let Err(error) = &written {
            let file = self.file();
            warn!(file = %file.display(), %error, "a copy of this node may go unnoticed");
        }
        written.is_ok()
    }

    pub(super) fn rival_error(&self) -> TierError {
        TierError::Configuration(format!(
            "a second writer with this node's id has used the bucket, such as a snapshot or its \
             original; stop one of them, and then set milena.tier.overwrite.bucket=true to keep \
             this node's records, or delete {} to continue with those in the bucket",
            self.file().display()
        ))
    }

    pub(super) fn check(&self) -> Result<(), TierError> {
        if !self.is_copy() {
            return Ok(());
        }
        if let Some(fault) = &self.file_fault {
            return Err(TierError::Configuration(format!(
                "{} cannot be read ({fault}), so the data directory may be a copy; if it is the \
                 original, or the original will never run again, delete that file",
                self.file().display()
            )));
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

/// The result of reading the token, and acting on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TokenStanding {
    Held,
    /// It is challenged, or a rival has it.
    Contested,
    /// The store has neither the token nor the cluster's metadata, as with an empty mount point.
    NoBucket,
}

pub(super) type TokenCheck = Result<TokenStanding, TierError>;

/// What this process knows about its token in the bucket.
#[derive(Debug)]
pub(super) struct TokenState {
    /// With the end and the result of the last check. Held during a check.
    pub(super) holder: Mutex<(TokenHolder, Option<(Instant, TokenCheck)>)>,
    pub(super) is_held: AtomicBool,
    /// The revision of the settings at which the token got its id.
    pub(super) revision: AtomicI64,
    /// The metadata offset at which it did.
    pub(super) renewed_at: AtomicI64,
    pub(super) was_held: AtomicBool,
    pub(super) has_rival: AtomicBool,
    /// Whether it has taken the token from another directory, to overwrite the bucket.
    pub(super) has_displaced: AtomicBool,
    /// Whether the last check has found no token, although this process had taken it.
    pub(super) is_missing: AtomicBool,
}

impl TokenState {
    pub(super) fn new(ids: Vec<u64>) -> Self {
        Self {
            holder: Mutex::new((TokenHolder::new(ids), None)),
            is_held: AtomicBool::new(false),
            revision: AtomicI64::default(),
            renewed_at: AtomicI64::default(),
            was_held: AtomicBool::new(false),
            has_rival: AtomicBool::new(false),
            has_displaced: AtomicBool::new(false),
            is_missing: AtomicBool::new(false),
        }
    }
}
