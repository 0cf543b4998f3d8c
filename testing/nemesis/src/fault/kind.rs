//! The kinds of faults.

use clap::ValueEnum;
use serde::Serialize;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// kill -9, then a restart.
    Kill,
    /// kill -9, a second kill within the first milliseconds of startup, then a restart.
    KillStart,
    /// SIGTERM, then a restart.
    Stop,
    /// SIGSTOP, then SIGCONT.
    Pause,
    /// A node and the other nodes cannot reach each other. Clients reach all of them.
    Partition,
    /// A node does not receive what the others send, or they do not receive what it sends.
    Oneway,
    /// The cluster is split into two halves that one node still connects.
    Bridge,
    /// A node loses a fraction of its packets, which TCP retransmits.
    Loss,
    /// Packets to and from a node are delayed.
    Delay,
    /// The disk of a node is full.
    DiskFull,
    /// A node's fsync calls fail with an I/O error.
    Fsync,
    /// A node's syncs take up to 3 seconds.
    SlowSync,
    /// The file system of a node's data directory is frozen, and thawed afterwards. Needs root.
    Fsfreeze,
    /// kill -9 of all nodes.
    KillAll,
    /// SIGTERM to all nodes.
    StopAll,
    /// kill -9 or SIGTERM, damage to the files of one node, then a restart.
    Damage,
    /// kill -9 of all nodes, then damage to the files of one, or to another batch on each.
    KillAllDamage,
    /// The same after SIGTERM.
    StopAllDamage,
    /// kill -9, then a restart on an empty disk.
    Wipe,
    /// A node is rolled back to the previous release, and upgraded again afterwards.
    Rollback,
    /// A node restarts at an unused address, or two nodes restart at each other's.
    Address,
    /// A node is removed from the voters, and added again afterwards.
    Voter,
    /// All replicas of a node are reassigned to the others. Needs more than three nodes.
    Drain,
    /// The wall clock of a node jumps by up to six hours, and back afterwards.
    Clock,
    /// The CA is rotated. Needs `--secure`.
    CaRotate,
    /// A node is removed, and joins again on an empty disk afterwards. Needs `--secure` and more
    /// than three nodes.
    NodeRemove,
    /// kill -9 of the object store, then a restart. Needs `--tiered`.
    StoreKill,
    /// SIGSTOP of the object store, then SIGCONT, after which it applies the writes that were
    /// waiting. Needs `--tiered`.
    StorePause,
}

impl Kind {
    /// Returns whether this is a network fault.
    pub fn is_of_network(self) -> bool {
        matches!(self, Self::Partition | Self::Oneway | Self::Bridge | Self::Loss | Self::Delay)
    }

    /// Returns whether the fault damages files.
    pub fn is_damage(self) -> bool {
        matches!(self, Self::Damage | Self::KillAllDamage | Self::StopAllDamage)
    }

    /// Returns whether the fault needs proxies between the nodes. Without them, packets can be
    /// dropped but not delayed.
    pub fn needs_proxies(self) -> bool {
        self == Self::Delay
    }

    /// Returns whether the fault may make a node exit on its own, as a disk failure does.
    pub fn may_end_nodes(self) -> bool {
        matches!(self, Self::DiskFull | Self::Fsync | Self::NodeRemove)
    }

    /// Whether it needs nodes that run with `--secure`.
    pub fn needs_secure(self) -> bool {
        matches!(self, Self::CaRotate | Self::NodeRemove)
    }

    /// Returns whether the fault hits the object store instead of a node.
    pub fn is_of_store(self) -> bool {
        matches!(self, Self::StoreKill | Self::StorePause)
    }

    /// Returns whether the fault needs a quorum whose voters and addresses can change.
    pub fn needs_dynamic_quorum(self) -> bool {
        matches!(self, Self::Wipe | Self::Address | Self::Voter)
    }

    /// Returns whether a three-node cluster must survive `second` while this fault is active on
    /// another node.
    pub fn can_overlap(self, second: Self) -> bool {
        let destroys = |kind: Self| kind.is_damage() || matches!(kind, Self::Wipe | Self::Fsync);
        // The previous release does not repair damage, two voters have no replica to spare, and a
        // reassigned replica cannot be checked.
        let weakens = |kind| matches!(kind, Self::Rollback | Self::Voter | Self::Drain);
        let conflicts = |one, other| destroys(one) && (destroys(other) || weakens(other));
        // A removal is completed before other faults are healed.
        let blocks_removal = |one, other| one == Self::NodeRemove && other != Self::CaRotate;
        // Files cannot be changed on a full disk.
        let needs_space = |one, other| {
            matches!(one, Self::KillAllDamage | Self::StopAllDamage) && other == Self::DiskFull
        };
        // A process cannot exit while it waits for a frozen file system, and commands may hang.
        let needs_thaw = |one, other: Self| {
            let is_local = matches!(other, Self::Kill | Self::Pause | Self::SlowSync | Self::Clock);
            one == Self::Fsfreeze && !(is_local || other.is_of_network() || other.is_of_store())
        };
        let excludes = |one, other| {
            blocks_removal(one, other)
                || conflicts(one, other)
                || needs_space(one, other)
                || needs_thaw(one, other)
        };
        let share_network = self.is_of_network() && second.is_of_network();
        let share_store = self.is_of_store() && second.is_of_store();
        if self == second {
            // The second damage spares the log that the first has hit.
            return matches!(
                self,
                Self::Kill | Self::KillStart | Self::Stop | Self::Pause | Self::Damage
            );
        }
        // A change of voters needs a healthy quorum.
        second != Self::Voter
            && !share_network
            && !share_store
            && !excludes(self, second)
            && !excludes(second, self)
    }

    /// Returns the name used on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::KillStart => "kill-start",
            Self::Stop => "stop",
            Self::Pause => "pause",
            Self::Partition => "partition",
            Self::Oneway => "oneway",
            Self::Bridge => "bridge",
            Self::Loss => "loss",
            Self::Delay => "delay",
            Self::DiskFull => "disk-full",
            Self::Fsync => "fsync",
            Self::SlowSync => "slow-sync",
            Self::Fsfreeze => "fsfreeze",
            Self::KillAll => "kill-all",
            Self::StopAll => "stop-all",
            Self::Damage => "damage",
            Self::KillAllDamage => "kill-all-damage",
            Self::StopAllDamage => "stop-all-damage",
            Self::Wipe => "wipe",
            Self::Rollback => "rollback",
            Self::Address => "address",
            Self::Voter => "voter",
            Self::Drain => "drain",
            Self::Clock => "clock",
            Self::CaRotate => "ca-rotate",
            Self::NodeRemove => "node-remove",
            Self::StoreKill => "store-kill",
            Self::StorePause => "store-pause",
        }
    }
}
