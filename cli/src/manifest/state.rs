//! Reads the parts of a cluster that a manifest can declare.

use std::collections::BTreeMap;

use milena_client::ClientError;
use milena_client::admin::{Admin, ConfigSource, Resource};
use milena_client::metadata::Topic;

/// Returns the settings that a topic overrides, except those that a throttled reassignment sets
/// while it runs.
pub async fn overrides(
    admin: &Admin,
    topic: &str,
) -> Result<BTreeMap<String, String>, ClientError> {
    let entries = admin.describe_configs(&Resource::Topic(topic.to_owned()), false).await?;
    let own = entries.into_iter().filter(|entry| {
        entry.source == ConfigSource::Topic && !entry.name.ends_with(".throttled.replicas")
    });
    Ok(own.filter_map(|entry| Some((entry.name, entry.value?))).collect())
}

/// Returns the lowest number of replicas, because a partition has more during a reassignment.
pub fn replication_factor(topic: &Topic) -> usize {
    topic.partitions.iter().map(|partition| partition.replicas.len()).min().unwrap_or(0)
}
