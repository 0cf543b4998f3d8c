//! Reads the parts of a cluster that a manifest can declare.

use std::collections::BTreeMap;

use milena_client::ClientError;
use milena_client::admin::{Admin, ConfigSource, Resource};
use milena_client::metadata::Topic;

use crate::output::CliError;

/// The permission to read a topic's settings.
pub const READ_SETTINGS: &str = "DESCRIBE_CONFIGS on the topic";
/// The permission to read ACLs.
pub const READ_ACLS: &str = "DESCRIBE on the cluster";
/// The permission to read quotas.
pub const READ_QUOTAS: &str = "DESCRIBE_CONFIGS on the cluster";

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

/// Returns a conversion of errors that names a permission after a denial.
pub fn needs(permission: &'static str) -> impl FnOnce(ClientError) -> CliError {
    move |error| CliError::from(error).with_permission(permission)
}
