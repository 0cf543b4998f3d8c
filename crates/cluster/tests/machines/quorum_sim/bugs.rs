//! Planted bugs, which show that the checkers work.
//!
//! Each overrides one rule, or makes the driver execute one output wrongly. The released code
//! contains none of them.

use milena_cluster::quorum::{CorrelationId, LogEnd, QuorumRules, ReplicaKey};
use milena_protocol::ids::Offset;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DriverBug {
    #[default]
    None,
    /// It reports data as flushed that it only wrote.
    UnsyncedCounts,
    /// It does not sync votes.
    VoteNotPersisted,
}

/// A voter votes for a candidate whose log is less up to date.
pub enum StaleLogVote {}

impl QuorumRules for StaleLogVote {
    fn is_up_to_date(_: LogEnd, _: LogEnd) -> bool {
        true
    }
}

pub enum VoteForAnotherVoter {}

impl QuorumRules for VoteForAnotherVoter {
    fn is_addressee(_: &ReplicaKey, _: &ReplicaKey) -> bool {
        true
    }
}

/// A voter on an empty disk votes before it has caught up.
pub enum EmptyDiskVotes {}

impl QuorumRules for EmptyDiskVotes {
    fn withholds_vote(_: bool) -> bool {
        false
    }
}

pub enum HalfMajority {}

impl QuorumRules for HalfMajority {
    fn majority(voters: usize) -> usize {
        voters.div_ceil(2)
    }
}

/// Records of older epochs are committed as soon as a majority has them.
pub enum OlderEpochCommits {}

impl QuorumRules for OlderEpochCommits {
    fn may_commit(_: Offset, _: Offset) -> bool {
        true
    }
}

/// The voters change before a record of the leader's own epoch is committed.
pub enum EarlyVoterChange {}

impl QuorumRules for EarlyVoterChange {
    fn may_change_voters(_: Option<Offset>, _: Offset) -> bool {
        true
    }
}

/// A change of the voters starts before the previous one is committed.
pub enum OverlappingVoterChange {}

impl QuorumRules for OverlappingVoterChange {
    fn is_change_committed(_: Option<Offset>, _: Option<Offset>) -> bool {
        true
    }
}

/// Responses are accepted for any request of the same type.
pub enum NoCorrelation {}

impl QuorumRules for NoCorrelation {
    fn is_response(_: CorrelationId, _: CorrelationId) -> bool {
        true
    }
}

/// Not a bug, but slow: all voters wait for at most one slot, whatever their ranks are.
pub enum JitterOfOneSlot {}

impl QuorumRules for JitterOfOneSlot {
    fn turn(_: u32, _: usize) -> (u32, u32) {
        (0, 1)
    }
}

/// The same with as many slots as there are ranks.
pub enum JitterOfAllSlots {}

impl QuorumRules for JitterOfAllSlots {
    fn turn(_: u32, voters: usize) -> (u32, u32) {
        (0, voters as u32)
    }
}

/// A leader counts a fetch offset without checking that the logs agree.
pub enum UnvalidatedFetch {}

impl QuorumRules for UnvalidatedFetch {
    fn is_prefix(_: LogEnd, _: LogEnd) -> bool {
        true
    }
}

/// A voter that has lost its log votes like any other.
pub enum IncompleteVoterVotes {}

impl QuorumRules for IncompleteVoterVotes {
    fn distrusts_incomplete_log() -> bool {
        false
    }
}
