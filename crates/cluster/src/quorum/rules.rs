//! The rules that make the quorum safe, and one that keeps elections short.
//!
//! [`KraftRules`] uses them unchanged. The simulator overrides one at a time to plant a bug that it
//! must find; the released code contains no such switch.

use milena_protocol::ids::{LeaderEpoch, Offset};

use super::message::CorrelationId;
use super::voters::ReplicaKey;

/// The end of a log as elections compare it: first by the epoch of the last record, then by the end
/// offset.
pub type LogEnd = (LeaderEpoch, Offset);

pub trait QuorumRules {
    fn majority(voters: usize) -> usize {
        voters / 2 + 1
    }

    /// Whether a candidate's log is at least as up to date as the voter's, so that it holds all
    /// committed records (Raft, section 5.4.1).
    fn is_up_to_date(candidate: LogEnd, voter: LogEnd) -> bool {
        candidate >= voter
    }

    /// Whether a vote request is for this member. It may have been sent to an address that another
    /// voter had before, and would then be counted as that voter's vote.
    fn is_addressee(addressed: &ReplicaKey, me: &ReplicaKey) -> bool {
        addressed.matches(me)
    }

    /// Whether a member holds its vote back because it may have lost records that it acknowledged.
    fn withholds_vote(is_catching_up: bool) -> bool {
        is_catching_up
    }

    /// Whether a leader may commit up to an offset that a majority holds: only if a record of its
    /// own epoch is below it (Raft, section 5.4.2).
    fn may_commit(end_offset: Offset, epoch_start_offset: Offset) -> bool {
        end_offset > epoch_start_offset
    }

    /// Whether a leader may change the voters: only after a record of its own epoch is committed.
    /// Else two leaders could derive two sets without a common majority from the same one.
    fn may_change_voters(high_watermark: Option<Offset>, epoch_start_offset: Offset) -> bool {
        high_watermark > Some(epoch_start_offset)
    }

    /// Whether the previous change of voters is committed, so that the next one may start.
    fn is_change_committed(high_watermark: Option<Offset>, changed_at: Option<Offset>) -> bool {
        changed_at.is_none_or(|offset| high_watermark > Some(offset))
    }

    fn is_response(awaited: CorrelationId, received: CorrelationId) -> bool {
        awaited == received
    }

    /// Whether a replica's log, which ends at `replica`, is a prefix of the leader's, which ends
    /// the replica's last epoch at `leader`.
    fn is_prefix(replica: LogEnd, leader: LogEnd) -> bool {
        replica.0 == leader.0 && replica.1 <= leader.1
    }

    /// Returns whether a voter whose log may have lost records must know all other logs before it
    /// votes. Its own log no longer proves that a candidate has every committed record.
    fn distrusts_incomplete_log() -> bool {
        true
    }

    /// The wait before an election for a rank: fixed slots, then the maximum of random slots.
    /// Safety does not depend on it, only how soon a leader is elected.
    fn turn(rank: u32, _voters: usize) -> (u32, u32) {
        (rank, 1)
    }
}

#[derive(Clone, Copy, Debug)]
pub enum KraftRules {}

impl QuorumRules for KraftRules {}
