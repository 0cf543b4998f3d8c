//! The table of client state, from which budgets, metrics, the manual and campaigns derive.

/// The sum of the shares of all rows.
const ALL_SHARES: usize = 32;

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
    /// Its part of `milena.client.state.max.bytes`, in 32nds.
    pub share: usize,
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
                share: 8,
                at_limit: "`NOT_ENOUGH_REPLICAS` for new producers",
                remedy: "reuse producers, or lower `producer.id.expiration.ms`",
            },
            Self::Offsets => StateRow {
                label: "offsets",
                name: "groups and their offsets",
                unit: "A group, or its offset in a partition",
                share: 6,
                at_limit: "`INVALID_COMMIT_OFFSET_SIZE` for new offsets",
                remedy: "delete unused groups, or commit less metadata",
            },
            Self::Members => StateRow {
                label: "members",
                name: "group members",
                unit: "A member with its subscription and assignment",
                share: 4,
                at_limit: "`GROUP_MAX_SIZE_REACHED` for new members",
                remedy: "stop unused consumers",
            },
            Self::Transactions => StateRow {
                label: "transactions",
                name: "transactional ids",
                unit: "A transactional id",
                share: 3,
                at_limit: "`THROTTLING_QUOTA_EXCEEDED` for new ids",
                remedy: "reuse the ids, or lower `transactional.id.expiration.ms`",
            },
            Self::SharePartitions => StateRow {
                label: "share_partitions",
                name: "partitions of share groups",
                unit: "A share group in a partition",
                share: 3,
                at_limit: "`GROUP_MAX_SIZE_REACHED` for a new topic",
                remedy: "delete unused share groups",
            },
            Self::Metadata => StateRow {
                label: "metadata",
                name: "topics and other metadata",
                unit: "A topic, partition, setting, ACL, user, quota or token",
                share: 8,
                at_limit: "`POLICY_VIOLATION` for the whole request",
                remedy: "delete unused topics, settings, ACLs or users",
            },
        }
    }

    /// Returns this row's part of the memory for all client state.
    pub const fn limit_bytes(self, all_bytes: usize) -> usize {
        all_bytes / ALL_SHARES * self.row().share
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rows_are_in_order_and_share_the_whole() {
        assert_eq!(ClientState::ALL.map(|state| state as usize), [0, 1, 2, 3, 4, 5]);
        let shares: usize = ClientState::ALL.iter().map(|state| state.row().share).sum();
        assert_eq!(shares, ALL_SHARES);
    }
}
