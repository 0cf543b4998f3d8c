//! Counters of this node's ZooKeeper client connections.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

#[derive(Debug, Default)]
pub struct Traffic {
    pub connections: AtomicU64,
    pub received: AtomicU64,
    /// The response and event frames sent.
    pub sent: AtomicU64,
    /// The requests without a response yet.
    pub outstanding: AtomicU64,
    /// The reads that this node served from its own tree, as a follower.
    pub follower_reads: AtomicU64,
    completed: AtomicU64,
    total_micros: AtomicU64,
    /// The complement of the minimum, so that it can start at zero.
    inverted_min_micros: AtomicU64,
    max_micros: AtomicU64,
}

impl Traffic {
    /// Counts requests that arrived together and have their responses.
    pub fn complete(&self, requests: u64, latency: Duration) {
        let micros = latency.as_micros() as u64;
        self.outstanding.fetch_sub(requests, Relaxed);
        self.completed.fetch_add(requests, Relaxed);
        self.total_micros.fetch_add(requests * micros, Relaxed);
        self.inverted_min_micros.fetch_max(!micros, Relaxed);
        self.max_micros.fetch_max(micros, Relaxed);
    }

    /// Returns the minimum, mean and maximum request latency.
    pub fn latencies(&self) -> [Duration; 3] {
        let mean = self.total_micros.load(Relaxed).checked_div(self.completed.load(Relaxed));
        let (min, max) = (!self.inverted_min_micros.load(Relaxed), self.max_micros.load(Relaxed));
        mean.map_or([0; 3], |mean| [min, mean, max]).map(Duration::from_micros)
    }
}
