//! Looks up a timestamp in many partitions of a topic, with one request to each leader.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use milena_client::admin::{FoundOffset, OffsetSpec, TopicPartition};
use milena_client::consumer::Isolation;
use milena_protocol::ids::{NodeId, PartitionIndex};
use tokio::time::timeout;

use crate::context::request_context::HttpRequestContext;

impl HttpRequestContext {
    /// Returns the result by partition, without those whose leader fails or exceeds `limit`.
    pub async fn look_up_all(
        &self,
        topic: &str,
        partitions: &[i32],
        spec: OffsetSpec,
        limit: Duration,
    ) -> BTreeMap<i32, FoundOffset> {
        let mut by_leader: BTreeMap<NodeId, BTreeMap<TopicPartition, OffsetSpec>> = BTreeMap::new();
        for &index in partitions {
            let Ok(leader) = self.leader(topic, index) else { continue };
            let partition = (topic.to_owned(), PartitionIndex(index));
            by_leader.entry(leader).or_default().insert(partition, spec);
        }
        let admin = self.admin();
        let mut requests = Vec::new();
        for (leader, lookups) in &by_leader {
            let request = admin.offsets_at_broker(*leader, lookups, Isolation::ReadUncommitted);
            requests.push(timeout(limit, request));
        }
        let results = join_all(requests).await.into_iter().flatten().flatten();
        results.filter_map(|((_, index), found)| Some((index.0, found.ok()?))).collect()
    }
}
