//! This broker's replication quotas (KIP-73): one for what followers fetch from it, one for what it
//! fetches itself. Unthrottled partitions never use them.

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_cluster::replica;
use milena_cluster::replica::quota::{QuotaAllowance, QuotaWindows, ReplicaQuota};
use milena_cluster::time::MonotonicTime;
use milena_protocol::ids::NodeId;
use parking_lot::Mutex;

use super::copy_turns::CopyTurns;

/// A quota that many fetches share.
#[derive(Debug)]
pub struct ReplicationQuota(Mutex<ReplicaQuota>);

impl ReplicationQuota {
    fn new(windows: QuotaWindows) -> Self {
        Self(Mutex::new(ReplicaQuota::new(windows)))
    }

    /// Returns how much may be sent or requested now.
    pub fn allowance(&self, now: MonotonicTime) -> QuotaAllowance {
        self.0.lock().allowance(now)
    }

    /// Counts bytes that were sent or received.
    pub fn record(&self, now: MonotonicTime, bytes: usize) {
        self.0.lock().record(now, u64::try_from(bytes).unwrap_or(u64::MAX));
    }

    /// Returns the rate over the latest windows, in bytes per second.
    pub fn rate(&self, now: MonotonicTime) -> f64 {
        self.0.lock().rate(now)
    }

    fn set_limit(&self, bytes_per_second: i64) -> bool {
        self.0.lock().set_limit(bytes_per_second)
    }
}

/// The quotas of a broker.
#[derive(Debug)]
pub struct ReplicationQuotas {
    /// The quota for followers' fetches from this broker.
    pub leader: ReplicationQuota,
    /// The quota for this broker's fetches from leaders.
    pub follower: ReplicationQuota,
    /// The quota for the replicas that this broker copies for the balancer.
    pub balancer: ReplicationQuota,
    pub(crate) copy_turns: Mutex<CopyTurns>,
}

/// `leader.replication.throttled.rate` and `follower.replication.throttled.rate`, in bytes per
/// second; `i64::MAX` means unlimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ThrottleRates {
    /// The rate for followers' fetches from this broker.
    pub leader: i64,
    /// The rate for this broker's fetches from leaders.
    pub follower: i64,
    /// The rate for the balancer's copies.
    pub balancer: i64,
}

impl ReplicationQuotas {
    /// Creates quotas without limits.
    pub fn new(windows: QuotaWindows) -> Self {
        let quota = || ReplicationQuota::new(windows);
        Self {
            leader: quota(),
            follower: quota(),
            balancer: quota(),
            copy_turns: Mutex::new(CopyTurns::new()),
        }
    }

    /// Sets the limits. Returns whether a limit of this broker's fetches has changed.
    pub fn set_limits(&self, rates: ThrottleRates) -> bool {
        self.copy_turns.lock().bytes_per_second = rates.balancer;
        self.leader.set_limit(rates.leader);
        self.follower.set_limit(rates.follower) | self.balancer.set_limit(rates.balancer)
    }
}

/// A topic's list of throttled replicas, and which partitions it names for this broker.
#[derive(Debug)]
struct ThrottledReplicaList {
    text: String,
    meaning: Arc<replica::ThrottledPartitions>,
}

/// A cache of the partitions that each topic's list of throttled replicas names for this broker. A
/// list can be as long as the topic has partitions, and is needed whenever one of them changes, so
/// each list is parsed only once.
#[derive(Debug, Default)]
pub struct ThrottledReplicaCache(
    Mutex<BTreeMap<String, BTreeMap<&'static str, ThrottledReplicaList>>>,
);

impl ThrottledReplicaCache {
    /// Returns the partitions that a topic's list under this key names for `node`, which must be
    /// the same in every call. `text` is the list's current value.
    pub fn read(
        &self,
        node: NodeId,
        (topic, key): (&str, &'static str),
        text: String,
    ) -> Arc<replica::ThrottledPartitions> {
        if text.is_empty() {
            // The common case.
            self.forget(topic, key);
            return Arc::default();
        }
        let mut lists = self.0.lock();
        if let Some(list) = lists.get(topic).and_then(|lists| lists.get(key))
            && list.text == text
        {
            return Arc::clone(&list.meaning);
        }
        let meaning = Arc::new(replica::ThrottledPartitions::from_config(node, &text));
        let list = ThrottledReplicaList { text, meaning: Arc::clone(&meaning) };
        lists.entry(topic.to_owned()).or_default().insert(key, list);
        meaning
    }

    fn forget(&self, topic: &str, key: &str) {
        let mut lists = self.0.lock();
        if let Some(of_topic) = lists.get_mut(topic) {
            of_topic.remove(key);
            if of_topic.is_empty() {
                lists.remove(topic);
            }
        }
    }

    /// Forgets the lists of a topic that is deleted.
    pub fn forget_topic(&self, topic: &str) {
        self.0.lock().remove(topic);
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::PartitionIndex;

    use super::*;

    /// An unchanged list is not parsed again, and a changed one takes effect.
    #[test]
    fn a_list_is_reloaded_only_if_it_has_changed() {
        let lists = ThrottledReplicaCache::default();
        let read = |text: &str| lists.read(NodeId(1), ("t", "key"), text.to_owned());
        let first = read("0:1,1:2");
        assert!(first.contains(PartitionIndex(0)) && !first.contains(PartitionIndex(1)));
        assert!(Arc::ptr_eq(&first, &read("0:1,1:2")));
        assert!(read("1:1").contains(PartitionIndex(1)));
        assert!(!read("").contains(PartitionIndex(1)));
        assert!(lists.0.lock().is_empty());
        let of_other = lists.read(NodeId(1), ("u", "key"), "*".to_owned());
        assert!(of_other.contains(PartitionIndex(7)));
        lists.forget_topic("u");
        assert!(lists.0.lock().is_empty());
    }
}
