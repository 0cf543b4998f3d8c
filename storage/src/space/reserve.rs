//! The reserve: free space that records leave, so that a full directory can heal.
//!
//! Each purpose stops at a floor of free space, so none can use up the share of one below it.
//! `R` is [`DiskSpace::reserved_bytes`], and `C` the largest segment of a compacted log.
//!
//! | purpose | stops at |
//! |---|---|
//! | records | `R + C` |
//! | the files of a new log | `3/4 R + C` |
//! | offsets, share groups and ZooKeeper | `1/2 R + C` |
//! | ending transactions | `3/8 R + C` |
//! | metadata changes that can be rejected | `1/8 R` |
//! | compaction, which gives its space back | a quarter of a reserve file |
//! | other metadata, deleting, starting | 0 |

use milena_protocol::ids::Uuid;

use super::reserve_files::ReserveFile;
use crate::disk::DiskSpace;

/// What a write is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Records of a topic, on any replica, and all space that is taken ahead of need.
    Records,
    NewLog,
    /// The records of coordinators other than that of transactions.
    Coordinators,
    /// Transaction markers and the transaction log.
    Transactions,
    Compaction,
    OptionalMetadata,
    Metadata,
    /// Deleting and truncating, and storing what has been acknowledged already.
    Deletion,
}

impl Purpose {
    /// Returns the purpose of a log's batches, other than markers. It is the same on all replicas.
    pub(crate) fn of_log(topic: &str, topic_id: Uuid) -> Self {
        match topic {
            _ if topic_id.is_reserved() => Self::Metadata,
            "__transaction_state" => Self::Transactions,
            "__consumer_offsets" | "__share_group_state" | "__milena_zookeeper" => {
                Self::Coordinators
            }
            _ => Self::Records,
        }
    }

    /// Returns the purpose of one batch in a log of this purpose.
    #[inline]
    pub(crate) fn of_batch(self, is_control: bool) -> Self {
        if is_control && self != Self::Metadata { Self::Transactions } else { self }
    }

    /// Returns the free bytes above this purpose's floor.
    pub(super) fn available_bytes(self, space: DiskSpace, compaction_bytes: u64) -> u64 {
        let eighth = space.reserved_bytes() / 8;
        // If the share of compaction is gone already, keeping it would only stop the coordinators.
        let is_share_intact = space.usable_bytes >= 2 * eighth + compaction_bytes;
        let share = if is_share_intact { compaction_bytes } else { 0 };
        let floor = match self {
            Self::Records => space.reserved_bytes() + compaction_bytes,
            Self::NewLog => 6 * eighth + compaction_bytes,
            Self::Coordinators => 4 * eighth + share,
            Self::Transactions => 3 * eighth + share,
            Self::Compaction => ReserveFile::size_bytes(space.total_bytes) / 4,
            Self::OptionalMetadata => eighth,
            Self::Metadata | Self::Deletion => 0,
        };
        space.usable_bytes.saturating_sub(floor)
    }
}
