//! A mounted volume, and its failures.
//!
//! The data directory is a bind mount of a folder of the file system, so that other files can take
//! space without the node seeing them.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::mount::{MountFlags, UnmountFlags, mount, mount_bind, unmount};

use super::device::{LoopDevice, mount_tmpfs};
use super::keeper::Keeper;
use super::space::Space;
use super::spec::{DeviceKind, FileSystem, VolumeSpec};
use crate::retry::retry_for;
use crate::{namespace, tool};

const FREEZE: &str = r#""$0" --freeze "$1" || exit; echo; read _; exec "$0" --unfreeze "$1""#;
const UNMOUNT_TIMEOUT: Duration = Duration::from_secs(30);
const UNMOUNT_PAUSE: Duration = Duration::from_millis(20);

/// The file system of one data directory, unmounted on drop.
#[derive(Debug)]
pub struct Volume {
    directory: PathBuf,
    space: Space,
    spec: VolumeSpec,
    device: Option<LoopDevice>,
}

/// A volume on which every change waits, until this is dropped. Its node cannot exit before.
#[derive(Debug)]
pub struct FrozenVolume {
    _keeper: Keeper,
}

impl Volume {
    /// Puts an empty data directory on a new file system. Needs this process's own mount namespace.
    pub fn mount(directory: &Path, spec: &VolumeSpec) -> io::Result<Self> {
        if !namespace::is_entered() {
            return Err(io::Error::other("volumes need a mount namespace"));
        }
        let space = Space(directory.with_extension("volume"));
        [directory, &space.0].into_iter().try_for_each(fs::create_dir_all)?;
        let mut volume = Self { directory: directory.into(), space, spec: *spec, device: None };
        volume.format_and_attach()?;
        Ok(volume)
    }

    /// Returns the data directory.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    pub fn file_system(&self) -> FileSystem {
        self.spec.file_system
    }

    pub fn space(&self) -> Space {
        self.space.clone()
    }

    /// Returns the pool of a thin volume. While it is full, writes to new blocks fail.
    pub fn pool(&self) -> io::Result<Space> {
        let pool = self.require_device()?.pool.clone().map(Space);
        pool.ok_or_else(|| io::Error::other("the volume is not thin"))
    }

    pub fn freeze(&self) -> io::Result<FrozenVolume> {
        self.require_device()?;
        let started = Keeper::start(Keeper::script(FREEZE, "fsfreeze").arg(self.space.root()?))?;
        Ok(FrozenVolume { _keeper: started.0 })
    }

    /// Fails all I/O from now on, and writes nothing back, as when the device is detached.
    pub fn shut_down(&self) -> io::Result<()> {
        self.require_device()?;
        // The tool sends an ioctl that the other file systems have adopted.
        tool::run(tool::find("xfs_io").args(["-x", "-c", "shutdown"]).arg(self.space.root()?), "")
    }

    /// Empties the page cache, which loses unsynced data after [`Self::shut_down`]. The node must
    /// have ended, and no other mount namespace may have a copy of the mount.
    pub fn remount(&mut self) -> io::Result<()> {
        self.require_device()?;
        self.detach()?;
        self.attach()
    }

    /// Replaces the device with an empty one. The node must have ended.
    pub fn replace(&mut self) -> io::Result<()> {
        self.detach()?;
        self.device = None;
        self.format_and_attach()
    }

    /// Moves the files to a new device, except large ones without live records. The node must have
    /// stopped cleanly.
    pub fn migrate(&mut self, kind: DeviceKind) -> io::Result<()> {
        self.require_device()?;
        let (data, archive) = (self.directory.clone(), self.directory.with_extension("tar"));
        let tar = |options: &[&str]| {
            tool::run(
                tool::find("tar").arg("-f").arg(&archive).arg("-C").arg(&data).args(options),
                "",
            )
        };
        tar(&[
            "-c",
            "--exclude=*-delete",
            "--exclude=write-buffer*",
            "--exclude=sync-journal",
            ".",
        ])?;
        self.spec = self.spec.on_device(kind);
        self.replace()?;
        tar(&["-x"])?;
        fs::remove_file(&archive)?;
        self.space.sync()
    }

    /// Fails if this machine cannot create such a device.
    pub fn check_device(&self, kind: DeviceKind) -> io::Result<()> {
        LoopDevice::create(&self.directory.with_file_name("probe"), &self.spec.on_device(kind))?;
        Ok(())
    }

    fn require_device(&self) -> io::Result<&LoopDevice> {
        self.device.as_ref().ok_or_else(|| io::Error::other("this needs root and loop devices"))
    }

    fn format_and_attach(&mut self) -> io::Result<()> {
        if self.spec.file_system != FileSystem::Tmpfs {
            self.device = Some(LoopDevice::create(&self.directory, &self.spec)?);
        }
        self.attach()
    }

    fn attach(&self) -> io::Result<()> {
        let (root, name) = (&self.space.0, self.spec.file_system.name());
        let options = (self.spec.file_system == FileSystem::Ext4).then_some(c"noinit_itable");
        match &self.device {
            Some(device) => mount(&device.path, root, name, MountFlags::empty(), options)
                .map_err(|error| io::Error::other(format!("cannot mount {name}: {error}")))?,
            None => mount_tmpfs(root, self.spec.mib)?,
        }
        fs::create_dir_all(root.join("data"))?;
        self.space.sync()?;
        Ok(mount_bind(root.join("data"), &self.directory)?)
    }

    fn detach(&self) -> io::Result<()> {
        for path in [&self.directory, &self.space.0] {
            // Another thread may be measuring the files.
            retry_for(UNMOUNT_TIMEOUT, UNMOUNT_PAUSE, || unmount(path, UnmountFlags::empty()))
                .map_err(|it| io::Error::other(format!("unmount {}: {it}", path.display())))?;
        }
        Ok(())
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        namespace::unmount(&self.directory);
        namespace::unmount(&self.space.0);
    }
}

/// Deletes everything in a data directory, which may be a mount point.
pub fn empty_directory(directory: &Path) -> io::Result<()> {
    fs::read_dir(directory)?.try_for_each(|entry| {
        let path = entry?.path();
        if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }
    })
}
