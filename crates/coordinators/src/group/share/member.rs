//! A member of a share group.

use std::collections::BTreeSet;

use milena_protocol::codec::Text;

use crate::group::assignor::PartitionsByTopic;
use crate::group::membership::LENGTH_BYTES;

/// The size of a member in its records, excluding strings: epochs and length prefixes.
const MEMBER_BYTES: usize = 100;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareGroupMember {
    /// The member id, which the client chooses.
    pub id: Text,
    pub rack_id: Option<Text>,
    pub client_id: Text,
    pub client_host: Text,
    pub topics: BTreeSet<Text>,
    pub epoch: i32,
    /// The previous member epoch, which the member still uses if it missed the last response.
    pub previous_epoch: i32,
    pub assigned: PartitionsByTopic,
}

impl ShareGroupMember {
    pub fn new(id: Text) -> Self {
        Self { id, previous_epoch: -1, ..Self::default() }
    }

    /// Upper bound on the size of its metadata in its records.
    pub(super) fn metadata_bytes(&self) -> usize {
        let topics: usize = self.topics.iter().map(|topic| topic.len() + LENGTH_BYTES).sum();
        let rack = self.rack_id.as_ref().map_or(0, |rack| rack.len());
        // The keys of three records contain the member id.
        MEMBER_BYTES
            + 3 * self.id.len()
            + topics
            + rack
            + self.client_id.len()
            + self.client_host.len()
    }

    /// Whether its metadata equals another member's; partitions are not compared.
    pub(super) fn has_same_metadata(&self, other: &Self) -> bool {
        self.rack_id == other.rack_id
            && self.client_id == other.client_id
            && self.client_host == other.client_host
            && self.topics == other.topics
    }

    pub(super) fn has_same_assignment(&self, other: &Self) -> bool {
        self.epoch == other.epoch
            && self.previous_epoch == other.previous_epoch
            && self.assigned == other.assigned
    }
}
