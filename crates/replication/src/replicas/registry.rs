//! The partitions that this broker hosts, by topic and number.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use milena_protocol::ids::{PartitionIndex, Uuid};
use milena_protocol::partition::TopicIdPartition;
use parking_lot::Mutex;

use super::partition::Partition;

/// The partitions of one topic.
#[derive(Clone, Debug, Default)]
pub struct HostedPartitions {
    by_index: Vec<Option<Arc<Partition>>>,
    count: usize,
}

impl HostedPartitions {
    #[inline]
    pub fn get(&self, index: PartitionIndex) -> Option<&Arc<Partition>> {
        self.by_index.get(usize::try_from(index.0).ok()?)?.as_ref()
    }

    fn all(&self) -> impl Iterator<Item = Arc<Partition>> {
        self.by_index.iter().flatten().cloned()
    }

    fn set(&mut self, index: PartitionIndex, partition: Option<Arc<Partition>>) {
        let Ok(index) = usize::try_from(index.0) else { return };
        if index >= self.by_index.len() {
            self.by_index.resize(index + 1, None);
        }
        self.count += usize::from(partition.is_some());
        let before = std::mem::replace(&mut self.by_index[index], partition);
        self.count -= usize::from(before.is_some());
    }
}

/// The partitions that this broker hosts.
///
/// Every produce and fetch reads it without a lock.
#[derive(Debug, Default)]
pub struct PartitionRegistry {
    topics: ArcSwap<BTreeMap<Uuid, Arc<HostedPartitions>>>,
    changing: Mutex<()>,
}

impl PartitionRegistry {
    /// A partition whose log this broker keeps.
    pub fn find(&self, topic_id: &Uuid, index: PartitionIndex) -> Option<Arc<Partition>> {
        self.topics.load().get(topic_id)?.get(index).cloned()
    }

    /// The partitions that a topic has here now.
    pub fn topic(&self, topic_id: &Uuid) -> Option<Arc<HostedPartitions>> {
        self.topics.load().get(topic_id).cloned()
    }

    /// Every partition, topic by topic.
    pub fn all(&self) -> Vec<Arc<Partition>> {
        self.select(&|_| true)
    }

    /// The partitions that match, topic by topic. The others are only read, so that their cache
    /// misses overlap.
    pub fn select(&self, matches: &dyn Fn(&Partition) -> bool) -> Vec<Arc<Partition>> {
        let topics = self.topics.load_full();
        let all = topics.values().flat_map(|hosted| hosted.by_index.iter().flatten());
        all.filter(|partition| matches(partition)).cloned().collect()
    }

    /// How many partitions there are.
    pub fn count(&self) -> usize {
        self.topics.load().values().map(|hosted| hosted.count).sum()
    }

    /// Takes partitions into service, all at once.
    pub fn insert(&self, partitions: Vec<Arc<Partition>>) {
        let _alone = self.changing.lock();
        let mut topics = (**self.topics.load()).clone();
        for partition in partitions {
            let hosted = topics.entry(partition.topic_id()).or_default();
            Arc::make_mut(hosted).set(partition.index(), Some(partition));
        }
        self.topics.store(Arc::new(topics));
    }

    /// Takes partitions out of service, all at once.
    pub fn remove(&self, partitions: impl IntoIterator<Item = TopicIdPartition>) {
        let _alone = self.changing.lock();
        let mut topics = (**self.topics.load()).clone();
        for TopicIdPartition { topic_id, partition: index } in partitions {
            let Some(hosted) = topics.get_mut(&topic_id) else { continue };
            Arc::make_mut(hosted).set(index, None);
            if hosted.count == 0 {
                topics.remove(&topic_id);
            }
        }
        self.topics.store(Arc::new(topics));
    }

    pub fn of_topic(&self, topic_id: Uuid) -> Vec<Arc<Partition>> {
        let topics = self.topics.load();
        topics.get(&topic_id).map(|hosted| hosted.all().collect()).unwrap_or_default()
    }
}
