//! The rules of durability that a run can break, to show that its checks notice.

use milena_broker::server::DurabilityBug;
use milena_storage::SpaceBug;

#[derive(Clone, Copy, Debug)]
enum Switch {
    Node(DurabilityBug),
    Storage(SpaceBug),
}

#[derive(Clone, Copy, Debug)]
pub struct StepBug {
    pub name: &'static str,
    switch: Switch,
    /// A pattern of cases, of which one reveals it.
    pub example: &'static str,
    /// How its violation begins.
    pub violates: &'static str,
}

impl StepBug {
    pub(super) fn plant(self) {
        match self.switch {
            Switch::Node(bug) => bug.plant(),
            Switch::Storage(bug) => bug.plant(),
        }
    }
}

const fn bug(
    name: &'static str,
    switch: Switch,
    example: &'static str,
    violates: &'static str,
) -> StepBug {
    StepBug { name, switch, example, violates }
}

pub const BUGS: &[StepBug] = &[
    bug(
        "transaction-log-not-synced",
        Switch::Node(DurabilityBug::TransactionLogNotSynced),
        "transactions-v1-continues-1-node-synced/offsets-1.0/cut/1/keeps-nothing",
        "aborted",
    ),
    bug(
        "marker-not-synced",
        Switch::Node(DurabilityBug::MarkerNotSynced),
        "transactions-v1-restarts-1-node-unsynced/write-a-2.*/cut/1/keeps-nothing",
        "aborted",
    ),
    bug(
        "offsets-not-synced",
        Switch::Node(DurabilityBug::OffsetsNotSynced),
        "transactions-v1-restarts-1-node-synced/aftermath.0/cut/1/keeps-nothing",
        "partial",
    ),
    bug(
        "orphan-not-ended",
        Switch::Node(DurabilityBug::OrphanNotEnded),
        "transactions-v2-vanishes-1-node-unsynced/write-b-2.0/cut/1/keeps-nothing",
        "open transaction",
    ),
    bug(
        "joins-isr-unsynced",
        Switch::Node(DurabilityBug::JoinsIsrUnsynced),
        "catch-up-2-replicas-unsynced/aftermath.1*/cut/2/keeps-nothing",
        "lost",
    ),
    bug(
        "replacement-not-synced",
        Switch::Node(DurabilityBug::ReplacementNotSynced),
        "shrink-3-replicas-unsynced/moved.0/cut/3/keeps-nothing",
        "lost",
    ),
    bug(
        "repair-not-synced",
        Switch::Node(DurabilityBug::RepairNotSynced),
        "repair-2-replicas-unsynced/repair-2.0/cut/1/keeps-nothing",
        "lost",
    ),
    bug(
        "full-leader-keeps-leading",
        Switch::Node(DurabilityBug::FullLeaderKeepsLeading),
        "move-1-replica-unsynced/aftermath.0/fill/2/reserve-left",
        "unwritable",
    ),
    bug(
        "full-follower-stays-in-isr",
        Switch::Node(DurabilityBug::FullFollowerStaysInIsr),
        "move-1-replica-unsynced/aftermath.0/fill/2/reserve-left",
        "unwritable",
    ),
    bug(
        "full-disk-is-healthy",
        Switch::Node(DurabilityBug::FullDiskIsHealthy),
        "deletion-1-node-unsynced/aftermath.0/fill/1/reserve-left",
        "false health",
    ),
    bug(
        "deleted-topic-is-kept",
        Switch::Node(DurabilityBug::DeletedTopicIsKept),
        "missed-deletion-3-replicas-unsynced",
        "leftover",
    ),
    bug(
        "followers-use-reserve",
        Switch::Storage(SpaceBug::FollowersUseReserve),
        "move-1-replica-unsynced/aftermath.0/fill/2/reserve-left",
        "reserve",
    ),
    bug(
        "offsets-use-reserve",
        Switch::Storage(SpaceBug::OffsetsUseReserve),
        "transactions-v2-vanishes-1-node-synced/offsets-1.0/fill/1/reserve-left",
        "reserve",
    ),
    bug(
        "markers-need-space",
        Switch::Storage(SpaceBug::MarkersNeedSpace),
        "transactions-v2-vanishes-1-node-synced/offsets-1.0/fill/1/reserve-left",
        "open transaction",
    ),
    bug(
        "start-needs-space",
        Switch::Storage(SpaceBug::StartNeedsSpace),
        "deletion-1-node-unsynced/*/fill/1/nothing-left",
        "exit",
    ),
];
