//! Trimming: deleting the records before a position, in two steps so that it can be previewed.

use std::collections::BTreeMap;

use milena_client::ClientError;
use milena_client::admin::Admin;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, Timestamp, Uuid};

use super::position::{Position, Positions, ShorterPartitions, describe_again, recreated, resolve};

/// The log start offset of each partition, or why it cannot be trimmed.
pub type StartOffsets = BTreeMap<PartitionIndex, Result<Offset, ClientError>>;

/// The offset before which each partition is trimmed, in the topic that has this id.
#[derive(Debug)]
pub struct TrimPlan {
    pub topic_id: Uuid,
    pub offsets: StartOffsets,
}

/// How far the caller's clock may be ahead, in milliseconds.
const MAX_SKEW_MS: i64 = 60_000;

/// Rejects a time in the future, as with the wrong year or time zone: all records precede it.
pub fn check_time(before: Timestamp, now: Timestamp) -> Result<(), &'static str> {
    if before.0 > now.0.saturating_add(MAX_SKEW_MS) {
        return Err("the time is in the future, so all records would be deleted");
    }
    Ok(())
}

/// Returns the offset before which each partition would be trimmed. `partition` is `None` for all.
///
/// # Errors
/// When the topic or the partition does not exist, an offset is beyond the end of a partition that
/// has records, or no broker responds.
pub async fn plan(
    admin: &Admin,
    topic: &str,
    partition: Option<PartitionIndex>,
    before: Position,
) -> Result<TrimPlan, ClientError> {
    let topic = admin.describe_topic(topic).await?;
    let positions = Positions::new(partition, before);
    let offsets =
        resolve(admin, &topic, &positions, &BTreeMap::new(), ShorterPartitions::OnlyEmpty).await?;
    Ok(TrimPlan { topic_id: topic.id, offsets })
}

/// Deletes the records before the planned offsets, and waits for the replicas. A partition that
/// fails does not stop the others.
pub async fn apply(
    admin: &Admin,
    name: &str,
    TrimPlan { topic_id, offsets: mut planned }: TrimPlan,
) -> Result<StartOffsets, ClientError> {
    // The leaders check the id too, unless they are Apache Kafka's.
    let topic = describe_again(admin, name, topic_id).await?;
    let mut before = BTreeMap::new();
    for (index, offset) in &planned {
        before.extend(offset.as_ref().ok().map(|offset| (*index, Some(*offset))));
    }
    let explain = |error: ClientError| match error.code() {
        Some(ErrorCode::INCONSISTENT_TOPIC_ID) => recreated(name),
        _ => error,
    };
    let trimmed = admin.delete_records_at_leaders(&topic, &before).await;
    planned.extend(trimmed.into_iter().map(|(index, start)| (index, start.map_err(explain))));
    Ok(planned)
}
