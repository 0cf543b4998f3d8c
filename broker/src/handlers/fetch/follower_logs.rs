//! Passes what a follower's fetch says about its logs to the replicas that do not serve as the
//! leader yet, because they have to compare all logs first.

use milena_cluster::replica::comparison::{EpochStart, LogExtent, LogSummary, MAX_REPORTED_EPOCHS};
use milena_cluster::replica::incomplete::FollowerLog;
use milena_protocol::api::fetch::{FetchPartition, FetchRequest};
use milena_protocol::ids::{BrokerEpoch, LeaderEpoch, NodeId, Offset};
use milena_protocol::partition::TopicIdPartition;

use crate::broker::Broker;
use crate::broker::resolve::{self, TopicKey};

/// Reports the logs that a request names. A follower names a rejected partition in each retry.
#[cold]
pub(super) fn report(
    broker: &Broker,
    (follower, broker_epoch): (NodeId, Option<BrokerEpoch>),
    request: &FetchRequest,
    by_id: bool,
) {
    for topic in &request.topics {
        let key = TopicKey::new(by_id, &topic.topic, topic.topic_id);
        let Ok(found) = resolve::existing_topic(broker, key) else { continue };
        for fetch in &topic.partitions {
            if broker.replicas.leading(&found.id, fetch.partition).is_err() {
                let (leader_epoch, summary) = (fetch.current_leader_epoch, summary(fetch));
                let log = FollowerLog { broker_epoch, leader_epoch, summary };
                let partition = TopicIdPartition::new(found.id, fetch.partition);
                broker.replicas.note_rejected_fetch(partition, follower, log);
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
