//! Planted bugs, which show that the checkers work.
//!
//! Some override one rule of the leader, others make its driver or the controller do one thing
//! wrong. The released code contains none of them.

use milena_cluster::replica::ReplicaRules;
use milena_protocol::ids::{BrokerEpoch, LeaderEpoch, Offset};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Bug {
    #[default]
    None,
    /// A follower truncates its log to its high watermark when the leader changes.
    TruncateToHighWatermark,
    /// A leader counts a follower's offset without checking that their logs agree.
    UnvalidatedFetch,
    /// Proposals do not contain the broker epochs of the replicas.
    JoinWithoutBrokerEpoch,
    /// A broker that has lost records stays in the ISR.
    LossyRestartKept,
    /// A broker that has lost records leaves the ISR and stays eligible.
    LossyEligible,
    /// Any live replica can lead, and the partition is not marked as recovering.
    ElectedOutsideIsr,
    /// A leader that returns does not start a new leader epoch.
    RestartKeepsEpoch,
    /// A broker takes its role from metadata older than its registration.
    RoleBeforeRegistration,
    /// Records count before they are synced, although `flush.messages` is 1.
    UnsyncedCounts,
    /// A broker takes its roles before its loss witness names the registration. The next process
    /// then repeats the registration, and with it the same leader epochs.
    RoleWithoutWitness,
    /// A broker does not persist its incarnation id before it registers. If it is killed before the
    /// response, it counts as a broker that has lost records.
    UnnotedRegistration,
    /// A broker does not notice that its log has shrunk.
    LossIgnored,
    /// Only the first process after a loss knows that the log is incomplete.
    MarkForgotten,
    /// A follower keeps its committed records even if it was not in sync, so that it cannot follow
    /// a leader from an unclean election.
    NeverTruncatesCommitted,
}

/// A replica joins the ISR as soon as it has reached the high watermark.
#[derive(Clone, Debug)]
pub enum NoEpochStart {}

impl ReplicaRules for NoEpochStart {
    fn may_join(end: Offset, high_watermark: Offset, _: Offset) -> bool {
        end >= high_watermark
    }
}

/// During an ISR change the high watermark waits only for replicas that are in both ISRs.
#[derive(Clone, Debug)]
pub enum SmallerIsrCounts {}

impl ReplicaRules for SmallerIsrCounts {
    fn is_counted(is_committed: bool, is_proposed: bool) -> bool {
        is_committed && is_proposed
    }
}

/// Proposed replicas count only after the change is committed.
#[derive(Clone, Debug)]
pub enum ProposedDoNotCount {}

impl ReplicaRules for ProposedDoNotCount {
    fn is_counted(is_committed: bool, _: bool) -> bool {
        is_committed
    }
}

/// Records are acknowledged with fewer in-sync replicas than required.
#[derive(Clone, Debug)]
pub enum AcknowledgedBelowMinimum {}

impl ReplicaRules for AcknowledgedBelowMinimum {
    fn is_enough(_: usize, _: usize) -> bool {
        true
    }
}

/// The high watermark waits for a follower that left the ISR, as long as it does not lag.
#[derive(Clone, Debug)]
pub enum DemotedFollowerAwaited {}

impl ReplicaRules for DemotedFollowerAwaited {
    fn may_be_joining(_: bool) -> bool {
        true
    }
}

#[derive(Clone, Debug)]
pub enum OldEpochCounts {}

impl ReplicaRules for OldEpochCounts {
    fn is_of_epoch(fetch: LeaderEpoch, own: LeaderEpoch) -> bool {
        fetch <= own
    }
}

/// Fetches with an older broker epoch count.
#[derive(Clone, Debug)]
pub enum OldIncarnationCounts {}

impl ReplicaRules for OldIncarnationCounts {
    fn is_current(_: Option<BrokerEpoch>, _: Option<BrokerEpoch>) -> bool {
        true
    }
}

/// The last replica in sync has lost records, and does not wait for the logs of the others.
#[derive(Clone, Debug)]
pub enum NoComparison {}

impl ReplicaRules for NoComparison {
    fn has_compared_enough(_: usize, _: bool) -> bool {
        true
    }
}

#[derive(Clone, Debug)]
pub enum FirstLogSuffices {}

impl ReplicaRules for FirstLogSuffices {
    fn has_compared_enough(unknown: usize, knows_any: bool) -> bool {
        unknown == 0 || knows_any
    }
}

/// A failed proposal is forgotten.
#[derive(Clone, Debug)]
pub enum FailedProposalForgotten {}

impl ReplicaRules for FailedProposalForgotten {
    fn keeps_rejected() -> bool {
        false
    }
}

/// After a power cut the last known leader leads with what it has.
#[derive(Clone, Debug)]
pub enum NeverYields {}

impl ReplicaRules for NeverYields {
    fn yields_after_power_loss(_: bool) -> bool {
        false
    }
}

/// After a power cut it hands over to a log with a later last epoch too.
#[derive(Clone, Debug)]
pub enum YieldsToLaterEpoch {}

impl ReplicaRules for YieldsToLaterEpoch {
    fn yields_after_power_loss(_: bool) -> bool {
        true
    }
}

#[derive(Clone, Debug)]
pub enum LastEpochWins {}

impl ReplicaRules for LastEpochWins {
    fn newest_epoch(last: LeaderEpoch, _: LeaderEpoch) -> LeaderEpoch {
        last
    }
}

/// A fetch counts before the follower has recorded the leader's epoch.
#[derive(Clone, Debug)]
pub enum FirstFetchCounts {}

impl ReplicaRules for FirstFetchCounts {
    fn has_followed(_: Option<LeaderEpoch>, _: LeaderEpoch) -> bool {
        true
    }
}

/// The log that followed the newest epoch wins, however short it is.
#[derive(Clone, Debug)]
pub enum ShortPrefixWins {}

impl ReplicaRules for ShortPrefixWins {
    fn is_extension(_: bool) -> bool {
        false
    }
}

/// High watermarks are no evidence.
#[derive(Clone, Debug)]
pub enum HighWatermarksIgnored {}

impl ReplicaRules for HighWatermarksIgnored {
    fn is_passed_over(_: bool) -> bool {
        false
    }
}
