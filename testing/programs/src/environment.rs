//! The paths that suites use: sources, the broker, installed programs, scratch directories.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::check::{TaskError, TaskResult};

/// The environment variable that names the broker under test, instead of the release build.
const BINARY_VARIABLE: &str = "MILENA_BIN";

/// The paths that suites use.
#[derive(Clone, Debug)]
pub struct TestEnvironment {
    /// The root of the source tree.
    pub root: PathBuf,
    /// The broker under test.
    pub binary: PathBuf,
    /// The directory of installed programs and scratch directories.
    pub installed: PathBuf,
}

impl TestEnvironment {
    /// Resolves the paths for a source tree.
    pub fn of(root: &Path) -> TaskResult<Self> {
        let binary = match std::env::var_os(BINARY_VARIABLE) {
            Some(name) => PathBuf::from(name),
            None => root.join("target/release/milena"),
        };
        Self::with_binary(root, &binary)
    }

    /// Resolves the paths for a source tree and a given broker.
    pub fn with_binary(root: &Path, binary: &Path) -> TaskResult<Self> {
        let binary = binary.canonicalize().map_err(TaskError::context(format!(
            "no broker at {}; build it with `cargo build --release -p milena`",
            binary.display()
        )))?;
        let installed = root.join("target/interop");
        fs::create_dir_all(&installed)
            .map_err(TaskError::context(format!("cannot make {}", installed.display())))?;
        Ok(Self { root: root.to_owned(), binary, installed })
    }

    /// Returns the directory of a suite's programs and settings.
    pub fn sources(&self, suite: &str) -> PathBuf {
        self.root.join("testing/interop").join(suite)
    }

    /// Creates an empty directory.
    pub fn scratch(&self, name: &str) -> TaskResult<ScratchDirectory> {
        static MADE: AtomicUsize = AtomicUsize::new(0);
        let (process, number) = (std::process::id(), MADE.fetch_add(1, Ordering::Relaxed));
        let path = self.installed.join("scratch").join(format!("{name}-{process}-{number}"));
        let making = || TaskError::context(format!("cannot make {}", path.display()));
        if path.exists() {
            fs::remove_dir_all(&path).map_err(making())?;
        }
        fs::create_dir_all(&path).map_err(making())?;
        Ok(ScratchDirectory { path })
    }
}

/// A directory that is deleted when it is dropped.
#[derive(Debug)]
pub struct ScratchDirectory {
    path: PathBuf,
}

impl ScratchDirectory {
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for ScratchDirectory {
    fn drop(&mut self) {
        // Leftover files are harmless, because the next directory has another name.
        let _ = fs::remove_dir_all(&self.path);
    }
}
