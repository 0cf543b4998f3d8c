//! The file `loss-witness`: whether pages of the previous process may be lost.

use std::fs::File;
use std::os::fd::AsRawFd;
use std::path::Path;

use milena_protocol::ids::{BrokerEpoch, Uuid};
use rustix::fs::{AtFlags, CWD, StatxFlags};

use crate::environment::checkpoint_store::KernelIdentity;

/// A record left by the previous process, from which this one determines whether pages were lost.
///
/// The page cache survives a process restart but not a reboot. If the boot id and mount id are
/// unchanged, everything written is still there, synced or not. Otherwise unsynced data may be
/// lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LossWitness {
    /// Boot id of the kernel.
    pub boot_id: String,
    /// The mount id, which changes on every mount.
    pub mount_id: u64,
    pub directory_id: Uuid,
    /// Epoch of the broker's last registration, −1 if it had none.
    pub broker_epoch: BrokerEpoch,
    /// The incarnation id that the broker is about to register with, until it knows its epoch.
    pub incarnation_id: Option<Uuid>,
}

impl LossWitness {
    /// Returns whether both have the same boot id, mount and directory.
    pub(crate) fn is_of_same_kernel(&self, other: &Self) -> bool {
        self.boot_id == other.boot_id
            && self.mount_id == other.mount_id
            && self.directory_id == other.directory_id
    }

    /// Returns whether it was written under this kernel and mount.
    pub(crate) fn is_of(&self, kernel: &KernelIdentity) -> bool {
        self.boot_id == kernel.boot && self.mount_id == kernel.mount
    }

    pub(crate) fn render(&self) -> String {
        let mut body = format!(
            "boot.id={}\nmount.id={}\ndirectory.id={}\nbroker.epoch={}\n",
            self.boot_id, self.mount_id, self.directory_id, self.broker_epoch,
        );
        if let Some(incarnation_id) = self.incarnation_id {
            body.push_str(&format!("incarnation.id={incarnation_id}\n"));
        }
        format!("{body}crc={:08x}\n", crc32fast::hash(body.as_bytes()))
    }

    /// Reads the file. A damaged file counts as absent.
    pub(crate) fn read(path: &Path) -> Option<Self> {
        let text = std::fs::read_to_string(path).ok()?;
        let (body, crc) = text.split_at_checked(text.rfind("crc=")?)?;
        let crc = crc.strip_prefix("crc=")?.trim_end();
        if u32::from_str_radix(crc, 16) != Ok(crc32fast::hash(body.as_bytes())) {
            return None;
        }
        let field =
            |name: &str| body.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
        Some(Self {
            boot_id: field("boot.id")?.to_owned(),
            mount_id: field("mount.id")?.parse().ok()?,
            directory_id: Uuid::parse(field("directory.id")?)?,
            broker_epoch: BrokerEpoch(field("broker.epoch")?.parse().ok()?),
            incarnation_id: field("incarnation.id").and_then(Uuid::parse),
        })
    }
}

/// Identifies the kernel and mount that hold a path, or returns `None` if the system hides either.
pub(crate) fn kernel_of(path: &Path) -> Option<KernelIdentity> {
    let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    Some(KernelIdentity { boot: boot.trim().to_owned(), mount: mount_of(path)? })
}

fn mount_of(path: &Path) -> Option<u64> {
    /// `STATX_MNT_ID_UNIQUE`: an id that is never reused, since Linux 6.8.
    const UNIQUE: u32 = 0x4000;
    let mask = StatxFlags::MNT_ID | StatxFlags::from_bits_retain(UNIQUE);
    if let Ok(stat) = rustix::fs::statx(CWD, path, AtFlags::empty(), mask)
        && stat.stx_mask & mask.bits() != 0
    {
        return Some(stat.stx_mnt_id);
    }
    // Linux before 5.8 does not support the flag, and some sandboxes deny the call.
    let directory = File::open(path).ok()?;
    let of_file = format!("/proc/self/fdinfo/{}", directory.as_raw_fd());
    let text = std::fs::read_to_string(of_file).ok()?;
    text.lines().find_map(|line| line.strip_prefix("mnt_id:")?.trim().parse().ok())
}
