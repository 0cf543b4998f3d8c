//! Finds the partitions that hold the keys of tombstones. Clients hash keys differently, and a
//! tombstone in another partition deletes nothing.
//!
//! The first tombstone reads the keys of the topic, and later ones read only what was added.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::{Duration, Instant};

use milena_admin::key_hash::KeyHash;
use milena_admin::offsets::offset_ranges;
use milena_client::ClientError;
use milena_client::admin::{Admin, Resource};
use milena_client::client::Client;
use milena_client::consumer::{Consumer, ConsumerOptions, Isolation, Reset, Start};
use milena_protocol::ids::{Offset, PartitionIndex};
use tokio::time::timeout;

use crate::output::{CliError, CliResult};

/// How long the topic is read, unless `--timeout` is given.
pub const TIME_LIMIT: Duration = Duration::from_secs(5);
/// After this long, a tombstone first reads what other producers have added.
const MAX_AGE: Duration = Duration::from_secs(1);
/// How long one poll waits for records.
const POLL: Duration = Duration::from_millis(20);

/// The partitions of the keys of a compacted topic.
pub struct KeyIndex {
    client: Client,
    topic: Arc<str>,
    partition_count: usize,
    /// The hash of each key with each of its partitions. Hashes take less memory than keys.
    entries: BTreeSet<(u64, PartitionIndex)>,
    hasher: RandomState,
    /// The offset up to which each partition has been read.
    read_to: BTreeMap<PartitionIndex, Offset>,
    read_at: Option<Instant>,
}

impl KeyIndex {
    /// Returns an empty index, or `None` if the partition of a tombstone does not matter.
    pub async fn new(client: &Client, topic: &Arc<str>) -> Option<Self> {
        let partition_count = client.topic(topic, false).await.ok()?.partitions.len();
        if partition_count == 1 {
            return None;
        }
        let resource = Resource::Topic(topic.to_string());
        let settings = Admin::new(client.clone()).describe_configs(&resource, false).await;
        // A topic whose settings are hidden may be compacted.
        let policy = settings.iter().flatten().find(|entry| entry.name == "cleanup.policy");
        let policy = policy.and_then(|entry| entry.value.as_deref());
        policy.is_none_or(|policy| policy.contains("compact")).then(|| Self {
            client: client.clone(),
            topic: Arc::clone(topic),
            partition_count,
            entries: BTreeSet::new(),
            hasher: RandomState::new(),
            read_to: BTreeMap::new(),
            read_at: None,
        })
    }

    /// Notes a record that is being sent. Without a partition, it goes to that of its hash.
    pub fn note(&mut self, key: &[u8], partition: Option<PartitionIndex>) {
        let partition = partition.unwrap_or_else(|| self.hashed_partition(key));
        self.entries.insert((self.hasher.hash_one(key), partition));
    }

    /// Returns the partitions for a tombstone, which are none if the key does not exist.
    ///
    /// # Errors
    /// If the topic cannot be read within `limit`.
    pub async fn partitions(
        &mut self,
        key: &[u8],
        limit: Duration,
    ) -> CliResult<BTreeSet<PartitionIndex>> {
        if self.read_at.is_none_or(|at| at.elapsed() > MAX_AGE) {
            let searched = match timeout(limit, self.read_new_keys()).await {
                Ok(read) => read.map_err(|error| error.to_string()),
                Err(_) => Err(format!("that takes over {} s (--timeout)", limit.as_secs())),
            };
            searched.map_err(|problem| {
                CliError::Cannot(format!(
                    "a tombstone could miss its key, because the topic cannot be searched: \
                     {problem}; choose its partition with --partitioner or --partition"
                ))
            })?;
            self.read_at = Some(Instant::now());
        }
        let hash = self.hasher.hash_one(key);
        let entries = (hash, PartitionIndex(0))..=(hash, PartitionIndex(i32::MAX));
        Ok(self.entries.range(entries).map(|(_, partition)| *partition).collect())
    }

    fn hashed_partition(&self, key: &[u8]) -> PartitionIndex {
        KeyHash::Murmur2.partition(key, self.partition_count)
    }

    async fn read_new_keys(&mut self) -> Result<(), ClientError> {
        let indexes = (0..).map(PartitionIndex).take(self.partition_count);
        let partitions: Vec<_> = indexes.map(|index| (self.topic.to_string(), index)).collect();
        let (admin, isolation) = (Admin::new(self.client.clone()), Isolation::ReadUncommitted);
        let (reset, max_wait) = (Reset::Beginning, POLL);
        let options = ConsumerOptions { isolation, reset, max_wait, ..Default::default() };
        let mut consumer = Consumer::new(&self.client, options);
        let mut unread = BTreeMap::new();
        for ((_, index), range) in offset_ranges(&admin, &partitions, isolation).await? {
            let range = range?;
            let next = self.read_to.insert(index, range.end).unwrap_or(range.first);
            if next < range.end {
                consumer.assign(Arc::clone(&self.topic), index, Start::Offset(next));
                unread.insert(index, range.end);
            }
        }
        while !unread.is_empty() {
            for record in consumer.poll(POLL).await? {
                if let Some(key) = &record.key {
                    self.note(key, Some(record.partition));
                }
            }
            unread.retain(|index, end| {
                consumer.position(&self.topic, *index).is_none_or(|next| next < *end)
            });
        }
        Ok(())
    }
}
