//! Creates the topics once all nodes have joined the cluster.

use std::time::{Duration, Instant};

use milena_client::ClientError;
use milena_client::admin::{Admin, NewTopic};
use milena_client::client::{Client, ClientOptions};
use milena_protocol::error_code::ErrorCode;

use super::settings::{COMPACTED_PARTITIONS, COMPACTED_TOPIC, ClientSettings, PROBE_TOPIC, TOPIC};

/// How long the cluster may take to start.
const TIMEOUT: Duration = Duration::from_secs(120);
/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(100);
/// `message.timestamp.after.max.ms` of the main topic: one day, more than any clock jump. With the
/// default, a leader whose clock is hours behind rejects records. librdkafka then bumps its epoch
/// and can duplicate records of other partitions, whichever broker it writes to.
const TIMESTAMP_AFTER_MAX_MS: &str = "86400000";

/// Waits for this many brokers and creates the topics. With `is_durable`, brokers sync each record
/// before they acknowledge it.
///
/// # Errors
/// When that takes too long, with the reason of the last failed attempt.
pub async fn create(
    settings: &ClientSettings,
    nodes: usize,
    min_in_sync: usize,
    is_durable: bool,
) -> Result<(), String> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match attempt(settings, nodes, min_in_sync, is_durable).await {
            Ok(None) => return Ok(()),
            Ok(Some(why)) if Instant::now() > deadline => return Err(why),
            Err(error) if Instant::now() > deadline => return Err(error.to_string()),
            _ => tokio::time::sleep(PAUSE).await,
        }
    }
}

/// Tries once. Returns what is still missing, if anything is.
async fn attempt(
    settings: &ClientSettings,
    nodes: usize,
    min_in_sync: usize,
    is_durable: bool,
) -> Result<Option<String>, ClientError> {
    let admin = Admin::new(Client::connect(ClientOptions::new(&settings.bootstrap)).await?);
    let found = admin.describe_cluster().await?.brokers;
    let alive = found.iter().filter(|broker| !broker.is_fenced).count();
    if alive < nodes {
        return Ok(Some(format!("{alive} of {nodes} brokers have joined")));
    }
    let copies = i16::try_from(nodes.min(3)).unwrap_or(1);
    let topic = |name: &str, partitions: u32| {
        let mut topic = NewTopic::new(name)
            .partitions(i32::try_from(partitions).unwrap_or(1))
            .replication_factor(copies)
            .config("min.insync.replicas", min_in_sync.to_string());
        if is_durable {
            topic = topic.config("flush.messages", "1");
        }
        topic
    };
    // Tombstones and markers expire sooner than most faults end.
    let compacted = topic(COMPACTED_TOPIC, COMPACTED_PARTITIONS)
        .config("cleanup.policy", "compact")
        .config("delete.retention.ms", "500")
        .config("min.cleanable.dirty.ratio", "0.01")
        .config("segment.ms", "500");
    let main = topic(TOPIC, settings.partitions)
        .config("message.timestamp.after.max.ms", TIMESTAMP_AFTER_MAX_MS);
    let topics = [main, topic(PROBE_TOPIC, 1), compacted];
    for (name, created) in admin.create_topics(&topics, false).await? {
        match created {
            Ok(_) => {}
            Err(error) if error.code == ErrorCode::TOPIC_ALREADY_EXISTS => {}
            Err(error) => return Ok(Some(format!("topic {name}: {error}"))),
        }
    }
    Ok(None)
}
