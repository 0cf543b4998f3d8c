//! The rules that make replication safe on the leader.
//!
//! [`KafkaReplicaRules`] uses them unchanged. The simulator overrides one at a time to plant a bug
//! that it must find; the released code contains no such switch.

use milena_protocol::ids::{BrokerEpoch, LeaderEpoch, Offset};

pub trait ReplicaRules {
    /// Whether the high watermark waits for a replica: if it is in the committed ISR, or would be
    /// once a proposal is accepted (KIP-497).
    fn is_counted(is_committed: bool, is_proposed: bool) -> bool {
        is_committed || is_proposed
    }

    /// Whether enough replicas are in sync for the high watermark to advance (KIP-966).
    fn is_enough(in_sync: usize, min_in_sync: usize) -> bool {
        in_sync >= min_in_sync
    }

    /// Whether a replica with this log end offset may join the ISR. The start of the leader epoch
    /// counts too, because a new leader's high watermark can be below acknowledged records.
    fn may_join(end: Offset, high_watermark: Offset, epoch_start: Offset) -> bool {
        end >= high_watermark && end >= epoch_start
    }

    /// Whether the high watermark may wait for a replica outside the ISR, so that it can join: only
    /// if it has fetched since it left. Else writes would still wait for a demoted follower.
    fn may_be_joining(has_fetched_since_leaving: bool) -> bool {
        has_fetched_since_leaving
    }

    /// Whether a fetch names the leader's epoch. In another epoch the same offset may be another
    /// record.
    fn is_of_epoch(fetch: LeaderEpoch, own: LeaderEpoch) -> bool {
        fetch == own
    }

    /// Whether a fetch comes from the latest known registration of the broker: after a restart it
    /// may have lost records (KIP-903). Brokers before KIP-903 send no broker epoch.
    fn is_current(fetch: Option<BrokerEpoch>, known: Option<BrokerEpoch>) -> bool {
        fetch.is_none() || fetch >= known
    }

    /// Whether a follower has recorded that its log is a prefix of this leader's. Only then does
    /// its fetch count: the fetch may be its last act, and its log must still win a comparison.
    /// Apache Kafka reports no followed epoch.
    fn has_followed(followed: Option<LeaderEpoch>, own: LeaderEpoch) -> bool {
        followed.is_none_or(|epoch| epoch == own)
    }

    /// Returns whether a replica in a rejected proposal keeps counting until the partition epoch
    /// increases, because a duplicate of the proposal may still be accepted.
    fn keeps_rejected() -> bool {
        true
    }

    /// Returns whether a leader that has lost records may choose the best log while `unknown` logs
    /// have not been reported. Any of them may be the only one with the last committed records.
    fn has_compared_enough(unknown: usize, _knows_any: bool) -> bool {
        unknown == 0
    }

    /// The newest epoch whose leader's log a log is known to be a prefix of.
    fn newest_epoch(last: LeaderEpoch, followed: LeaderEpoch) -> LeaderEpoch {
        last.max(followed)
    }

    /// Whether a comparison moves on from the best log so far to another one. A log of the newest
    /// epoch may still be catching up.
    fn is_extension(extends: bool) -> bool {
        extends
    }

    /// Whether a log is left out of a comparison.
    fn is_passed_over(lacks_committed_records: bool) -> bool {
        lacks_committed_records
    }

    /// Whether an unclean leader that may have lost unsynced records hands over to a log that ends
    /// later. Only a log that is known to extend its own qualifies: one that diverges from the last
    /// leader's has no other committed records.
    fn yields_after_power_loss(is_extension: bool) -> bool {
        is_extension
    }
}

#[derive(Clone, Copy, Debug)]
pub enum KafkaReplicaRules {}

impl ReplicaRules for KafkaReplicaRules {}
