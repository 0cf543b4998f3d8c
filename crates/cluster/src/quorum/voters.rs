//! The set of voters and its history along the log (KIP-853).
//!
//! A voter set takes effect when its record is appended, before it is committed; a truncation
//! reverts it. At `kraft.version` 0 the voters come from the configuration and their directory ids
//! are unknown; a key without a directory id matches the node with any directory.

use std::collections::BTreeMap;

use milena_protocol::ids::{NodeId, Offset, Uuid};

/// A replica of the metadata log: a node and its log directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReplicaKey {
    pub id: NodeId,
    /// The directory id; zero if unknown.
    pub directory_id: Uuid,
}

impl ReplicaKey {
    /// Whether both can be the same replica: the same node, and no two different directory ids.
    pub fn matches(&self, other: &Self) -> bool {
        let is_unknown = self.directory_id == Uuid::ZERO || other.directory_id == Uuid::ZERO;
        self.id == other.id && (is_unknown || self.directory_id == other.directory_id)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumEndpoint {
    pub name: String,
    pub host: String,
    pub port: u16,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voter {
    pub key: ReplicaKey,
    pub endpoints: Vec<QuorumEndpoint>,
    /// The lowest and highest supported level of `kraft.version`.
    pub kraft_versions: (i16, i16),
}

impl Voter {
    pub fn bare(key: ReplicaKey) -> Self {
        Self { key, endpoints: Vec::new(), kraft_versions: KRAFT_VERSIONS }
    }
}

/// A voter that was found at other endpoints than the voter set has.
#[derive(Clone, Debug)]
pub(super) struct MovedVoter {
    /// Its entry in the voter set at that time. Any change of the entry is more recent.
    pub(super) recorded: Voter,
    pub(super) endpoints: Vec<QuorumEndpoint>,
}

pub const KRAFT_VERSIONS: (i16, i16) = (0, 1);
/// The level of `kraft.version` from which the log holds the voters.
pub const DYNAMIC_VOTERS: i16 = 1;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VoterSet(BTreeMap<NodeId, Voter>);

impl FromIterator<Voter> for VoterSet {
    fn from_iter<I: IntoIterator<Item = Voter>>(voters: I) -> Self {
        Self(voters.into_iter().map(|voter| (voter.key.id, voter)).collect())
    }
}

impl VoterSet {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether the set is empty, as on a member that does not know the quorum yet.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn voter(&self, id: NodeId) -> Option<&Voter> {
        self.0.get(&id)
    }

    pub fn contains(&self, key: &ReplicaKey) -> bool {
        self.0.get(&key.id).is_some_and(|voter| voter.key.matches(key))
    }

    pub fn is_only(&self, key: &ReplicaKey) -> bool {
        self.len() == 1 && self.contains(key)
    }

    /// The voters, by ascending node id.
    pub fn iter(&self) -> impl Iterator<Item = &Voter> {
        self.0.values()
    }

    /// The node ids, ascending.
    pub fn ids(&self) -> impl Iterator<Item = NodeId> {
        self.0.keys().copied()
    }

    /// The keys, by ascending node id.
    pub fn keys(&self) -> Vec<ReplicaKey> {
        self.iter().map(|voter| voter.key).collect()
    }

    #[must_use]
    pub fn with(&self, voter: Voter) -> Self {
        let mut voters = self.clone();
        voters.0.insert(voter.key.id, voter);
        voters
    }

    #[must_use]
    pub fn without(&self, id: NodeId) -> Self {
        let mut voters = self.clone();
        voters.0.remove(&id);
        voters
    }
}

/// `kraft.version` and voters at one offset of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuorumMembership {
    pub kraft_version: i16,
    pub voters: VoterSet,
}

/// The changes of `kraft.version` and voters along the log.
#[derive(Clone, Debug)]
pub struct VoterHistory {
    /// The membership below the first record: from the configuration or a snapshot.
    base: QuorumMembership,
    versions: BTreeMap<Offset, i16>,
    sets: BTreeMap<Offset, VoterSet>,
}

impl VoterHistory {
    /// A history that starts with the configured membership or with a snapshot's.
    pub fn new(base: QuorumMembership) -> Self {
        Self { base, versions: BTreeMap::new(), sets: BTreeMap::new() }
    }

    pub fn voters(&self) -> &VoterSet {
        self.sets.values().next_back().unwrap_or(&self.base.voters)
    }

    pub fn kraft_version(&self) -> i16 {
        self.versions.values().next_back().copied().unwrap_or(self.base.kraft_version)
    }

    /// The offset of the current voters' record; none if they come from the configuration or a
    /// snapshot.
    pub fn changed_at(&self) -> Option<Offset> {
        self.sets.keys().next_back().copied()
    }

    /// The membership at an end offset.
    pub fn at(&self, end_offset: Offset) -> QuorumMembership {
        let versions = self.versions.range(..end_offset).next_back();
        let sets = self.sets.range(..end_offset).next_back();
        QuorumMembership {
            kraft_version: versions.map_or(self.base.kraft_version, |(_, version)| *version),
            voters: sets.map_or(&self.base.voters, |(_, voters)| voters).clone(),
        }
    }

    pub fn set_version(&mut self, offset: Offset, version: i16) {
        self.versions.insert(offset, version);
    }

    pub fn set_voters(&mut self, offset: Offset, voters: VoterSet) {
        self.sets.insert(offset, voters);
    }

    /// Reverts changes at or above this end offset.
    pub fn truncate(&mut self, end_offset: Offset) {
        self.versions.split_off(&end_offset);
        self.sets.split_off(&end_offset);
    }

    /// Drops the history below a new log start, but keeps the membership at that point.
    pub fn trim(&mut self, start_offset: Offset) {
        self.base = self.at(start_offset);
        self.versions = self.versions.split_off(&start_offset);
        self.sets = self.sets.split_off(&start_offset);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(ids: &[i32]) -> VoterSet {
        let key = |id: &i32| ReplicaKey { id: NodeId(*id), directory_id: Uuid::from_u128(7) };
        ids.iter().map(|id| Voter::bare(key(id))).collect()
    }

    #[test]
    fn a_truncation_takes_a_set_back() {
        let mut history =
            VoterHistory::new(QuorumMembership { kraft_version: 1, voters: set(&[1]) });
        history.set_voters(Offset(5), set(&[1, 2]));
        history.set_voters(Offset(9), set(&[1, 2, 3]));
        assert_eq!(history.voters().len(), 3);
        history.truncate(Offset(9));
        assert_eq!((history.voters().len(), history.changed_at()), (2, Some(Offset(5))));
        assert_eq!(history.at(Offset(5)).voters, set(&[1]), "an end is exclusive");
        history.trim(Offset(6));
        assert_eq!((history.voters().len(), history.changed_at()), (2, None));
        history.truncate(Offset(6));
        assert_eq!(*history.voters(), set(&[1, 2]));
    }

    /// A voter with a replaced disk must not vote in place of the lost one.
    #[test]
    fn another_directory_is_another_voter() {
        let voters = set(&[1]);
        let key =
            |directory| ReplicaKey { id: NodeId(1), directory_id: Uuid::from_u128(directory) };
        assert!(voters.contains(&key(7)) && voters.contains(&key(0)));
        assert!(!voters.contains(&key(8)));
    }
}
