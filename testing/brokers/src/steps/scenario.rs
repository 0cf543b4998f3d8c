//! The operations, and the clusters and settings with which they run.

use std::fmt;

/// How the records of a scenario's topics reach the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Durability {
    /// With `flush.messages=1`.
    Synced,
    /// The same, through the sync journal.
    Journaled,
    /// Only the first topic has `flush.messages=1`.
    Mixed,
    Unsynced,
    /// Unsynced, through the write buffer.
    Buffered,
}

impl Durability {
    pub(super) fn is_synced(self) -> bool {
        matches!(self, Self::Synced | Self::Journaled)
    }
}

/// What a transactional producer does after the fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProducerFate {
    /// It retries its request, and keeps its epoch if it can.
    Continues,
    /// A new instance commits a transaction.
    Restarts,
    /// It never returns.
    Vanishes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    /// Only transaction version 2 bumps the producer epoch after each transaction.
    Transactions {
        version: u8,
        fate: ProducerFate,
    },
    /// To these nodes, from the first ones.
    Reassignment {
        target: &'static [usize],
    },
    CatchUp,
    Repair,
    Deletion {
        is_node_down: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Scenario {
    pub(super) operation: Operation,
    pub(super) nodes: usize,
    /// The replication factor of the operation's topics.
    pub(super) replicas: usize,
    pub(super) durability: Durability,
}

impl Scenario {
    pub(super) fn all() -> Vec<Self> {
        use Durability::{Buffered, Journaled, Mixed, Synced, Unsynced};
        use ProducerFate::{Continues, Restarts, Vanishes};

        let mut all = Vec::new();
        let mut add = |operation, (nodes, replicas), durabilities: &[Durability]| {
            let scenario = |&durability| Self { operation, nodes, replicas, durability };
            all.extend(durabilities.iter().map(scenario));
        };
        for size in [(1, 1), (3, 1), (3, 3)] {
            for fate in [Continues, Restarts, Vanishes] {
                let operation = |version| Operation::Transactions { version, fate };
                add(operation(1), size, &[Synced, Mixed, Unsynced]);
                add(operation(2), size, &[Synced, Journaled, Unsynced]);
            }
        }
        for (size, target) in [((3, 1), &[2][..]), ((4, 3), &[3, 1, 2]), ((3, 3), &[2])] {
            add(Operation::Reassignment { target }, size, &[Synced, Unsynced, Buffered]);
        }
        add(Operation::CatchUp, (3, 2), &[Unsynced, Buffered]);
        add(Operation::Repair, (3, 2), &[Unsynced]);
        add(Operation::Repair, (3, 3), &[Unsynced]);
        for (size, is_node_down) in [((1, 1), false), ((3, 3), false), ((3, 3), true)] {
            add(Operation::Deletion { is_node_down }, size, &[Unsynced, Buffered]);
        }
        all
    }

    /// Returns whether it has cases with a full disk.
    pub(super) fn fills_disks(self) -> bool {
        match self.operation {
            Operation::Transactions { fate: ProducerFate::Restarts, .. } => false,
            Operation::Transactions { fate: ProducerFate::Vanishes, .. } => self.nodes == 1,
            Operation::CatchUp => false,
            _ => true,
        }
    }

    /// Returns whether the operation must finish while one disk is full.
    pub(super) fn needs_no_space(self) -> bool {
        match self.operation {
            Operation::Transactions { fate, .. } => {
                self.replicas == 3 || fate == ProducerFate::Vanishes
            }
            Operation::Deletion { .. } => true,
            Operation::Reassignment { .. } | Operation::CatchUp | Operation::Repair => false,
        }
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lowercase = |name: &dyn fmt::Debug| format!("{name:?}").to_lowercase();
        match self.operation {
            Operation::Transactions { version, fate } => {
                write!(f, "transactions-v{version}-{}", lowercase(&fate))?;
            }
            Operation::Reassignment { target } if target.len() < self.replicas => {
                write!(f, "shrink")?;
            }
            Operation::Reassignment { .. } => write!(f, "move")?,
            Operation::CatchUp => write!(f, "catch-up")?,
            Operation::Repair => write!(f, "repair")?,
            Operation::Deletion { is_node_down: false } => write!(f, "deletion")?,
            Operation::Deletion { is_node_down: true } => write!(f, "missed-deletion")?,
        }
        match (self.nodes, self.replicas) {
            (1, _) => write!(f, "-1-node")?,
            (_, 1) => write!(f, "-1-replica")?,
            (_, replicas) => write!(f, "-{replicas}-replicas")?,
        }
        write!(f, "-{}", lowercase(&self.durability))
    }
}
