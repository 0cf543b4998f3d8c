//! The number of lanes per leader and data directory.
//!
//! A lane receives, verifies and appends on one core at a time, so a large broker with few leaders
//! needs several for each. But lanes divide the records of a produce request among more fetches,
//! and each costs its leader a connection and a fetch session. So a broker has one budget of lanes,
//! which its leaders and directories share.

use milena_cluster::configs::{ConfigResolver, broker_keys};

/// The workers that a node's runtime has for four cores.
const WORKERS_PER_LANE: usize = 6;
const MAX_BUDGET: usize = 16;
/// The budget is at most this fraction of a leader's fetch sessions, and of the connections that it
/// accepts. Leaders are assumed to have this broker's limits.
const LIMIT_DIVISOR: usize = 32;

/// What the number of lanes depends on unless `num.replica.fetchers` is set.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LaneSizing {
    workers: usize,
    directories: usize,
}

impl LaneSizing {
    /// Sizes lanes for the current runtime. That of a simulation has one worker on any machine.
    pub(crate) fn new(directories: usize) -> Self {
        let runtime = tokio::runtime::Handle::try_current();
        Self { workers: runtime.map_or(1, |it| it.metrics().num_workers()), directories }
    }

    /// Returns the number of lanes in a cluster with this many registered brokers.
    pub(crate) fn count(self, resolver: &ConfigResolver<'_>, brokers: usize) -> u32 {
        resolver.broker_set(broker_keys::NUM_REPLICA_FETCHERS).unwrap_or_else(|| {
            let sessions = resolver.broker(broker_keys::MAX_INCREMENTAL_FETCH_SESSION_CACHE_SLOTS);
            let connections = resolver.broker(broker_keys::MAX_CONNECTIONS_PER_IP);
            self.share(brokers, sessions.min(connections))
        })
    }

    fn share(self, brokers: usize, limit: usize) -> u32 {
        let budget = (self.workers / WORKERS_PER_LANE).min(limit / LIMIT_DIVISOR).min(MAX_BUDGET);
        let sharers = brokers.saturating_sub(1).max(1) * self.directories.max(1);
        (budget / sharers).max(1) as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leaders_and_directories_share_a_lane_for_every_four_cores() {
        for (cores, directories, brokers, limit, expected) in [
            (2, 1, 2, 1000, 1),
            (16, 1, 3, 1000, 2),
            (32, 1, 3, 1000, 4),
            (32, 2, 3, 1000, 2),
            (32, 1, 3, 100, 1),
            (256, 1, 3, 1000, 8),
            (256, 1, 100, 1000, 1),
        ] {
            let sizing = LaneSizing { workers: cores * 3 / 2, directories };
            assert_eq!(sizing.share(brokers, limit), expected, "{sizing:?}, {brokers}, {limit}");
        }
    }
}
