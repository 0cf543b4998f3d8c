//! The options of a topology that describe its volumes.

use std::fs::File;
use std::str::FromStr;

use crate::error::RunResult;
use crate::spec::Spec;
use crate::tool;

/// A type of file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileSystem {
    Ext4,
    Xfs,
    Btrfs,
    /// Needs no root, and can only fill up.
    Tmpfs,
}

impl FileSystem {
    /// Returns the kernel's name for it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ext4 => "ext4",
            Self::Xfs => "xfs",
            Self::Btrfs => "btrfs",
            Self::Tmpfs => "tmpfs",
        }
    }
}

impl FromStr for FileSystem {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let all = [Self::Ext4, Self::Xfs, Self::Btrfs, Self::Tmpfs];
        let found = all.into_iter().find(|it| it.name() == name);
        found.ok_or_else(|| format!("{name} is not ext4, xfs, btrfs or tmpfs"))
    }
}

/// A device that a scenario needs.
#[derive(Clone, Copy, Debug)]
pub enum DeviceKind {
    Small,
    Large,
    /// For ext4 only.
    Thin,
    /// Sectors of 16 KiB, for XFS only.
    LargeSectors,
}

/// The file system and the device of each data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VolumeSpec {
    pub file_system: FileSystem,
    pub(super) mib: u64,
    pub(super) sector_bytes: u32,
    /// 1 ms per request, 3,000 requests/s and 125 MB/s.
    pub(super) is_slow: bool,
    /// The blocks come from a pool that can run out, so that write-back fails.
    pub(super) is_thin: bool,
    is_requested: bool,
}

impl Default for VolumeSpec {
    fn default() -> Self {
        Self {
            file_system: FileSystem::Ext4,
            // Fast writes need 1 GiB of free space. The image is sparse.
            mib: 2048,
            sector_bytes: 512,
            is_slow: false,
            is_thin: false,
            is_requested: false,
        }
    }
}

impl VolumeSpec {
    /// Takes `file-system=`, `disk-mib=` and `slow-volumes`.
    pub fn parse(spec: &mut Spec) -> RunResult<Self> {
        let default = Self::default();
        let (name, mib) = (spec.take("file-system", String::new())?, spec.take("disk-mib", 0)?);
        let parsed = Self {
            file_system: if name.is_empty() { default.file_system } else { name.parse()? },
            mib: if mib == 0 { default.mib } else { mib },
            is_slow: spec.take("slow-volumes", false)?,
            is_requested: !name.is_empty() || mib != 0,
            ..default
        };
        if parsed.is_slow && parsed.file_system == FileSystem::Tmpfs {
            return Err("tmpfs has no device that could be slow".into());
        }
        Ok(parsed)
    }

    /// Returns the same file system on another device.
    pub(super) fn on_device(&self, kind: DeviceKind) -> Self {
        let large = Self { file_system: self.file_system, ..Self::default() };
        match (kind, self.file_system) {
            // XFS needs at least 300 MB.
            (DeviceKind::Small, FileSystem::Xfs) => Self { mib: 320, ..large },
            (DeviceKind::Small, FileSystem::Btrfs) => Self { mib: 256, ..large },
            (DeviceKind::Small, _) => Self { mib: 128, ..large },
            (DeviceKind::Large, _) => large,
            (DeviceKind::Thin, _) => Self { is_thin: true, ..large },
            (DeviceKind::LargeSectors, _) => Self { sector_bytes: 16 << 10, ..large },
        }
    }

    /// Returns whether any option was given.
    pub fn is_requested(&self) -> bool {
        *self != Self::default()
    }

    /// Gives up the parts that this machine cannot provide, and names them. A fault that needs one
    /// of them fails.
    pub fn fit_to_machine(&mut self) -> Vec<String> {
        let name = self.file_system.name();
        let mut unavailable = Vec::new();
        if self.file_system != FileSystem::Tmpfs
            && let Err(why) = require("/dev/loop-control", &format!("mkfs.{name}"))
        {
            unavailable.push(format!("{name} on loop devices, replaced by tmpfs: {why}"));
            unavailable.extend(self.is_slow.then(|| "slow volumes: no loop devices".to_owned()));
            *self = Self { file_system: FileSystem::Tmpfs, mib: self.mib, ..Self::default() };
        }
        if self.is_slow
            && let Err(why) = require("/dev/fuse", "python3")
        {
            unavailable.push(format!("slow volumes: {why}"));
            (self.is_slow, self.is_requested) = (false, true);
        }
        unavailable
    }
}

fn require(device: &str, program: &str) -> Result<(), String> {
    File::options().write(true).open(device).map_err(|error| format!("{device}: {error}"))?;
    tool::run(tool::find(program).arg("-V"), "").map_err(|error| error.to_string())
}
