//! `milena topic produce --expect-offset`: the checks before a conditional append, and its errors.

use milena_client::admin::{Admin, Resource};
use milena_client::client::Client;
use milena_client::producer::{AppendAtError, NewRecord, Producer};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex};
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
    let count = client.topic(topic, false).await?.partitions.len();
    if chosen.is_none() && count > 1 {
        return Err(CliError::Usage(format!(
            "topic {topic} has {count} partitions, so --expect-offset needs --partition"
        )));
    }
    let resource = Resource::Topic(topic.to_owned());
    let is_enabled = match Admin::new(client.clone()).describe_configs(&resource, false).await {
        Ok(configs) => configs.iter().any(|config| {
            config.name == CONDITIONAL_APPEND_CONFIG && config.value.as_deref() != Some("off")
        }),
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
    Ok(PartitionIndex(chosen.unwrap_or(0)))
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
