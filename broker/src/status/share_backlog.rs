//! Measures what a share group has yet to do in the partitions that this broker leads.
//!
//! Without members, the stored state has the counts. Only delivery times need a scan of the log, so
//! only their share partitions are loaded for it.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use milena_client::consumer::Isolation;
use milena_coordinators::share::partition::{ShareBacklog, ShareSettings};
use milena_coordinators::share::state::{SharePartitionKey, ShareStateSummary};
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::Batch;
use milena_protocol::record::delivery_scan::scan_batch;
use milena_protocol::record::outline::Scratch;
use milena_replication::replicas::partition::Partition;
use milena_reports::lag::OffsetRange;
use milena_reports::queue::PartitionBacklog;
use milena_storage::ReadLimit;
use tokio::time::timeout;

use super::group_lag::local_range;
use super::share_lag::{done_offset, lag};
use crate::broker::Broker;

const COUNT_TIMEOUT: Duration = Duration::from_secs(1);
const AGE_TIMEOUT: Duration = Duration::from_millis(500);
/// The due time of offsets without a record.
const NEVER: Timestamp = Timestamp(i64::MAX);

/// Omits the partitions that cannot be counted in time.
pub async fn backlogs(broker: &Broker, topic: &str, group: &str) -> Vec<PartitionBacklog> {
    let image = broker.metadata.image_owned();
    let Some(topic) = image.topic(topic) else { return Vec::new() };
    let mut measurements = Vec::new();
    for (partition, _) in topic.partitions() {
        let key = SharePartitionKey { group: group.into(), topic_id: topic.id(), partition };
        if let Ok(led) = broker.replicas.leading(&key.topic_id, partition) {
            measurements.push(measure(broker, key, led));
        }
    }
    join_all(measurements).await.into_iter().flatten().collect()
}

async fn measure(
    broker: &Broker,
    key: SharePartitionKey,
    partition: Arc<Partition>,
) -> Option<PartitionBacklog> {
    let settings = broker.share.partitions.context().partition_settings(&key);
    let isolation = match settings.is_committed_only {
        true => Isolation::ReadCommitted,
        false => Isolation::ReadUncommitted,
    };
    let count = async {
        let stored = broker.share.states.summary(&key, partition.leader_epoch()).await.ok()?;
        let range = local_range(&partition, isolation);
        // Loading would decide the start, or move it. A link writes the state of a mirror.
        let is_settled = stored.start.is_some_and(|it| it <= range.end) && !partition.is_mirror();
        let loads = settings.has_delivery_times && is_settled;
        let live = broker.share.partitions.backlog(&key, &partition, loads).await;
        live.or((!loads).then(|| stored_backlog(stored, range)))
    };
    let ShareBacklog { mut waiting, in_flight, scheduled, first_due, next_due_at } =
        timeout(COUNT_TIMEOUT, count).await.ok()??;
    let (now, end) = (broker.clock.now(), local_range(&partition, isolation).end);
    let due_at = match first_due {
        Some(first) => {
            let read = due_time(broker, &partition, (first, end), settings);
            timeout(AGE_TIMEOUT, read).await.ok().flatten()
        }
        None => Some(now),
    };
    if let (Some(first), Some(NEVER)) = (first_due, due_at) {
        // These offsets hold only transaction markers, such as the one after a send-back.
        waiting = (waiting - (end.0 - first.0).max(0)).max(0);
    }
    let age_ms = |at: Timestamp| now.0.saturating_sub(at.min(next_due_at.unwrap_or(at)).0).max(0);
    let (partition, oldest_due_ms) = (key.partition.0, due_at.map(age_ms));
    Some(PartitionBacklog { partition, waiting, in_flight, scheduled, oldest_due_ms })
}

/// Without a start offset, the whole log counts.
fn stored_backlog(stored: ShareStateSummary, range: OffsetRange) -> ShareBacklog {
    let start = stored.start.unwrap_or(range.first);
    let waiting = lag(done_offset(stored).unwrap_or(start), range);
    let due = waiting - stored.retries.map_or(0, |retries| retries.records);
    // A summary does not say where the retries are. No due record is later than if they came first.
    let first = if due == waiting { start } else { range.end.plus(-due) };
    ShareBacklog { waiting, first_due: (due > 0).then_some(first), ..ShareBacklog::default() }
}

/// Returns when the first record from `first` on became due, or will; `None` if that is unknown.
async fn due_time(
    broker: &Broker,
    partition: &Arc<Partition>,
    (first, end): (Offset, Offset),
    settings: ShareSettings,
) -> Option<Timestamp> {
    let mut records = bytes::Bytes::new();
    if settings.has_delivery_times {
        records = broker.tiering.read(partition, first, ReadLimit::new(end, 1)).await.ok()?.records;
    }
    let (tiering, log) = (Arc::clone(&broker.tiering), Arc::clone(partition));
    let search = move || {
        let found = tiering.first_timestamp_from(&log, (first, end), settings.is_committed_only);
        let Some(written_at) = found.ok()? else { return Some(NEVER) };
        let mut due_at = written_at.0.saturating_add(settings.delay.as_millis() as i64);
        if let Ok((batch, _)) = Batch::parse(&records) {
            let visit = |delta: i32, _, time: Option<i64>| {
                if batch.base_offset().plus(delta.into()) == first {
                    due_at = due_at.max(time.unwrap_or(0));
                }
            };
            scan_batch(&batch, 0, &mut Scratch::default(), visit).ok()?;
        }
        (written_at != Timestamp::NONE).then_some(Timestamp(due_at))
    };
    partition.gate().spawn(search).await.ok()?
}
