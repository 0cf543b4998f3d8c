//! Prepares the cluster for a queue: the dead-letter topic and the group's configs.

use std::time::{Duration, Instant};

use milena_client::ClientError;
use milena_client::admin::{Admin, NewTopic};
use milena_client::client::{Client, ClientOptions};
use milena_client::error::Refused;
use milena_protocol::api::incremental_alter_configs::{
    IncrementalAlterConfigsConfig, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResource,
};
use milena_protocol::error_code::ErrorCode;

use super::{GROUP, LETTERS};
use crate::workload::settings::ClientSettings;

const TIMEOUT: Duration = Duration::from_secs(60);
/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(100);
/// The resource type of a group in Kafka's protocol.
const GROUP_RESOURCE: i8 = 32;
/// The group reads from the earliest offset and skips aborted transactions.
const SETTINGS: [(&str, &str); 4] = [
    ("share.auto.offset.reset", "earliest"),
    ("share.isolation.level", "read_committed"),
    ("errors.deadletterqueue.topic.name", LETTERS),
    ("errors.deadletterqueue.copy.record.enable", "true"),
];

/// Creates the topic and sets the group up.
///
/// # Errors
/// When that takes too long, with the error of the last attempt.
pub async fn prepare(
    settings: &ClientSettings,
    copies: usize,
    in_sync: usize,
) -> Result<(), String> {
    let deadline = Instant::now() + TIMEOUT;
    while let Err(error) = attempt(settings, copies, in_sync).await {
        if Instant::now() > deadline {
            return Err(format!("the queue: {error}"));
        }
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

async fn attempt(
    settings: &ClientSettings,
    copies: usize,
    in_sync: usize,
) -> Result<(), ClientError> {
    let client = Client::connect(ClientOptions::new(&settings.bootstrap)).await?;
    let letters = NewTopic::new(LETTERS)
        .partitions(1)
        .replication_factor(i16::try_from(copies).unwrap_or(1))
        .config("min.insync.replicas", in_sync.to_string())
        .config("errors.deadletterqueue.group.enable", "true");
    for (name, created) in Admin::new(client.clone()).create_topics(&[letters], false).await? {
        match created {
            Err(error) if error.code != ErrorCode::TOPIC_ALREADY_EXISTS => {
                return Err(error.of(format!("topic {name}")));
            }
            _ => {}
        }
    }
    let config = |(name, value): (&str, &str)| IncrementalAlterConfigsConfig {
        name: name.into(),
        config_operation: 0,
        value: Some(value.into()),
    };
    let request = IncrementalAlterConfigsRequest {
        resources: vec![IncrementalAlterConfigsResource {
            resource_type: GROUP_RESOURCE,
            resource_name: GROUP.into(),
            configs: SETTINGS.into_iter().map(config).collect(),
        }],
        validate_only: false,
    };
    for result in client.ask_any(&request).await?.responses {
        Refused::check(result.error_code, result.error_message.as_deref())
            .map_err(|error| error.of(format!("group {GROUP}")))?;
    }
    Ok(())
}
