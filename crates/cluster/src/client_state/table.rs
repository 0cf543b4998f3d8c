//! The table of client state, from which budgets, metrics, the manual and campaigns derive.

/// Returns the limit of each kind, given the memory for all kinds. Few clusters need much of more
/// than one, and a flood of one kind leaves room for the others.
pub const fn kind_limit_bytes(all_bytes: usize) -> usize {
    all_bytes / 2
}

/// A kind of state that grows with what clients do, and outlasts their requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClientState {
    Producers,
    Offsets,
    Members,
    Transactions,
    SharePartitions,
    Metadata,
}

/// What the table says about a [`ClientState`].
#[derive(Clone, Copy, Debug)]
pub struct StateRow {
    /// The value of the metrics' label `state`.
    pub label: &'static str,
    /// Its name in messages, as a plural.
    pub name: &'static str,
    /// What one unit of it is.
    pub unit: &'static str,
    /// What happens to a client that would exceed it, for the manual.
    pub at_limit: &'static str,
    /// How an operator makes it smaller, as a clause.
    pub remedy: &'static str,
}

impl ClientState {
    pub const ALL: [Self; 6] = [
        Self::Producers,
        Self::Offsets,
        Self::Members,
        Self::Transactions,
        Self::SharePartitions,
        Self::Metadata,
    ];

    pub const fn row(self) -> StateRow {
        match self {
            Self::Producers => StateRow {
                label: "producers",
                name: "idempotent producers",
                unit: "A producer in a partition",
                at_limit: "`NOT_ENOUGH_REPLICAS` for new producers",
                remedy: "reuse producers, or lower `producer.id.expiration.ms`",
            },
            Self::Offsets => StateRow {
                label: "offsets",
                name: "groups and their offsets",
                unit: "A group, or its offset in a partition",
                at_limit: "`INVALID_COMMIT_OFFSET_SIZE` for new offsets",
                remedy: "delete unused groups, or commit less metadata",
            },
            Self::Members => StateRow {
                label: "members",
                name: "group members",
                unit: "A member with its subscription and assignment",
                at_limit: "`GROUP_MAX_SIZE_REACHED` for new members",
                remedy: "stop unused consumers",
            },
            Self::Transactions => StateRow {
                label: "transactions",
                name: "transactional ids",
                unit: "A transactional id",
                at_limit: "`THROTTLING_QUOTA_EXCEEDED` for new ids",
                remedy: "reuse the ids, or lower `transactional.id.expiration.ms`",
            },
            Self::SharePartitions => StateRow {
                label: "share_partitions",
                name: "partitions of share groups",
                unit: "A share group in a partition",
                at_limit: "`GROUP_MAX_SIZE_REACHED` for a new topic",
                remedy: "delete unused share groups",
            },
            Self::Metadata => StateRow {
                label: "metadata",
                name: "topics and other metadata",
                unit: "A topic, partition, setting, ACL, user, quota or token",
                at_limit: "`POLICY_VIOLATION` for the whole request",
                remedy: "delete unused topics, settings, ACLs, users or tokens",
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rows_are_in_order() {
        assert_eq!(ClientState::ALL.map(|state| state as usize), [0, 1, 2, 3, 4, 5]);
    }
}
