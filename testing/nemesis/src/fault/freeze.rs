//! A frozen file system: each node's data directory is ext4 on a loop device. Needs root.
//!
//! The mounts are in this process's namespace, so the kernel removes them with its last process.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use crate::tool;

/// Thaws when its input closes, so also if this process is killed. A node cannot exit before.
const KEEPER: &str = r#"trap '' HUP INT PIPE TERM
"$0" --freeze "$1" || exit; echo; read _; exec "$0" --unfreeze "$1""#;

/// Mounts a new file system of this many MiB on a directory. Its image is beside the directory.
pub fn mount_image(directory: &Path, mib: u64) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    let image = directory.with_extension("img");
    File::create(&image)?.set_len(mib << 20)?;
    tool::run(tool::find("mkfs.ext4").arg("-q").arg(&image), "")?;
    tool::run(tool::find("mount").args(["-o", "loop"]).arg(&image).arg(directory), "")?;
    fs::remove_dir(directory.join("lost+found"))
}

/// A file system on which every change waits, until this is dropped.
#[derive(Debug)]
pub struct FrozenFileSystem {
    keeper: Child,
}

impl FrozenFileSystem {
    /// Fails unless `directory` is a mount point: `fsfreeze` would freeze whatever contains it.
    pub fn freeze(directory: &Path) -> io::Result<Self> {
        let failure = |why| io::Error::other(format!("{} {why}", directory.display()));
        if directory.metadata()?.dev() == directory.join("..").metadata()?.dev() {
            return Err(failure("has no file system of its own"));
        }
        let mut shell = Command::new("sh");
        shell.args(["-c", KEEPER]).arg(tool::find("fsfreeze").get_program()).arg(directory);
        shell.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut frozen = Self { keeper: shell.spawn()? };
        let is_frozen = frozen.keeper.stdout.take().map(|mut it| it.read_exact(&mut [0]).is_ok());
        if is_frozen == Some(true) { Ok(frozen) } else { Err(failure("cannot be frozen")) }
    }
}

impl Drop for FrozenFileSystem {
    fn drop(&mut self) {
        // Waiting closes its input. It prints its own errors.
        let _ = self.keeper.wait();
    }
}
