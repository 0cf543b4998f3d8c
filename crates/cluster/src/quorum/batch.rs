//! Batches of the metadata log as the quorum sees them: offsets, epoch, and the control records
//! that change the quorum itself.

use bytes::Bytes;
use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp};

use super::voters::{QuorumMembership, ReplicaKey, VoterSet};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderBatch {
    pub base_offset: Offset,
    pub epoch: LeaderEpoch,
    pub timestamp: Timestamp,
    pub content: BatchContent,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BatchContent {
    /// The control record that begins an epoch.
    LeaderChange {
        leader: ReplicaKey,
        voters: Vec<ReplicaKey>,
        granting: Vec<ReplicaKey>,
    },
    /// The control records of `kraft.version` and of the voters, in one batch so that they take
    /// effect together.
    Membership(QuorumMembership),
    Voters(VoterSet),
    Records(Vec<Bytes>),
}

impl BatchContent {
    pub fn record_count(&self) -> i64 {
        match self {
            Self::LeaderChange { .. } | Self::Voters(_) => 1,
            Self::Membership(_) => 2,
            Self::Records(values) => values.len() as i64,
        }
    }

    /// The control records that change the voters or `kraft.version`, in record order.
    pub fn control(&self) -> Vec<MembershipRecord> {
        match self {
            Self::Membership(QuorumMembership { kraft_version, voters }) => {
                vec![
                    MembershipRecord::KraftVersion(*kraft_version),
                    MembershipRecord::Voters(voters.clone()),
                ]
            }
            Self::Voters(voters) => vec![MembershipRecord::Voters(voters.clone())],
            Self::LeaderChange { .. } | Self::Records(_) => Vec::new(),
        }
    }
}

impl LeaderBatch {
    /// The control records that change the voters or `kraft.version`, each with its offset.
    pub fn control(&self) -> Vec<(Offset, MembershipRecord)> {
        let records = self.content.control().into_iter().enumerate();
        records.map(|(index, control)| (self.base_offset.plus(index as i64), control)).collect()
    }

    /// The offset after its last record.
    pub fn end_offset(&self) -> Offset {
        self.base_offset.plus(self.content.record_count())
    }
}

/// A control record that changes the voters or `kraft.version`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembershipRecord {
    KraftVersion(i16),
    Voters(VoterSet),
}

/// A batch that a follower copies from the leader, byte for byte.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicatedBatch {
    pub base_offset: Offset,
    /// The offset after its last record.
    pub end_offset: Offset,
    pub epoch: LeaderEpoch,
    /// The control records in it, each with its offset; most batches have none.
    pub control: Vec<(Offset, MembershipRecord)>,
    /// The encoded batch. The driver has verified its checksum.
    pub bytes: Bytes,
}
