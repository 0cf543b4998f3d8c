//! The monitor's topic, which starts with a leader in each data directory of each broker.

use std::time::Duration;

use milena_client::admin::{Admin, DirectoryMove};

use crate::error::RunResult;
use crate::retry::retry_for;
use crate::workload::contract::WorkloadContext;
use crate::workload::topics;

pub(super) const TOPIC: &str = "outage-probes";
/// The most data directories that a topology gives a broker.
const PARTITIONS_PER_BROKER: usize = 2;
/// The configs of the run that decide when a write is acknowledged.
const INHERITED: [&str; 2] = ["min.insync.replicas", "flush.messages"];
/// The topic stays small, and a broker's clock neither expires nor rejects its records.
const CONFIGS: [(&str, &str); 4] = [
    ("segment.bytes", "1048576"),
    ("retention.bytes", "1048576"),
    ("retention.ms", "-1"),
    ("message.timestamp.after.max.ms", "9223372036854775807"),
];
const TIMEOUT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(200);

/// Creates the topic, and returns its number of partitions.
pub(super) fn create(context: &WorkloadContext) -> RunResult<i32> {
    let partitions = context.cluster.broker_count() * PARTITIONS_PER_BROKER;
    let mut topic = topics::describe(context, TOPIC, partitions.try_into()?);
    topic.configs.retain(|(key, _)| INHERITED.contains(&key.as_str()));
    if !context.cluster.follows_manual() {
        topic.configs.extend(CONFIGS.map(|(key, value)| (key.into(), value.into())));
    }
    topics::create(context, &topic)?;
    retry_for(TIMEOUT, PAUSE, || context.runtime.block_on(spread_leaders(context)))?;
    Ok(topic.partitions)
}

/// Moves a leader into each directory that has none, and fails until all have arrived.
async fn spread_leaders(context: &WorkloadContext) -> RunResult {
    let admin = Admin::new(context.cluster.connect().await?);
    let topic = admin.client().topic(TOPIC, false).await?;
    let mut result = Ok(());
    for broker in admin.client().metadata().brokers.keys() {
        let led = topic.partitions.iter().filter(|it| it.replicas.first() == Some(broker));
        for (partition, directory) in led.zip(admin.describe_log_dirs(*broker).await?) {
            let (partition, path) = (partition.index, directory.path);
            if !directory.replicas.iter().any(|it| it.topic == TOPIC && it.partition == partition) {
                result = Err(format!("{TOPIC}-{partition} does not move to {path}").into());
                let moves = [DirectoryMove { topic: TOPIC.into(), partition, path }];
                admin.move_between_log_dirs(*broker, &moves).await?;
            }
        }
    }
    result
}
