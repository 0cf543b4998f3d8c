//! The designs to explore, with their scopes.

use std::fmt::Debug;
use std::hash::Hash;

use crate::check::{DesignModel, ExplorationReport, check};
use crate::consensus::{CoinKind, ConsensusDesign, ConsensusModel, ConsensusScope};
use crate::election::{
    ElectionAction, ElectionDesign, ElectionModel, ElectionScope, QuorumMessage,
};
use crate::mirror::{MirrorDesign, MirrorModel, MirrorScope};
use crate::mirror_offsets::{OffsetsDesign, OffsetsModel, OffsetsScope};
use crate::replication::{
    ReplicationAction, ReplicationDesign, ReplicationMessage, ReplicationModel, ReplicationScope,
};
use crate::restart::{RestartDesign, RestartModel, RestartScope};
use crate::tier::{TierDesign, TierModel, TierScope};
use crate::transaction::{TransactionDesign, TransactionModel, TransactionScope};
use crate::transaction_syncs::{SyncDesign, SyncModel, SyncScope, TopicKind};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExplorationSize {
    /// Takes seconds; for `cargo test --features long`.
    Quick,
    /// Takes a minute; for `cargo xtask test-long`.
    Small,
    /// Takes minutes; for `cargo xtask models`.
    Large,
}

/// Explores all models whose name, design and scope contain a text, and passes on each report as
/// soon as it is ready.
pub fn run(
    size: ExplorationSize,
    threads: usize,
    only: &str,
    mut each: impl FnMut(ExplorationReport),
) {
    explore(elections(size), wrong_elections(), threads, only, &mut each);
    explore(replications(size), wrong_replications(), threads, only, &mut each);
    explore(restarts(size), wrong_restarts(), threads, only, &mut each);
    explore(consensuses(size), wrong_consensuses(), threads, only, &mut each);
    explore(transactions(size), wrong_transactions(), threads, only, &mut each);
    explore(transaction_syncs(size), wrong_transaction_syncs(), threads, only, &mut each);
    explore(tiers(size), wrong_tiers(), threads, only, &mut each);
    explore(mirrors(size), wrong_mirrors(), threads, only, &mut each);
    explore(mirrored_offsets(size), wrong_mirrored_offsets(), threads, only, &mut each);
}

fn explore<M>(
    correct: Vec<M>,
    faulty: Vec<M>,
    threads: usize,
    only: &str,
    each: &mut impl FnMut(ExplorationReport),
) where
    M: DesignModel + Send + Sync + 'static,
    M::State: Clone + Debug + Hash + PartialEq + Send + Sync,
    M::Action: Clone + Debug + PartialEq,
{
    for model in correct.into_iter().chain(faulty) {
        let name = format!("{}, {}: {}", M::MODEL, model.design(), model.scope());
        if name.contains(only) {
            each(check(model, threads));
        }
    }
}

pub fn elections(size: ExplorationSize) -> Vec<ElectionModel> {
    let three =
        ElectionScope { voters: 3, others: 0, epochs: 2, records: 0, crashes: 0, changes: 0 };
    let changing = ElectionScope { epochs: 1, crashes: 1, changes: 1, ..three };
    let right = |scope, opening| ElectionModel { design: ElectionDesign::Correct, scope, opening };
    let mut runs = vec![right(changing, Vec::new())];
    if size != ExplorationSize::Quick {
        runs.push(right(three, Vec::new()));
    }
    if size == ExplorationSize::Large {
        runs.push(right(ElectionScope { crashes: 1, ..three }, Vec::new()));
        runs.push(right(ElectionScope { records: 1, ..three }, Vec::new()));
        runs.push(right(ElectionScope { epochs: 4, crashes: 0, ..three }, figure_8()));
        runs.push(right(ElectionScope { crashes: 0, changes: 1, ..three }, Vec::new()));
    }
    runs
}

/// Returns the faulty election models, each with a scope that exposes the fault.
pub fn wrong_elections() -> Vec<ElectionModel> {
    let three =
        ElectionScope { voters: 3, others: 0, epochs: 2, records: 0, crashes: 0, changes: 0 };
    let five = ElectionScope { voters: 4, others: 1, epochs: 3, changes: 2, ..three };
    let wrong = |design, scope| ElectionModel { design, scope, opening: Vec::new() };
    vec![
        wrong(ElectionDesign::StaleLogVote, three),
        wrong(ElectionDesign::HalfMajority, ElectionScope { voters: 2, epochs: 1, ..three }),
        ElectionModel {
            opening: figure_8(),
            ..wrong(ElectionDesign::OlderEpochCommits, ElectionScope { epochs: 4, ..three })
        },
        wrong(ElectionDesign::VoteNotPersisted, ElectionScope { epochs: 1, crashes: 1, ..three }),
        wrong(ElectionDesign::UnsyncedCounts, ElectionScope { crashes: 1, ..three }),
        wrong(ElectionDesign::UnvalidatedFetch, ElectionScope { epochs: 3, ..three }),
        wrong(ElectionDesign::OverlappingChange, ElectionScope { changes: 2, ..three }),
        ElectionModel {
            opening: two_changes_at_once(),
            ..wrong(ElectionDesign::EarlyChange, five)
        },
    ]
}

/// Returns the steps of Raft's figure 8 up to (b): node 0 leads epoch 1 and node 1 leads epoch 2,
/// each with a record that no other node has.
fn figure_8() -> Vec<ElectionAction> {
    let first = QuorumMessage::Vote { from: 0, epoch: 1, log_end: (0, 0) };
    let second = QuorumMessage::Vote { from: 1, epoch: 2, log_end: (0, 0) };
    vec![
        ElectionAction::Stand(0),
        ElectionAction::Vote(1, first),
        ElectionAction::Lead(0),
        ElectionAction::Sync(0),
        ElectionAction::Stand(1),
        ElectionAction::Vote(2, second),
        ElectionAction::Lead(1),
        ElectionAction::Sync(1),
        ElectionAction::Vote(0, second),
    ]
}

/// Returns the steps of two overlapping changes of voters 0 to 3 (Ongaro, 2015): node 0 leads epoch
/// 1 and adds voter 4, which only voter 4 has learned; node 1 leads epoch 2 and removes voter 0,
/// which only node 1 knows.
fn two_changes_at_once() -> Vec<ElectionAction> {
    let first = QuorumMessage::Vote { from: 0, epoch: 1, log_end: (0, 0) };
    let second = QuorumMessage::Vote { from: 1, epoch: 2, log_end: (0, 0) };
    let fetch = |log_end| {
        ElectionAction::Serve(QuorumMessage::Fetch { from: 4, to: 0, epoch: 1, log_end }, true)
    };
    vec![
        ElectionAction::Stand(0),
        ElectionAction::Vote(1, first),
        ElectionAction::Vote(2, first),
        ElectionAction::Lead(0),
        ElectionAction::Change(0, 0b1_1111),
        ElectionAction::Sync(0),
        ElectionAction::Fetch(4, 0),
        fetch((0, 0)),
        ElectionAction::Sync(4),
        ElectionAction::Fetch(4, 0),
        fetch((1, 1)),
        ElectionAction::Sync(4),
        ElectionAction::Stand(1),
        ElectionAction::Vote(2, second),
        ElectionAction::Vote(3, second),
        ElectionAction::Lead(1),
        ElectionAction::Change(1, 0b0_1110),
        ElectionAction::Sync(1),
        ElectionAction::Vote(0, second),
    ]
}

pub fn replications(size: ExplorationSize) -> Vec<ReplicationModel> {
    let right =
        |scope| ReplicationModel { design: ReplicationDesign::Correct, scope, opening: Vec::new() };
    let two = two_replicas();
    let durable = ReplicationScope { min_insync: 1, is_durable: true, ..two };
    let three = ReplicationScope { replicas: 3, records: 1, ..two };
    let mut runs = vec![
        right(ReplicationScope { min_insync: 1, epochs: 2, changes: 3, crashes: 0, ..two }),
        leader_killed(one_damaged_log()),
        leader_killed(ReplicationScope { min_insync: 2, ..one_damaged_log() }),
        diverged(ReplicationDesign::Correct),
    ];
    if size != ExplorationSize::Quick {
        runs.extend([
            right(two),
            right(ReplicationScope { epochs: 2, changes: 2, crashes: 2, ..durable }),
            right(ReplicationScope { epochs: 2, changes: 3, crashes: 0, ..three }),
        ]);
    }
    if size == ExplorationSize::Large {
        runs.extend([
            right(ReplicationScope { changes: 5, ..two }),
            right(ReplicationScope { epochs: 3, changes: 3, crashes: 2, ..durable }),
            right(compared_logs()),
        ]);
    }
    runs
}

/// Returns the faulty replication models, each with a scope that exposes the fault.
pub fn wrong_replications() -> Vec<ReplicationModel> {
    let two = ReplicationScope { records: 1, ..two_replicas() };
    let single = ReplicationScope { min_insync: 1, crashes: 0, ..two };
    let wrong = |design, scope| ReplicationModel { design, scope, opening: Vec::new() };
    vec![
        wrong(
            ReplicationDesign::TruncateToHighWatermark,
            ReplicationScope { crashes: 1, ..single },
        ),
        wrong(ReplicationDesign::NoEpochStart, ReplicationScope { changes: 5, ..two }),
        wrong(ReplicationDesign::JoinWithoutBrokerEpoch, ReplicationScope { changes: 5, ..two }),
        wrong(ReplicationDesign::SmallerIsrCounts, single),
        wrong(ReplicationDesign::AcknowledgeBelowMinInsync, two),
        ReplicationModel {
            opening: truncated_and_back(),
            ..wrong(
                ReplicationDesign::OldEpochCounts,
                ReplicationScope { replicas: 3, records: 2, epochs: 4, changes: 8, ..single },
            )
        },
        wrong(ReplicationDesign::OldIncarnationCounts, two),
        wrong(ReplicationDesign::RejectedProposalForgotten, single),
        wrong(ReplicationDesign::LossyRestartKept, two),
        wrong(ReplicationDesign::NoEligibleLeaders, two),
        wrong(ReplicationDesign::IncompleteLeads, one_damaged_log()),
        wrong(ReplicationDesign::LogsNotCompared, one_damaged_log()),
        diverged(ReplicationDesign::LastEpochWins),
        diverged(ReplicationDesign::HighWatermarkDecides),
        diverged(ReplicationDesign::ShortPrefixWins),
        diverged(ReplicationDesign::LongestWins),
        diverged(ReplicationDesign::FirstFetchCounts),
        diverged(ReplicationDesign::EpochRecordedAtFetch),
    ]
}

fn two_replicas() -> ReplicationScope {
    ReplicationScope {
        replicas: 2,
        min_insync: 2,
        records: 2,
        epochs: 3,
        changes: 4,
        crashes: 1,
        damages: 0,
        is_durable: false,
        compares_logs: false,
    }
}

/// Returns the correct model, starting from the state in which both replicas have acknowledged a
/// record and the leader is killed.
fn leader_killed(scope: ReplicationScope) -> ReplicationModel {
    use ReplicationAction::{Append, Fetch, Kill, Replicate};
    let opening =
        vec![Append(0), Fetch(1), Replicate(1, true), Fetch(1), Replicate(1, true), Kill(0)];
    ReplicationModel { design: ReplicationDesign::Correct, scope, opening }
}

/// Returns a scope large enough for the last in-sync replica to lose its log and hand over
/// leadership.
fn one_damaged_log() -> ReplicationScope {
    ReplicationScope { min_insync: 1, records: 1, changes: 5, damages: 1, ..two_replicas() }
}

/// Returns a scope large enough for a leader to commit a record that a former leader has replaced.
fn compared_logs() -> ReplicationScope {
    ReplicationScope {
        replicas: 3,
        min_insync: 1,
        changes: 3,
        crashes: 0,
        compares_logs: true,
        ..two_replicas()
    }
}

/// Returns a model that starts from the state in which replicas 0 and 1 have each led, and have
/// each written a record that no other replica has.
fn diverged(design: ReplicationDesign) -> ReplicationModel {
    use ReplicationAction::{Append, Elect, Learn};
    let opening = vec![Append(0), Elect(1), Learn(1), Append(1)];
    ReplicationModel { design, scope: compared_logs(), opening }
}

/// Replica 1 fetches a record from leader 0. Then replica 2, which does not have it, leads epoch 2,
/// and replica 0 truncates it. Replica 0 leads again in epoch 3, while replica 1 still follows
/// epoch 1.
fn truncated_and_back() -> Vec<ReplicationAction> {
    let join = ReplicationMessage::Alter {
        from: 2,
        leader_epoch: 2,
        partition_epoch: 3,
        isr: 0b101,
        broker_epochs: [1, 0, 0],
    };
    vec![
        ReplicationAction::Append(0),
        ReplicationAction::Replicate(1, true),
        ReplicationAction::Fetch(1),
        ReplicationAction::Fence(1),
        ReplicationAction::Fence(0),
        ReplicationAction::Unfence(0),
        ReplicationAction::Learn(2),
        ReplicationAction::Learn(0),
        ReplicationAction::Replicate(0, true),
        ReplicationAction::Replicate(0, true),
        ReplicationAction::Propose(2, 0),
        ReplicationAction::Alter(join),
        ReplicationAction::Fence(2),
        ReplicationAction::Learn(0),
    ]
}

pub fn transactions(size: ExplorationSize) -> Vec<TransactionModel> {
    let right = |(producers, transactions, crashes)| TransactionModel {
        design: TransactionDesign::Correct,
        scope: TransactionScope { producers, transactions, crashes },
    };
    let scopes: &[_] = match size {
        ExplorationSize::Quick => &[(1, 1, 1)],
        ExplorationSize::Small => &[(1, 1, 1), (1, 2, 0), (2, 1, 0)],
        ExplorationSize::Large => &[(1, 1, 2), (1, 2, 1), (2, 1, 1)],
    };
    scopes.iter().copied().map(right).collect()
}

/// Returns the faulty transaction models, each with a scope that exposes the fault.
pub fn wrong_transactions() -> Vec<TransactionModel> {
    let wrong = |design, (producers, transactions, crashes)| TransactionModel {
        design,
        scope: TransactionScope { producers, transactions, crashes },
    };
    vec![
        wrong(TransactionDesign::NoBumpOnFence, (2, 1, 0)),
        wrong(TransactionDesign::NoBumpOnEnd, (1, 2, 0)),
        wrong(TransactionDesign::MarkersBeforeDecision, (1, 1, 1)),
        wrong(TransactionDesign::NoVerification, (1, 1, 0)),
        wrong(TransactionDesign::OlderMarkerAccepted, (1, 2, 0)),
        wrong(TransactionDesign::MarkersNotResumed, (1, 1, 1)),
    ]
}

/// Returns the models of a transaction's syncs with the correct rules, for both versions.
pub fn transaction_syncs(size: ExplorationSize) -> Vec<SyncModel> {
    use TopicKind::{Offsets, Synced, Unsynced};
    let (transactions, power_cuts) = match size {
        ExplorationSize::Quick => (1, 2),
        ExplorationSize::Small => (2, 1),
        ExplorationSize::Large => (2, 2),
    };
    let both_versions = |topics| {
        [false, true].map(|bumps_epoch| SyncModel {
            design: SyncDesign::Correct,
            scope: SyncScope { bumps_epoch, topics, transactions, power_cuts },
        })
    };
    let topics = [[Synced, Offsets], [Unsynced, Synced], [Unsynced, Unsynced]];
    topics.into_iter().flat_map(both_versions).collect()
}

/// Returns the faulty models of a transaction's syncs, each with a scope that exposes the fault.
pub fn wrong_transaction_syncs() -> Vec<SyncModel> {
    use TopicKind::{Offsets, Synced, Unsynced};
    let wrong = |design, bumps_epoch, topics| SyncModel {
        design,
        scope: SyncScope { bumps_epoch, topics, transactions: 2, power_cuts: 1 },
    };
    vec![
        wrong(SyncDesign::LogNotSynced, true, [Synced, Synced]),
        wrong(SyncDesign::AbortNotSynced, false, [Unsynced, Synced]),
        wrong(SyncDesign::OldCommitNotSynced, false, [Unsynced, Synced]),
        wrong(SyncDesign::OffsetsNotSynced, true, [Synced, Offsets]),
        wrong(SyncDesign::MarkerNotRestored, true, [Unsynced, Synced]),
        wrong(SyncDesign::NextDoesNotWait, true, [Unsynced, Synced]),
    ]
}

/// Returns the models of the loss witness with the correct rules, for each kind of system.
pub fn restarts(size: ExplorationSize) -> Vec<RestartModel> {
    let changes = if size == ExplorationSize::Quick { 2 } else { 5 };
    [(true, true), (true, false), (false, true), (false, false)]
        .map(|(has_unique_mounts, has_file_system_id)| RestartModel {
            design: RestartDesign::Correct,
            scope: RestartScope { has_unique_mounts, has_file_system_id, changes },
        })
        .to_vec()
}

pub fn wrong_restarts() -> Vec<RestartModel> {
    let scope = RestartScope { has_unique_mounts: false, has_file_system_id: true, changes: 1 };
    [
        RestartDesign::BootIdSuffices,
        RestartDesign::BootIdIgnored,
        RestartDesign::ReusedMountIdCounts,
        RestartDesign::LossForgotten,
        RestartDesign::AppendsDuringStop,
        RestartDesign::RecordedBeforeSync,
        RestartDesign::ClosedLogsVouched,
        RestartDesign::FailedSyncVouched,
        RestartDesign::NotWithdrawn,
        RestartDesign::WithdrawalUnsynced,
    ]
    .map(|design| RestartModel { design, scope })
    .to_vec()
}

pub fn consensuses(size: ExplorationSize) -> Vec<ConsensusModel> {
    let rounds = if size == ExplorationSize::Large { 3 } else { 2 };
    let right = |coin| ConsensusModel {
        design: ConsensusDesign::Correct,
        coin,
        scope: ConsensusScope { rounds, ..three_voters() },
    };
    vec![right(CoinKind::Local), right(CoinKind::Common)]
}

pub fn wrong_consensuses() -> Vec<ConsensusModel> {
    let wrong = |design| ConsensusModel { design, coin: CoinKind::Local, scope: three_voters() };
    [
        ConsensusDesign::OneProposalDecides,
        ConsensusDesign::ProposalIgnored,
        ConsensusDesign::HalfProposes,
    ]
    .map(wrong)
    .to_vec()
}

fn three_voters() -> ConsensusScope {
    ConsensusScope { voters: 3, faults: 1, rounds: 2 }
}

pub fn tiers(size: ExplorationSize) -> Vec<TierModel> {
    let two = two_tiered_leaders();
    let mut scopes = vec![two];
    if size != ExplorationSize::Quick {
        scopes.push(TierScope { uploads: 4, commits: 6, is_compacted: true, ..two });
    }
    if size == ExplorationSize::Large {
        scopes.push(TierScope { epochs: 3, uploads: 3, commits: 6, ..two });
    }
    scopes.into_iter().map(|scope| TierModel { design: TierDesign::Correct, scope }).collect()
}

pub fn wrong_tiers() -> Vec<TierModel> {
    let two = two_tiered_leaders();
    let compacted = TierScope { epochs: 1, is_compacted: true, ..two };
    [
        (TierDesign::UnconditionalCommit, two),
        (TierDesign::LocalDeletionBeforeCommit, two),
        (TierDesign::UnstableUpload, two),
        (TierDesign::ObjectDeletedBeforeEntry, two),
        (TierDesign::OwnGenerationSwept, two),
        (TierDesign::BucketIgnored, two),
        (TierDesign::ReadWithoutClaim, two),
        (TierDesign::TombstoneDroppedLocally, compacted),
    ]
    .map(|(design, scope)| TierModel { design, scope })
    .to_vec()
}

fn two_tiered_leaders() -> TierScope {
    TierScope { records: 2, epochs: 2, uploads: 2, commits: 4, is_compacted: false }
}

pub fn mirrors(size: ExplorationSize) -> Vec<MirrorModel> {
    let (cut, failback) = (mirror_cut(), mirror_failback());
    let branches = MirrorScope { has_follower: [true, false], unclean_elections: 2, ..cut };
    let single = MirrorScope { has_follower: [false; 2], elections: 0, absences: 0, ..failback };
    let mut scopes = vec![
        cut,
        branches,
        MirrorScope { elections: 0, deletions: 1, ..failback },
        MirrorScope { unclean_elections: 1, leaps: 1, has_checksums: true, ..single },
    ];
    if size != ExplorationSize::Quick {
        scopes.extend([
            failback,
            MirrorScope { deletions: 1, switches: 1, has_checksums: true, ..cut },
            MirrorScope { records: 3, deletions: 1, ..branches },
            MirrorScope { records: 3, leaps: 1, switches: 3, ..single },
        ]);
    }
    if size == ExplorationSize::Large {
        let both = MirrorScope { has_follower: [true; 2], absences: 2, ..cut };
        scopes.extend([
            MirrorScope { records: 3, unclean_elections: 2, ..both },
            MirrorScope { elections: 0, switches: 2, ..both },
            MirrorScope { records: 3, deletions: 1, ..failback },
        ]);
    }
    scopes.into_iter().map(|scope| MirrorModel { design: MirrorDesign::Correct, scope }).collect()
}

/// Returns the faulty models of mirroring, each with a scope that exposes the fault.
pub fn wrong_mirrors() -> Vec<MirrorModel> {
    let plain = MirrorScope { records: 2, ..MirrorScope::default() };
    let unclean = MirrorScope { unclean_elections: 1, ..plain };
    let replicated = MirrorScope { has_follower: [false, true], ..plain };
    let leaping = MirrorScope { leaps: 1, switches: 2, ..plain };
    [
        (MirrorDesign::EpochNotRaised, MirrorScope { leaps: 1, ..plain }),
        (MirrorDesign::EpochBegun, plain),
        (MirrorDesign::UnwrittenEpochsKept, MirrorScope { switches: 2, ..unclean }),
        (MirrorDesign::NoEndForUnseenEpoch, MirrorScope { elections: 1, ..replicated }),
        (MirrorDesign::PromotedInNextEpoch, leaping),
        (MirrorDesign::ReversalUnchecked, leaping),
        (MirrorDesign::UnguardedCut, MirrorScope { unclean_elections: 1, ..replicated }),
        (MirrorDesign::CutEndsEarly, MirrorScope { unclean_elections: 1, ..replicated }),
        (MirrorDesign::GapSkipped, MirrorScope { records: 3, deletions: 2, ..plain }),
        (MirrorDesign::CopiesAfterPromotion, MirrorScope { switches: 1, ..plain }),
        (MirrorDesign::OffsetsAloneCompared, MirrorScope { switches: 1, ..unclean }),
    ]
    .map(|(design, scope)| MirrorModel { design, scope })
    .to_vec()
}

/// Returns a scope in which the source loses a record that a mirror with two replicas has.
fn mirror_cut() -> MirrorScope {
    MirrorScope {
        has_follower: [false, true],
        records: 2,
        elections: 1,
        unclean_elections: 1,
        absences: 1,
        ..MirrorScope::default()
    }
}

/// Returns a scope in which a source with two replicas is left, reversed and promoted.
fn mirror_failback() -> MirrorScope {
    MirrorScope { has_follower: [true, false], unclean_elections: 0, switches: 2, ..mirror_cut() }
}

pub fn mirrored_offsets(size: ExplorationSize) -> Vec<OffsetsModel> {
    let (inputs, transactions, rounds) = match size {
        ExplorationSize::Quick => (1, 1, 3),
        ExplorationSize::Small => (2, 2, 2),
        ExplorationSize::Large => (2, 2, 3),
    };
    let scope = OffsetsScope { inputs, transactions, rounds };
    vec![OffsetsModel { design: OffsetsDesign::Correct, scope }]
}

pub fn wrong_mirrored_offsets() -> Vec<OffsetsModel> {
    let scope = OffsetsScope { inputs: 1, transactions: 1, rounds: 2 };
    [
        OffsetsDesign::NoBarrier,
        OffsetsDesign::EndsReadFirst,
        OffsetsDesign::HighWatermarkPasses,
        OffsetsDesign::NotClamped,
        OffsetsDesign::OffsetsNotReadAgain,
        OffsetsDesign::UnstableOffsetsCount,
        OffsetsDesign::NoAbort,
        OffsetsDesign::ProducersKept,
        OffsetsDesign::MarkersOnce,
    ]
    .map(|design| OffsetsModel { design, scope })
    .to_vec()
}
