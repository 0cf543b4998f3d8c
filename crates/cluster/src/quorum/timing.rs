//! Timeouts of the quorum, and the jitter and ranks that prevent split elections.
//!
//! Two things keep voters from starting elections at the same moment. Every election timeout has
//! jitter from a seeded generator. And voters are ranked by a hash of cluster id, epoch and voter
//! id, which all members compute alike: each rank waits a slot longer, so the first voter usually
//! is the only candidate.

use std::time::Duration;

use milena_protocol::ids::{LeaderEpoch, NodeId};

use super::voters::VoterSet;

#[derive(Clone, Copy, Debug)]
pub struct QuorumTimeouts {
    /// How long a candidate waits for votes, and roughly how long a voter without a leader waits
    /// before it starts an election.
    pub election_timeout: Duration,
    /// A follower starts an election after this long without a response from its leader.
    pub fetch_timeout: Duration,
    /// A request times out after this long without a response.
    pub request_timeout: Duration,
    pub retry_backoff: Duration,
    /// How long a leader delays a fetch when it has nothing new.
    pub fetch_max_wait: Duration,
    pub fetch_max_bytes: usize,
    pub snapshot_max_bytes: usize,
    /// Upper bound on the wait after a lost election. Below one slot per voter the ranks lose their
    /// order, and elections are split more often.
    pub election_backoff_max: Duration,
}

impl Default for QuorumTimeouts {
    fn default() -> Self {
        Self {
            election_timeout: Duration::from_millis(1000),
            fetch_timeout: Duration::from_millis(2000),
            request_timeout: Duration::from_millis(2000),
            retry_backoff: Duration::from_millis(20),
            fetch_max_wait: Duration::from_millis(500),
            fetch_max_bytes: 1 << 20,
            snapshot_max_bytes: 1 << 20,
            election_backoff_max: Duration::MAX,
        }
    }
}

impl QuorumTimeouts {
    /// The additional wait per rank.
    pub fn slot(&self) -> Duration {
        self.election_timeout / 10
    }

    /// Delay before a pre-vote is repeated: short enough to end before the next rank's election
    /// starts.
    pub fn pre_vote_retry_backoff(&self) -> Duration {
        self.slot() / 2
    }

    /// A leader resigns after this long without fetches from a majority.
    pub fn leader_quorum_timeout(&self) -> Duration {
        self.fetch_timeout + self.fetch_timeout / 2
    }
}

#[derive(Clone, Debug)]
pub struct ElectionJitter {
    state: u64,
    cluster: u64,
}

impl ElectionJitter {
    /// Creates a seeded generator. Each member needs its own seed.
    pub fn new(seed: u64, cluster_id: &str) -> Self {
        let cluster = cluster_id.bytes().fold(0, |hash, byte| mix(hash ^ u64::from(byte)));
        Self { state: mix(seed), cluster }
    }

    pub fn next_random(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        mix(self.state)
    }

    pub fn random_below(&mut self, span: Duration) -> Duration {
        let millis = u64::try_from(span.as_millis()).unwrap_or(u64::MAX).max(1);
        Duration::from_millis(self.next_random() % millis)
    }

    /// The rank of a voter in an epoch: the number of voters that wait less. All members compute
    /// the same.
    pub fn rank(&self, epoch: LeaderEpoch, node: NodeId, voters: &VoterSet) -> u32 {
        let coin = |id: NodeId| {
            let number =
                (u64::from(epoch.0.cast_unsigned()) << 32) | u64::from(id.0.cast_unsigned());
            (mix(self.cluster ^ mix(number)), id)
        };
        let before = voters.ids().filter(|id| coin(*id) < coin(node)).count();
        u32::try_from(before).unwrap_or(u32::MAX)
    }
}

/// Spreads the entropy of a number over all bits.
fn mix(number: u64) -> u64 {
    let number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ (number >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::voters::{ReplicaKey, Voter};
    use milena_protocol::ids::Uuid;

    fn voters(count: i32) -> VoterSet {
        (1..=count).map(|id| Voter::bare(ReplicaKey { id: NodeId(id), ..NO_KEY })).collect()
    }

    const NO_KEY: ReplicaKey = ReplicaKey { id: NodeId::NONE, directory_id: Uuid::ZERO };

    /// Exactly one voter must have the first rank, or elections would be split.
    #[test]
    fn the_coin_ranks_all_voters_and_favours_none() {
        let set = voters(3);
        let (one, other) = (ElectionJitter::new(1, "c"), ElectionJitter::new(2, "c"));
        let mut first = [0u32; 3];
        for epoch in (0..3000).map(LeaderEpoch) {
            let mut ranks: Vec<u32> = set.ids().map(|id| one.rank(epoch, id, &set)).collect();
            assert!(set.ids().zip(&ranks).all(|(id, rank)| other.rank(epoch, id, &set) == *rank));
            let leading = ranks.iter().position(|rank| *rank == 0).unwrap();
            first[leading] += 1;
            ranks.sort_unstable();
            assert_eq!(ranks, [0, 1, 2]);
        }
        assert!(first.iter().all(|count| (900..1100).contains(count)), "{first:?}");
    }
}
