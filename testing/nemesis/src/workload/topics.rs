//! Creates the topics of workloads.

use milena_client::admin::NewTopic;

use super::contract::WorkloadContext;
use crate::error::RunResult;
use crate::retry::retry;

/// The local retention is shorter than most faults, so that returning replicas need the bucket.
pub const TIER_CONFIGS: [(&str, &str); 2] =
    [("remote.storage.enable", "true"), ("local.retention.ms", "2000")];

pub fn is_tier_config(key: &str) -> bool {
    TIER_CONFIGS.iter().any(|(name, _)| *name == key)
}

/// Describes a topic with the replication factor and the configs of the run.
pub fn describe(context: &WorkloadContext, name: &str, partitions: u32) -> NewTopic {
    let topic = NewTopic::new(name)
        .partitions(partitions.cast_signed())
        .replication_factor(context.cluster.replication_factor());
    context.topic_configs.iter().fold(topic, |topic, (key, value)| topic.config(key, value))
}

/// Creates a topic unless it exists, with retries.
pub fn create(context: &WorkloadContext, topic: &NewTopic) -> RunResult {
    retry("create a topic", || context.runtime.block_on(context.cluster.create_topic(topic)))
}
