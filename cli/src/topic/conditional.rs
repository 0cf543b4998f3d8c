//! `milena topic produce --expect-offset`: the checks before a conditional append, and its errors.

use milena_client::admin::{Admin, ConfigResource, Resource};
use milena_client::client::Client;
use milena_client::producer::{AppendAtError, NewRecord, Producer};
use milena_cluster::configs::broker_keys::MILENA_RECORD_VALIDATION;
use milena_cluster::metadata::image::{MILENA_VERSION, NEWEST_LEVEL};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Offset, PartitionIndex};
use milena_protocol::record::expected_offset::CONDITIONAL_APPEND_CONFIG;

use crate::output::{CliError, CliResult};

/// Returns the partition to append to.
///
/// # Errors
/// When the topic would ignore the expected offset, or has several partitions and none is chosen.
pub async fn target_partition(
    client: &Client,
    topic: &str,
    chosen: Option<i32>,
) -> CliResult<PartitionIndex> {
    let known = client.topic(topic, false).await?;
    let count = known.partitions.len();
    if chosen.is_none() && count > 1 {
        return Err(CliError::Usage(format!(
            "topic {topic} has {count} partitions, so --expect-offset needs --partition"
        )));
    }
    let resource = Resource::Topic(topic.to_owned());
    let (admin, index) = (Admin::new(client.clone()), PartitionIndex(chosen.unwrap_or(0)));
    let is_enabled = match admin.describe_configs(&resource, false).await {
        Ok(configs) => match configs.iter().find(|it| it.name == CONDITIONAL_APPEND_CONFIG) {
            Some(config) => config.value.as_deref() != Some("off"),
            None => {
                let partition = known.partitions.iter().find(|it| it.index == index);
                checks_by_default(&admin, partition.and_then(|it| it.leader)).await?
            }
        },
        // A writer needs no permission to read settings. The append reports an ignored offset.
        Err(error) if error.code() == Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED) => true,
        Err(error) => return Err(error.into()),
    };
    if !is_enabled {
        return Err(CliError::Cannot(format!(
            "topic {topic} does not check expected offsets; run `milena topic alter {topic} --set \
             {CONDITIONAL_APPEND_CONFIG}=optional`"
        )));
    }
    Ok(index)
}

/// Whether a leader checks expected offsets in a topic that has no setting for them.
async fn checks_by_default(admin: &Admin, leader: Option<NodeId>) -> CliResult<bool> {
    let connection = admin.client().any().await?;
    let feature = connection.features().iter().find(|it| it.name == MILENA_VERSION);
    if feature.and_then(|it| it.finalized) < Some(NEWEST_LEVEL) {
        return Ok(false);
    }
    let Some(leader) = leader else { return Ok(true) };
    let resource = ConfigResource::from(&Resource::Broker(leader));
    // A writer needs no permission to read these settings either.
    let found = admin.config_details(&resource, Some(MILENA_RECORD_VALIDATION.name())).await;
    Ok(found.unwrap_or_default().iter().all(|it| it.entry.value.as_deref() != Some("batch")))
}

/// Appends all records or none.
///
/// # Errors
/// [`CliError::Conflict`] if the partition does not end at `expected`.
pub async fn append(
    producer: &Producer,
    partition: PartitionIndex,
    expected: Offset,
    records: Vec<NewRecord>,
) -> CliResult {
    match producer.append_at(partition, expected, records).await {
        Ok(_) => Ok(()),
        Err(AppendAtError::Conflict(conflict)) => {
            Err(CliError::Conflict(format!("{conflict}; nothing was written")))
        }
        Err(AppendAtError::Client(error)) if error.code() == Some(ErrorCode::MESSAGE_TOO_LARGE) => {
            Err(CliError::Cannot(format!(
                "with --expect-offset, the input must fit into one batch; nothing was written: \
                 {error}"
            )))
        }
        Err(AppendAtError::Client(error)) => Err(error.into()),
        Err(error) => Err(CliError::Cannot(error.to_string())),
    }
}
