//! Gives a benchmark the topic that its options describe, or fails.

use std::time::Duration;

use milena_client::admin::{Admin, ConfigEntry, ConfigSource, NewTopic, Resource};
use milena_client::client::{Client, Topics};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Uuid;
use tokio::time::{Instant, sleep};

use super::target::{OWN_TOPIC, Target};
use super::workload::Workload;
use crate::outage::await_controller;
use crate::output::{CliError, CliResult, counted, print_stderr};

/// How often to ask whether a broker knows of a recreated topic.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Connects, and creates the topic if it does not exist. Only the benchmarks' own topic is
/// recreated if it differs from the options, because another may hold data that matters.
pub async fn prepare(target: &Target) -> CliResult<(Client, Workload)> {
    let client = target.connect.client().await?;
    let admin = Admin::new(client.clone());
    if !create(&admin, target).await? {
        // This waits, because another benchmark may have just created the topic.
        let topic = client.topic(&target.topic, true).await?;
        if target.topic != OWN_TOPIC || !target.describes_topic() {
            return Ok((client.clone(), inspect(&client, target).await?));
        }
        let settings = settings(&admin, target).await?;
        let is_requested = |key: &str| target.configs.iter().any(|it| it.0 == key);
        if topic.partitions.len() != target.new_partitions() as usize
            || difference(target, topic.partitions.len(), &settings).is_some()
            || overrides(&settings).iter().any(|(key, _)| !is_requested(key))
        {
            recreate(&admin, target, topic.id).await?;
        }
    }
    let topic = client.topic(&target.topic, true).await?;
    Ok((client, Workload::new(&topic, Some(target.configs.clone()))))
}

/// Describes an existing topic.
///
/// # Errors
/// If it lacks the partitions or a setting of the options.
pub async fn inspect(client: &Client, target: &Target) -> CliResult<Workload> {
    let topic = client.topic(&target.topic, false).await?;
    let settings = match settings(&Admin::new(client.clone()), target).await {
        // A client may be allowed to use a topic without seeing its settings.
        Err(_) if target.configs.is_empty() => None,
        settings => Some(settings?),
    };
    let known = settings.as_deref().unwrap_or_default();
    if let Some(difference) = difference(target, topic.partitions.len(), known) {
        return Err(CliError::Usage(format!(
            "topic {} has {difference}; omit that option, choose another --topic, or use `milena \
             topic alter`",
            target.topic
        )));
    }
    Ok(Workload::new(&topic, settings.as_deref().map(overrides)))
}

/// Returns false if the topic exists already.
async fn create(admin: &Admin, target: &Target) -> CliResult<bool> {
    let topics = [NewTopic {
        partitions: target.new_partitions(),
        configs: target.configs.clone(),
        ..NewTopic::new(&target.topic)
    }];
    let results = await_controller(admin, admin.create_topics(&topics, false)).await?;
    match results.into_iter().find_map(|(_, result)| result.err()) {
        None => Ok(true),
        Some(rejection) if rejection.code == ErrorCode::TOPIC_ALREADY_EXISTS => Ok(false),
        Some(rejection) => Err(rejection.of(format!("topic {}", target.topic)).into()),
    }
}

/// Returns once the client's metadata has the new topic.
async fn recreate(admin: &Admin, target: &Target, old_id: Uuid) -> CliResult {
    print_stderr(format_args!(
        "recreating topic {OWN_TOPIC}, which has other partitions or settings"
    ));
    let names = [OWN_TOPIC];
    for (_, result) in await_controller(admin, admin.delete_topics(&names)).await? {
        result.map_err(|rejection| rejection.of(format!("topic {OWN_TOPIC}")))?;
    }
    let deadline = Instant::now() + target.connect.response_timeout();
    let mut is_created = false;
    while Instant::now() < deadline {
        // With ZooKeeper, Apache Kafka completes a deletion after its response.
        is_created = is_created || create(admin, target).await?;
        let metadata = admin.client().refresh(Topics::Named(&names), false).await?;
        let topic = metadata.topic(OWN_TOPIC);
        if is_created && topic.is_some_and(|it| it.id != old_id || old_id == Uuid::ZERO) {
            return Ok(());
        }
        sleep(POLL_INTERVAL).await;
    }
    Err(CliError::Cannot(format!("topic {OWN_TOPIC} was not recreated in time; try again")))
}

async fn settings(admin: &Admin, target: &Target) -> CliResult<Vec<ConfigEntry>> {
    Ok(admin.describe_configs(&Resource::Topic(target.topic.clone()), false).await?)
}

fn overrides(settings: &[ConfigEntry]) -> Vec<(String, String)> {
    let own = settings.iter().filter(|it| it.source == ConfigSource::Topic);
    own.map(|it| (it.name.clone(), it.value.clone().unwrap_or_default())).collect()
}

/// Describes the first option that a topic does not meet.
fn difference(target: &Target, partitions: usize, settings: &[ConfigEntry]) -> Option<String> {
    if let Some(requested) = target.partitions.filter(|it| *it as usize != partitions) {
        return Some(format!("{}, not {requested}", counted(partitions, "partition")));
    }
    target.configs.iter().find_map(|(key, requested)| {
        match settings.iter().find(|it| it.name == *key).and_then(|it| it.value.as_deref()) {
            Some(value) if value.eq_ignore_ascii_case(requested.trim()) => None,
            Some(value) => Some(format!("{key}={value}, not {requested}")),
            None => Some(format!("no setting {key}")),
        }
    })
}
