//! The file `loss-witness`: whether pages of the previous process may be lost.

use std::fmt::Write as _;
use std::io;
use std::path::Path;

use milena_protocol::ids::{BrokerEpoch, Uuid};

use super::identity::{new_uuid, random};
use crate::disk::state_file::DamagedFile;
use crate::disk::{Disk, MountIdentity};
use crate::environment::checkpoint_store::KernelIdentity;
use crate::marks::PageCache;
use crate::state_files::LOSS_WITNESS;

/// A record left by the previous process, from which this one determines whether pages were lost.
///
/// The page cache survives a process restart, but not a reboot or the end of the file system's last
/// mount. While it survives, everything written is still there, synced or not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LossWitness {
    /// Where the directory was mounted.
    pub(crate) mount: MountIdentity,
    /// Names the page cache in other files, in every mount that shares it.
    cache_id: u64,
    /// Whether its process has kept marks, and recorded an orderly stop. False only in a witness
    /// that a migration has converted.
    pub(super) keeps_marks: bool,
    /// Whether all records of topics are durable, and no log of one has been opened since.
    pub(super) is_synced: bool,
    pub directory_id: Uuid,
    /// Epoch of the broker's last registration, −1 if it had none.
    pub broker_epoch: BrokerEpoch,
    /// The incarnation id that the broker is about to register with, until it knows its epoch.
    pub incarnation_id: Option<Uuid>,
}

impl LossWitness {
    /// Returns the witness of a process that starts in `mount`.
    pub(super) fn new(
        mount: Option<MountIdentity>,
        directory_id: Uuid,
        previous: Option<&Self>,
    ) -> Self {
        // A new one each time, so that the next process does not rely on unsynced pages.
        let mount = mount.unwrap_or_else(|| MountIdentity {
            boot_id: format!("unknown-{}", new_uuid()),
            mount_id: None,
            file_system_id: None,
        });
        let same_cache = previous.filter(|it| it.mount.shares_page_cache_with(&mount));
        let cache_id = same_cache.map(|it| it.cache_id).or(mount.mount_id);
        Self {
            mount,
            cache_id: cache_id.unwrap_or_else(|| random() as u64 | 1 << 63),
            keeps_marks: true,
            is_synced: false,
            directory_id,
            broker_epoch: BrokerEpoch(-1),
            incarnation_id: None,
        }
    }

    /// Takes over the registration of the previous process, unless records of it may be lost. That
    /// must stay known even if this process ends before the broker is registered.
    pub(super) fn inherit(&mut self, previous: &Self) {
        if previous.has_kept_records_for(self) {
            self.is_synced = previous.is_synced;
            self.broker_epoch = previous.broker_epoch;
            self.incarnation_id = previous.incarnation_id;
        }
    }

    /// Withdraws the promise that the records of its process are all there.
    pub(super) fn assume_power_loss(&mut self) {
        "lost-write-buffer".clone_into(&mut self.mount.boot_id);
        self.is_synced = false;
    }

    /// Returns the name of the page cache of its process.
    pub(crate) fn kernel(&self) -> KernelIdentity {
        KernelIdentity { boot: self.mount.boot_id.clone(), mount: self.cache_id }
    }

    /// Returns whether both have the same page cache and directory.
    pub(crate) fn is_of_same_kernel(&self, other: &Self) -> bool {
        self.is_of(&other.kernel()) && self.directory_id == other.directory_id
    }

    /// Returns whether the process of `next` finds all records of this one's.
    pub(super) fn has_kept_records_for(&self, next: &Self) -> bool {
        self.is_of_same_kernel(next) || self.is_synced && self.directory_id == next.directory_id
    }

    /// Returns whether the page cache of its process has survived, as that of `kernel`.
    pub(crate) fn is_of(&self, kernel: &KernelIdentity) -> bool {
        self.mount.boot_id == kernel.boot && self.cache_id == kernel.mount
    }

    /// Returns whether the page cache of its process is known to be gone for that of `next`: the
    /// machine has restarted, or the file system was unmounted.
    pub(crate) fn has_lost_page_cache(&self, next: &Self) -> bool {
        let (old, new) = (&self.mount, &next.mount);
        let is_known = |id: &String| !id.starts_with("unknown-") && id != "lost-write-buffer";
        let is_other_boot =
            old.boot_id != new.boot_id && is_known(&old.boot_id) && is_known(&new.boot_id);
        let is_same_mount = old.mount_id.is_some() && old.mount_id == new.mount_id;
        let superblocks = old.file_system_id.as_ref().zip(new.file_system_id.as_ref());
        is_other_boot || !is_same_mount && superblocks.is_some_and(|(old, new)| old != new)
    }

    /// Returns what has happened to the page cache between `previous` and its own process.
    pub(super) fn page_cache_since(&self, previous: Option<&Self>) -> PageCache {
        match previous {
            Some(previous) if previous.is_of(&self.kernel()) => PageCache::Intact,
            Some(previous) if previous.has_lost_page_cache(self) => PageCache::Lost,
            _ => PageCache::Unknown,
        }
    }

    /// Replaces the file durably.
    pub(super) fn write(&self, disk: &dyn Disk, path: &Path) -> io::Result<()> {
        LOSS_WITNESS.frame.replace(disk, path, &self.render(), LOSS_WITNESS.survives)
    }

    pub(super) fn read(disk: &dyn Disk, path: &Path) -> Result<Option<Self>, DamagedFile> {
        LOSS_WITNESS.frame.read(disk, path, Self::parse)
    }

    fn render(&self) -> String {
        // Without `synced.marks`, the previous release would remove the files `milena-synced`.
        let mut body = format!(
            "boot.id={}\ndirectory.id={}\nbroker.epoch={}\ncache.id={}\nsynced.marks=true\n",
            self.mount.boot_id, self.directory_id, self.broker_epoch, self.cache_id,
        );
        let optional = [
            ("incarnation.id", self.incarnation_id.map(|id| id.to_string())),
            ("cache.mount", self.mount.mount_id.map(|id| id.to_string())),
            ("cache.file.system", self.mount.file_system_id.clone()),
            ("synced", self.is_synced.then(|| true.to_string())),
            ("marks", (!self.keeps_marks).then(|| false.to_string())),
        ];
        for (name, value) in optional {
            if let Some(value) = value {
                let _ = writeln!(body, "{name}={value}");
            }
        }
        body
    }

    fn parse(body: &str) -> Option<Self> {
        let field =
            |name: &str| body.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
        Some(Self {
            mount: MountIdentity {
                boot_id: field("boot.id")?.to_owned(),
                mount_id: field("cache.mount").and_then(|id| id.parse().ok()),
                file_system_id: field("cache.file.system").map(str::to_owned),
            },
            cache_id: field("cache.id")?.parse().ok()?,
            keeps_marks: field("marks") != Some("false"),
            is_synced: field("synced") == Some("true"),
            directory_id: Uuid::parse(field("directory.id")?)?,
            broker_epoch: BrokerEpoch(field("broker.epoch")?.parse().ok()?),
            incarnation_id: field("incarnation.id").and_then(Uuid::parse),
        })
    }
}
