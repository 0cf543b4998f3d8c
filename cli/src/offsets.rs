//! First and end offsets of partitions, from their leaders. A partition without a leader does not
//! hold up the others.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use milena_client::admin::{Admin, OffsetSpec, PartitionOffsets};
use milena_client::consumer::Isolation;
use milena_client::metadata::Topic;
use milena_client::{ClientError, Refused};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex};

/// How long to retry unresponsive leaders. By then another replica has taken over, if one can.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(2);
/// The delay between retries.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The first and the end offset of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetRange {
    /// The first available offset.
    pub first: Offset,
    /// The end offset.
    pub end: Offset,
}

/// The offsets of each partition, or why they are unknown.
pub type PartitionEnds = BTreeMap<PartitionIndex, Result<OffsetRange, ClientError>>;

/// Looks up the first and the end offset of partitions of a topic.
///
/// # Errors
/// When no broker responds, or the topic does not exist.
pub async fn partition_ends(
    admin: &Admin,
    topic: &Topic,
    partitions: &[PartitionIndex],
) -> Result<PartitionEnds, ClientError> {
    // Look up the first offset before the end offset, so that it never exceeds the end.
    let first = find_offsets(admin, topic, partitions, OffsetSpec::Earliest).await?;
    let led: Vec<_> = first.iter().filter(|one| one.1.is_ok()).map(|(index, _)| *index).collect();
    let mut end = find_offsets(admin, topic, &led, OffsetSpec::Latest).await?;
    let mut both = PartitionEnds::new();
    for (index, first) in first {
        match (first, end.remove(&index)) {
            (Ok(first), Some(Ok(end))) => {
                both.insert(index, Ok(OffsetRange { first: first.offset, end: end.offset }));
            }
            (Err(error), _) | (_, Some(Err(error))) => {
                both.insert(index, Err(error));
            }
            (Ok(_), None) => {}
        }
    }
    Ok(both)
}

/// Looks up an offset in partitions of a topic.
///
/// # Errors
/// When no broker responds, or the topic does not exist.
pub async fn find_offsets(
    admin: &Admin,
    topic: &Topic,
    partitions: &[PartitionIndex],
    spec: OffsetSpec,
) -> Result<PartitionOffsets, ClientError> {
    let began_at = Instant::now();
    let isolation = Isolation::ReadUncommitted;
    let mut found = admin.offsets_at_leaders(topic, partitions, spec, isolation).await;
    loop {
        let may_pass = |error: &ClientError| {
            error.is_retriable() && error.code() != Some(ErrorCode::LEADER_NOT_AVAILABLE)
        };
        let open = found.iter().filter(|(_, one)| one.as_ref().is_err_and(may_pass));
        let open: Vec<PartitionIndex> = open.map(|(index, _)| *index).collect();
        if open.is_empty() || began_at.elapsed() >= TAKEOVER_TIMEOUT {
            return Ok(found);
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
        let topic = admin.describe_topic(&topic.name).await?;
        found.extend(admin.offsets_at_leaders(&topic, &open, spec, isolation).await);
    }
}

/// Takes the offset of one partition from the results.
///
/// # Errors
/// The reason if the lookup failed.
pub fn take_offset(
    found: &mut PartitionOffsets,
    partition: PartitionIndex,
) -> Result<Offset, ClientError> {
    let code = ErrorCode::LEADER_NOT_AVAILABLE;
    let unknown =
        || Refused { code, message: None }.of(format!("offsets of partition {partition}"));
    found.remove(&partition).unwrap_or_else(|| Err(unknown())).map(|found| found.offset)
}
