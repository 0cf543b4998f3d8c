//! Planted bugs that the checks must find. None of them changes the broker: each is an environment
//! that violates an assumption, or a client that receives more than it should. The code under test
//! is thus the code that ships.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlantedBug {
    /// Records that only the leader has are treated as acknowledged by the whole ISR.
    AcknowledgedByLeader,
    /// A node that restarts without its unsynced records claims to have lost nothing.
    LossyRestartStaysInIsr,
    /// Votes and metadata count although they are not on disk. A cluster survives this: a voter
    /// detects that it has lost metadata, and does not vote until it has caught up.
    UnsyncedMetadataCounts,
    /// Any live replica may become leader, regardless of its log.
    UncleanElections,
    /// Retries are appended as duplicates.
    RetriesWithoutSequences,
    /// Eligible leader replicas outside the ISR are not tracked (KIP-966). A cluster survives this
    /// here: a leader that may have lost records waits 30 s for a better log, and no fault lasts
    /// as long. `last_replica_standing` in `cluster`'s tests shows what they are needed for.
    NobodyIsEligible,
    /// Leaders return open and aborted transactions to read-committed consumers.
    UndecidedIsVisible,
    /// The same for fetches from any replica, while ordinary consumers of leaders are unaffected.
    UndecidedAtFollowers,
    /// A restarted node serves deleted records.
    DeletedRecordsComeBack,
    /// A compare-and-set of a znode succeeds whatever its version.
    ZnodeVersionIsIgnored,
}

impl PlantedBug {
    pub const ALL: [Self; 10] = [
        Self::AcknowledgedByLeader,
        Self::LossyRestartStaysInIsr,
        Self::UnsyncedMetadataCounts,
        Self::UncleanElections,
        Self::RetriesWithoutSequences,
        Self::NobodyIsEligible,
        Self::UndecidedIsVisible,
        Self::UndecidedAtFollowers,
        Self::DeletedRecordsComeBack,
        Self::ZnodeVersionIsIgnored,
    ];

    /// Returns whether brokers tolerate the bug, so that no check can find it.
    pub fn is_survived(self) -> bool {
        matches!(self, Self::UnsyncedMetadataCounts | Self::NobodyIsEligible)
    }

    /// Returns a seed that exposes the bug quickly, or would if brokers did not tolerate it.
    /// `None` if few schedules do, so that the bug has a scripted scenario instead.
    pub fn revealing_seed(self) -> Option<u64> {
        match self {
            Self::RetriesWithoutSequences
            | Self::UndecidedIsVisible
            | Self::UndecidedAtFollowers
            | Self::UncleanElections
            | Self::DeletedRecordsComeBack => Some(0),
            Self::AcknowledgedByLeader | Self::ZnodeVersionIsIgnored => Some(1),
            Self::NobodyIsEligible => Some(4),
            Self::UnsyncedMetadataCounts => Some(7),
            Self::LossyRestartStaysInIsr => None,
        }
    }

    /// Returns a short description.
    pub fn name(self) -> &'static str {
        match self {
            Self::AcknowledgedByLeader => "acknowledge before the high watermark",
            Self::LossyRestartStaysInIsr => "a lossy restart keeps its place",
            Self::UnsyncedMetadataCounts => "unsynced metadata counts",
            Self::UncleanElections => "whoever is there leads",
            Self::RetriesWithoutSequences => "retries without sequences",
            Self::NobodyIsEligible => "nobody is eligible outside of the ISR",
            Self::UndecidedIsVisible => "what is undecided is shown",
            Self::UndecidedAtFollowers => "followers show what is undecided",
            Self::DeletedRecordsComeBack => "what is deleted comes back",
            Self::ZnodeVersionIsIgnored => "znode versions are ignored",
        }
    }
}
