//! The directory of a cluster, with one data directory for each node.
//!
//! Every process that may write to a temporary directory holds a shared lock on it, and one that
//! removes it holds the exclusive lock.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use milena_runtime::system::entropy::random_u64;
use serde::{Deserialize, Serialize};

use crate::output::{CliError, CliResult, print_stderr};

const TEMPORARY_PREFIX: &str = "milena-dev-";
/// An empty file that permits a later start to remove the directory.
const TEMPORARY_MARKER: &str = "milena-dev.temporary";
/// The [`ClusterIdentity`] of a directory that is kept.
const IDENTITY_FILE: &str = "milena-dev.json";

#[derive(Deserialize, Serialize)]
pub struct ClusterIdentity {
    pub cluster_id: String,
    pub nodes: u16,
}

impl ClusterIdentity {
    fn new(nodes: Option<u16>) -> Self {
        // The shift keeps the id from starting with a hyphen.
        let bytes = [random_u64() >> 1, random_u64()].map(u64::to_be_bytes);
        Self { cluster_id: URL_SAFE_NO_PAD.encode(bytes.concat()), nodes: nodes.unwrap_or(1) }
    }
}

pub struct ClusterDirectory {
    pub path: PathBuf,
    pub is_temporary: bool,
    pub identity: ClusterIdentity,
    lock: Option<File>,
}

impl ClusterDirectory {
    /// Chooses the path of a temporary directory, for [`Self::create_temporary`].
    pub fn temporary(nodes: Option<u16>) -> CliResult<Self> {
        let name = format!("{TEMPORARY_PREFIX}{:016x}", random_u64());
        let path = absolute_path(&std::env::temp_dir().join(name))?;
        Ok(Self { path, is_temporary: true, identity: ClusterIdentity::new(nodes), lock: None })
    }

    pub fn create_temporary(&mut self) -> CliResult {
        let create = || {
            DirBuilder::new().mode(0o700).create(&self.path)?;
            let lock = lock_shared(&self.path)?;
            File::create(self.path.join(TEMPORARY_MARKER)).map(|_| lock)
        };
        self.lock = Some(create().map_err(|error| {
            let path = self.path.display();
            CliError::Cannot(format!("cannot create {path}: {error}; set TMPDIR or use --data"))
        })?);
        Ok(())
    }

    /// Opens or creates the directory of `--data`, and locks it.
    pub fn open(path: &Path, nodes: Option<u16>) -> CliResult<Self> {
        let path = absolute_path(path)?;
        let (lock, identity) = open_kept(&path, nodes).map_err(|error| {
            let path = path.display();
            CliError::Cannot(format!("cannot use {path}: {error}; choose another --data"))
        })?;
        if nodes.is_some_and(|nodes| nodes != identity.nodes) {
            return Err(CliError::Usage(format!(
                "{} was created with --nodes {}; omit --nodes, or choose another --data",
                path.display(),
                identity.nodes
            )));
        }
        Ok(Self { path, is_temporary: false, identity, lock: Some(lock) })
    }

    /// Releases the directory, and removes a temporary one. Its nodes must have exited.
    pub fn close(mut self) {
        if self.lock.take().is_some() && self.is_temporary {
            remove_temporary(&self.path);
        }
    }
}

/// Makes a path absolute, and checks that `log.dirs` can name it.
fn absolute_path(path: &Path) -> CliResult<PathBuf> {
    let path = std::path::absolute(path)?;
    if path.to_str().is_none_or(|text| text.contains(',')) {
        return Err(CliError::Usage(format!(
            "the path {} must be UTF-8 without commas; choose another with --data or TMPDIR",
            path.display()
        )));
    }
    Ok(path)
}

fn open_kept(path: &Path, nodes: Option<u16>) -> io::Result<(File, ClusterIdentity)> {
    fs::create_dir_all(path)?;
    let lock = File::open(path)?;
    lock.try_lock().map_err(|error| match error {
        TryLockError::WouldBlock => io::Error::other("another `milena dev` is using it"),
        TryLockError::Error(error) => error,
    })?;
    let file = path.join(IDENTITY_FILE);
    // Until a node has started, a failed start may have left any identity, or a part of one.
    let is_data = |entry: fs::DirEntry| entry.path() != file && entry.file_name() != "lost+found";
    if !fs::read_dir(path)?.flatten().any(is_data) {
        let mut file = File::create(&file)?;
        file.write_all(&serde_json::to_vec(&ClusterIdentity::new(nodes))?)?;
        file.sync_all()?;
    } else if !file.try_exists()? {
        return Err(io::Error::other("it has files that `milena dev --data` did not create"));
    }
    match serde_json::from_slice(&fs::read(file)?) {
        Ok(identity @ ClusterIdentity { nodes: 1..=9, .. }) => Ok((lock, identity)),
        _ => Err(io::Error::other(format!("its {IDENTITY_FILE} is damaged"))),
    }
}

/// Keeps a temporary directory from being removed until the file is closed.
pub fn lock_shared(path: &Path) -> io::Result<File> {
    let directory = File::open(path)?;
    directory.lock_shared().map(|()| directory)
}

/// Removes a temporary directory once no process uses it, and reports a failure.
pub fn remove_temporary(path: &Path) {
    let remove = || {
        let directory = File::open(path)?;
        directory.lock()?;
        // The marker goes last, so that a later start completes an interrupted removal.
        if path.join(TEMPORARY_MARKER).try_exists()? {
            for entry in fs::read_dir(path)?.flatten().filter(|entry| entry.path().is_dir()) {
                fs::remove_dir_all(entry.path())?;
            }
            return fs::remove_dir_all(path);
        }
        fs::remove_dir(path)
    };
    if let Err(error) = remove()
        && error.kind() != ErrorKind::NotFound
    {
        print_stderr(format_args!("warning: cannot remove {}: {error}", path.display()));
    }
}

/// Lists this user's temporary directories.
pub fn temporary_directories() -> Vec<PathBuf> {
    let user = rustix::process::geteuid().as_raw();
    let is_own = |entry: &fs::DirEntry| {
        entry.file_name().to_string_lossy().starts_with(TEMPORARY_PREFIX)
            && entry.metadata().is_ok_and(|it| it.is_dir() && it.uid() == user)
            && entry.path().join(TEMPORARY_MARKER).exists()
    };
    let entries = fs::read_dir(std::env::temp_dir()).into_iter().flatten().flatten();
    entries.filter(is_own).map(|entry| entry.path()).collect()
}

pub fn is_in_use(path: &Path) -> bool {
    !File::open(path).is_ok_and(|directory| directory.try_lock().is_ok())
}

/// Removes this user's temporary directories whose processes were all killed.
pub fn remove_abandoned() {
    for path in temporary_directories().iter().filter(|path| !is_in_use(path)) {
        remove_temporary(path);
    }
}
