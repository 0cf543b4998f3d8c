//! The known ways to lose tiered records, as bugs that the simulation must find.

use milena_broker::server::TieringBug;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketBug {
    /// A restored leader stops waiting for the store, and cuts the manifest to its empty log.
    EmptyLeaderCuts,
    /// The start of a manifest from before tiering was switched off deletes new records.
    StaleStartDeletes,
    /// Switching tiering off deletes the objects that a follower has skipped.
    SwitchOffIgnoresFollowers,
    /// A node takes the uploads of its copy for its own.
    CopyGoesUnnoticed,
    /// A cluster adopts the empty directory below an unmounted file system.
    EmptyMountIsAdopted,
    /// The store accepts a write that was corrupted on the way.
    PutsLackChecksums,
    /// Compaction drops a value for a transaction whose marker is not uploaded.
    CompactsUndecided,
    /// A snapshot of a node deletes the records of its original, which then adopts the snapshot's.
    SnapshotIsTrusted,
    /// A copy's records are taken for the original's once they are compacted.
    CompactionHidesCopy,
}

impl BucketBug {
    pub const ALL: [Self; 9] = [
        Self::EmptyLeaderCuts,
        Self::StaleStartDeletes,
        Self::SwitchOffIgnoresFollowers,
        Self::CopyGoesUnnoticed,
        Self::EmptyMountIsAdopted,
        Self::PutsLackChecksums,
        Self::CompactsUndecided,
        Self::SnapshotIsTrusted,
        Self::CompactionHidesCopy,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::EmptyLeaderCuts => "empty-leader-cuts",
            Self::StaleStartDeletes => "stale-start-deletes",
            Self::SwitchOffIgnoresFollowers => "switch-off-ignores-followers",
            Self::CopyGoesUnnoticed => "copy-goes-unnoticed",
            Self::EmptyMountIsAdopted => "empty-mount-is-adopted",
            Self::PutsLackChecksums => "puts-lack-checksums",
            Self::CompactsUndecided => "compacts-undecided",
            Self::SnapshotIsTrusted => "snapshot-is-trusted",
            Self::CompactionHidesCopy => "compaction-hides-copy",
        }
    }

    /// Returns actions that reveal the bug, and the number of nodes that they need.
    pub fn example(self) -> (&'static str, usize) {
        match self {
            Self::EmptyLeaderCuts => {
                ("write,flush,outage,outage,outage,restore,write,write,write,write", 1)
            }
            Self::StaleStartDeletes => {
                ("write,write,flush,trim,pause,off,pause,pause,restore,write,on,pause", 1)
            }
            Self::SwitchOffIgnoresFollowers => {
                ("write,flush,add-replicas,pause,pause,off,pause,elect,pause", 2)
            }
            Self::CopyGoesUnnoticed => ("write,short-retention,flush,clone,write,pause", 1),
            Self::EmptyMountIsAdopted => ("write,empty-mount,short-retention,write,flush", 1),
            Self::PutsLackChecksums => ("short-retention,corrupt-puts,write,flush,write", 1),
            Self::CompactsUndecided => {
                ("short-retention,write,write,flush,interleave,pause,pause,pause,pause,restore", 1)
            }
            Self::SnapshotIsTrusted => ("write,short-retention,flush,pause,drill,write", 1),
            Self::CompactionHidesCopy => {
                ("write,short-retention,flush,pause,clone,write,write,stop,write,pause", 1)
            }
        }
    }

    /// The switch in the broker, for a bug that neither a setting nor the store can imitate.
    pub(super) fn switch(self) -> Option<TieringBug> {
        match self {
            Self::EmptyLeaderCuts => Some(TieringBug::EmptyLeaderCuts),
            Self::StaleStartDeletes => Some(TieringBug::StaleStartDeletes),
            Self::SwitchOffIgnoresFollowers => Some(TieringBug::SwitchOffIgnoresFollowers),
            Self::CopyGoesUnnoticed => Some(TieringBug::EpochsProveRecords),
            Self::CompactsUndecided => Some(TieringBug::CompactsUndecided),
            Self::SnapshotIsTrusted => Some(TieringBug::SnapshotIsTrusted),
            Self::CompactionHidesCopy => Some(TieringBug::CompactionHidesCopy),
            _ => None,
        }
    }

    /// The settings that turn the rule off.
    pub(super) fn settings(self) -> &'static [&'static str] {
        match self {
            Self::EmptyMountIsAdopted => &["milena.tier.overwrite.bucket=true"],
            _ => &[],
        }
    }
}
