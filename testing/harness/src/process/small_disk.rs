//! Small disks for tests: in-memory file systems, each in its own mount namespace.
//!
//! Does not require root if the system allows user namespaces.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use crate::untested::report_untested;

/// A small disk, removed on drop.
pub struct SmallDisk {
    place: tempfile::TempDir,
    keeper: Child,
}

impl SmallDisk {
    /// Creates a disk. If the system does not allow it, returns `None`, or panics in CI.
    pub fn make(megabytes: u32) -> Option<Self> {
        Self::mounted(&format!("mount -t tmpfs -o size={megabytes}m tmpfs \"$1\""))
    }

    /// Creates a disk with a shell command that mounts it at `$1`.
    pub fn mounted(mount: &str) -> Option<Self> {
        let place = tempfile::tempdir().unwrap();
        // This process keeps the namespace alive until its stdin is closed.
        let script = format!("{mount} && echo ready && exec cat");
        let keeper = Command::new("unshare")
            .args(["--user", "--map-root-user", "--mount", "sh", "-c", &script, "sh"])
            .arg(place.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn();
        let mut keeper = match keeper {
            Ok(keeper) => keeper,
            Err(error) => {
                report_untested(&format!("no small disk can be made here: unshare: {error}"));
                return None;
            }
        };
        let mut said = String::new();
        let stdout = keeper.stdout.take().expect("a pipe");
        BufReader::new(stdout).read_line(&mut said).unwrap();
        if said.trim() != "ready" {
            keeper.wait().unwrap();
            report_untested("no small disk can be made here: users may not mount");
            return None;
        }
        Some(Self { place, keeper })
    }

    /// Returns the path as seen inside the disk's mount namespace.
    pub fn path(&self) -> &Path {
        self.place.path()
    }

    /// Returns the path as seen by all other processes.
    pub fn seen_from_outside(&self) -> PathBuf {
        let root = PathBuf::from(format!("/proc/{}/root", self.keeper.id()));
        root.join(self.path().strip_prefix("/").unwrap())
    }

    /// Builds a command that runs with access to this disk.
    pub fn command(&self, program: &str) -> Command {
        let mut command = Command::new("nsenter");
        command
            .args(["--user", "--mount", "--preserve-credentials", "--target"])
            .arg(self.keeper.id().to_string())
            .arg(program);
        command
    }

    /// Fills all free space.
    pub fn fill(&self) {
        let mut file = std::fs::File::create(self.filler()).unwrap();
        let full = std::io::copy(&mut std::io::repeat(1), &mut file).unwrap_err();
        assert_eq!(full.kind(), std::io::ErrorKind::StorageFull);
    }

    /// Uses a part of the free space.
    pub fn occupy(&self, megabytes: usize) {
        std::fs::write(self.filler(), vec![1; megabytes << 20]).unwrap();
    }

    /// Frees the space that [`Self::fill`] or [`Self::occupy`] used.
    pub fn free(&self) {
        std::fs::remove_file(self.filler()).unwrap();
    }

    fn filler(&self) -> PathBuf {
        self.seen_from_outside().join("filler")
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Closing the pipe makes the process exit.
        drop(self.keeper.stdin.take());
        let _ = self.keeper.wait();
    }
}
