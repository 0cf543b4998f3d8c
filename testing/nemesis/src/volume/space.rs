//! Takes the space of a file system, as another program would.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, fallocate, statvfs, syncfs};
use rustix::io::Errno;

const BALLAST: &str = "ballast";
/// The last bytes are written. The others are only allocated, which leaves the image sparse.
const WRITTEN_BYTES: u64 = 8 << 20;

/// The space of a mounted file system.
#[derive(Clone, Debug)]
pub struct Space(pub(super) PathBuf);

impl Space {
    /// Returns the mount point.
    ///
    /// # Errors
    /// If nothing is mounted there, because a fault would hit the machine's own file system.
    pub fn root(&self) -> io::Result<&Path> {
        let parent = self.0.parent().unwrap_or(&self.0);
        if self.0.metadata()?.dev() == parent.metadata()?.dev() {
            return Err(io::Error::other(format!("{} is not mounted", self.0.display())));
        }
        Ok(&self.0)
    }

    pub fn total_bytes(&self) -> io::Result<u64> {
        Ok(statvfs(&self.0).map(|it| it.f_blocks * it.f_frsize)?)
    }

    fn free_bytes(&self) -> io::Result<u64> {
        Ok(statvfs(&self.0).map(|it| it.f_bavail * it.f_frsize)?)
    }

    /// Returns the free share, from 0 to 1.
    pub fn free_share(&self) -> io::Result<f64> {
        Ok(self.free_bytes()? as f64 / self.total_bytes()? as f64)
    }

    /// Writes everything in the page cache to the device.
    pub fn sync(&self) -> io::Result<()> {
        Ok(syncfs(File::open(self.root()?)?)?)
    }

    /// Takes all but a share of the space.
    pub fn leave(&self, share: f64) -> io::Result<()> {
        self.allocate_except((self.total_bytes()? as f64 * share) as u64)?;
        self.sync()
    }

    /// Takes all space.
    pub fn fill(&self) -> io::Result<()> {
        let mut ballast = self.allocate_except(WRITTEN_BYTES)?;
        // Delayed allocation gives some space back at each sync.
        for chunk_bytes in [1 << 20, 4096, 4096] {
            let chunk = vec![b'x'; chunk_bytes];
            loop {
                match ballast.write_all(&chunk) {
                    Err(error) if error.kind() == ErrorKind::StorageFull => break,
                    written => written?,
                }
            }
            self.sync()?;
        }
        Ok(())
    }

    /// Gives back what [`Self::leave`] and [`Self::fill`] have taken.
    pub fn free(&self) -> io::Result<()> {
        match fs::remove_file(self.0.join(BALLAST)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| self.sync()),
        }
    }

    fn allocate_except(&self, kept_bytes: u64) -> io::Result<File> {
        let ballast = File::options().create(true).append(true).open(self.root()?.join(BALLAST))?;
        let bytes = self.free_bytes()?.saturating_sub(kept_bytes).max(1);
        match fallocate(&ballast, FallocateFlags::empty(), ballast.metadata()?.len(), bytes) {
            Ok(()) | Err(Errno::NOSPC) => Ok(ballast),
            Err(error) => Err(error.into()),
        }
    }
}
