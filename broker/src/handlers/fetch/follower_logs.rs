//! Passes what a follower's fetch says about its logs to the replicas that do not serve as the
//! leader yet, because they have to compare all logs first.

use milena_cluster::replica::comparison::{EpochStart, LogExtent, LogSummary, MAX_REPORTED_EPOCHS};
use milena_cluster::replica::incomplete::FollowerLog;
use milena_protocol::api::fetch::{FetchPartition, FetchRequest, FetchResponse};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{BrokerEpoch, LeaderEpoch, NodeId, Offset};
use milena_protocol::partition::TopicIdPartition;

use crate::broker::Broker;
use crate::request_steps::resolve::{self, TopicKey};

/// Reports the logs that a request names. A follower names a rejected partition in each retry.
/// Returns the offsets at which this broker's logs ended before they lost records, in order.
#[cold]
pub(super) fn report(
    broker: &Broker,
    (follower, broker_epoch): (NodeId, Option<BrokerEpoch>),
    request: &FetchRequest,
    by_id: bool,
) -> Vec<(TopicIdPartition, Offset)> {
    let mut former_ends = Vec::new();
    for topic in &request.topics {
        let key = TopicKey::new(by_id, &topic.topic, topic.topic_id);
        let Ok(found) = resolve::existing_topic(broker, key) else { continue };
        for fetch in &topic.partitions {
            if broker.replicas.leading(&found.id, fetch.partition).is_err() {
                let (leader_epoch, summary) = (fetch.current_leader_epoch, summary(fetch));
                let log = &fetch.replica_log;
                let reserved_end = log.reported_epoch().map(|_| log.reserved_end);
                let log = FollowerLog { broker_epoch, leader_epoch, summary, reserved_end };
                let partition = TopicIdPartition::new(found.id, fetch.partition);
                let end = broker.replicas.note_rejected_fetch(partition, follower, log);
                former_ends.extend(end.map(|end| (partition, end)));
            }
        }
    }
    former_ends.sort_unstable();
    former_ends
}

/// Sends the former ends in place of the high watermark, so that a follower that takes over does
/// not reuse lost offsets. Apache Kafka ignores that field beside an error.
#[cold]
pub(super) fn add_former_ends(
    broker: &Broker,
    former_ends: &[(TopicIdPartition, Offset)],
    response: &mut FetchResponse,
    by_id: bool,
) {
    for topic in &mut response.responses {
        let key = TopicKey::new(by_id, &topic.topic, topic.topic_id);
        let Ok(id) = resolve::existing_topic(broker, key).map(|found| found.id) else { continue };
        for partition in &mut topic.partitions {
            let key = TopicIdPartition::new(id, partition.partition_index);
            let index = former_ends.binary_search_by_key(&key, |(key, _)| *key).ok();
            if let Some((_, end)) = index.and_then(|index| former_ends.get(index))
                && partition.error_code == ErrorCode::NOT_LEADER_OR_FOLLOWER
            {
                partition.high_watermark = *end;
            }
        }
    }
}

fn summary(fetch: &FetchPartition) -> LogSummary {
    let epochs = &fetch.replica_log.epochs;
    let last = epochs.iter().skip(epochs.len().saturating_sub(MAX_REPORTED_EPOCHS));
    let is_known = (Offset::ZERO..=fetch.fetch_offset).contains(&fetch.high_watermark);
    LogSummary {
        extent: LogExtent { last_epoch: fetch.last_fetched_epoch, end_offset: fetch.fetch_offset },
        followed_epoch: fetch.replica_log.reported_epoch().unwrap_or(LeaderEpoch::NONE),
        high_watermark: if is_known { fetch.high_watermark } else { Offset::ZERO },
        epochs: last
            .map(|it| EpochStart { epoch: it.epoch, start_offset: it.start_offset })
            .collect(),
    }
}
