//! The rules of durability that a run can break, to show that its checks notice.

use milena_broker::server::DurabilityBug;

#[derive(Clone, Copy, Debug)]
pub struct StepBug {
    pub name: &'static str,
    pub(super) switch: DurabilityBug,
    /// A pattern of cases, of which one reveals it.
    pub example: &'static str,
    /// How its violation begins.
    pub violates: &'static str,
}

const fn bug(
    name: &'static str,
    switch: DurabilityBug,
    example: &'static str,
    violates: &'static str,
) -> StepBug {
    StepBug { name, switch, example, violates }
}

pub const BUGS: &[StepBug] = &[
    bug("transaction-log-not-synced", DurabilityBug::TransactionLogNotSynced, "", ""),
    bug("marker-not-synced", DurabilityBug::MarkerNotSynced, "", ""),
    bug("offsets-not-synced", DurabilityBug::OffsetsNotSynced, "", ""),
    bug("orphan-not-ended", DurabilityBug::OrphanNotEnded, "", ""),
    bug("joins-isr-unsynced", DurabilityBug::JoinsIsrUnsynced, "", ""),
    bug("replacement-not-synced", DurabilityBug::ReplacementNotSynced, "", ""),
    bug("repair-not-synced", DurabilityBug::RepairNotSynced, "", ""),
    bug("full-leader-keeps-leading", DurabilityBug::FullLeaderKeepsLeading, "", ""),
    bug("full-follower-stays-in-isr", DurabilityBug::FullFollowerStaysInIsr, "", ""),
    bug("full-disk-is-healthy", DurabilityBug::FullDiskIsHealthy, "", ""),
    bug("deleted-topic-is-kept", DurabilityBug::DeletedTopicIsKept, "", ""),
];
