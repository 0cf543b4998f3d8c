//! The throughput and size of topics, summed over all nodes.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use milena_broker::access::AclResource;
use milena_broker::monitoring::{TopicRate, TopicRatesQuery, TopicSizesQuery, query_status};
use milena_protocol::ids::NodeId;

use crate::context::request_context::HttpRequestContext;
use crate::context::response_cache::TIMEOUT;

/// The rates of topics, and the nodes missing from them.
#[derive(Debug, Default)]
pub struct ClusterRates {
    /// The sum over all nodes that respond. Topics without traffic are omitted.
    topics: BTreeMap<String, TopicRate>,
    /// The nodes that did not respond.
    pub silent: Vec<NodeId>,
}

impl ClusterRates {
    /// Returns the rates of a topic.
    pub fn of(&self, topic: &str) -> TopicRate {
        self.topics.get(topic).copied().unwrap_or_default()
    }

    /// Returns the topics that have traffic, ordered by their bytes in and out.
    pub fn busiest_first(&self) -> Vec<(&str, TopicRate)> {
        let bytes = |rate: &TopicRate| rate.bytes_in + rate.bytes_out;
        let mut topics: Vec<_> =
            self.topics.iter().map(|(name, it)| (name.as_str(), *it)).collect();
        topics.sort_by(|(_, left), (_, right)| bytes(right).total_cmp(&bytes(left)));
        topics
    }
}

impl HttpRequestContext {
    /// Returns the brokers that are not fenced.
    pub fn live_brokers(&self) -> Vec<NodeId> {
        let image = self.broker.metadata.image();
        image.brokers().filter(|broker| !broker.fenced).map(|broker| broker.id).collect()
    }

    /// Returns the size of each topic that has records, counting each partition once. Returns
    /// `None` unless every live broker has reported, because a partial sum would be misleading.
    /// As in DescribeLogDirs, sizes need Describe on the cluster.
    pub async fn topic_sizes(&self) -> Option<BTreeMap<String, u64>> {
        if !self.may_see(AclResource::Cluster) {
            return None;
        }
        let requests = self.live_brokers().into_iter().map(|node| {
            let broker = self.broker.clone();
            self.nodes.topic_sizes.refresh(node, TIMEOUT, move || {
                let broker = broker.clone();
                async move { query_status(&broker, node, &TopicSizesQuery).await.ok() }
            })
        });
        let mut sizes: BTreeMap<String, u64> = BTreeMap::new();
        for response in join_all(requests).await {
            for (topic, size) in response.response.as_deref()?.as_ref()? {
                *sizes.entry(topic.clone()).or_default() += size;
            }
        }
        Some(sizes)
    }

    /// Returns the produce and fetch rates of each topic.
    pub async fn topic_rates(&self) -> ClusterRates {
        let nodes = self.live_brokers();
        let answers = join_all(nodes.iter().map(|node| {
            let (at, node) = (self.clone(), *node);
            self.nodes.rates.refresh(node, TIMEOUT, move || {
                let at = at.clone();
                async move { query_status(&at.broker, node, &TopicRatesQuery).await.ok()? }
            })
        }));
        let mut rates = ClusterRates::default();
        for (node, last) in nodes.iter().zip(answers.await) {
            match last.response.filter(|_| last.silent_for.is_none()) {
                Some(own) => {
                    for (topic, rate) in &*own {
                        *rates.topics.entry(topic.clone()).or_default() += *rate;
                    }
                }
                None => rates.silent.push(*node),
            }
        }
        rates
    }
}
