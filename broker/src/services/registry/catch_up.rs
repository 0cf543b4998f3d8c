//! Waits until this node has every change that any node has acknowledged.
//!
//! Other nodes query the leader for the end of its log, and concurrent requests share a query. The
//! leader knows its end. It may have been replaced while it was frozen, so the other replicas must
//! confirm its epoch.
//!
//! The end is the high watermark. Damage holds the last stable offset back, with acknowledged
//! changes behind it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use milena_protocol::api::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use milena_protocol::api::metadata::{MetadataRequest, MetadataRequestTopic};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Offset, Timestamp};
use milena_schemas::registry::forwarding::LogEnd;
use milena_schemas::registry::{RegistryError, code};
use milena_schemas::topic::TOPIC;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::service::{RegistrySnapshot, SchemaRegistry, log_end};
use super::topic::{NO_LEADER, PARTITION, Placement};

pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// How long a leader trusts that it leads. A broker is replaced only after a longer silence.
const LEASE: Duration = Duration::from_millis(200);
/// How long a node waits for another replica to confirm the leader's epoch.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
const LIST_OFFSETS_VERSION: i16 = 6;
/// The first version of Metadata with topic ids.
const METADATA_VERSION: i16 = 10;
const LATEST: Timestamp = Timestamp(-1);
const MOVED: &str = "the leader has changed";

impl SchemaRegistry {
    /// Returns a snapshot with every change that was acknowledged before this call.
    ///
    /// # Errors
    /// If the leader of `_schemas` cannot be read before the deadline.
    pub async fn catch_up(
        &self,
        deadline: Instant,
    ) -> Result<Arc<RegistrySnapshot>, RegistryError> {
        let mut cause = None;
        let caught_up = timeout_at(deadline, async {
            loop {
                let placement = self.placement();
                let attempt = async {
                    let end = self.committed_end(placement).await?;
                    Ok(self.until(|snapshot| snapshot.end.includes(end)).await)
                };
                match self.while_placed(placement, attempt).await {
                    Some(Ok(snapshot)) => return snapshot,
                    Some(Err(error)) => {
                        cause = Some(error);
                        sleep(RETRY_PAUSE).await;
                    }
                    None => cause = None,
                }
            }
        });
        caught_up.await.map_err(|_| self.unavailable(cause))
    }

    /// Catches up, and returns a snapshot of the topic with this id. `None` if the registry has not
    /// started or takes too long, or if the topic is damaged or trimmed.
    pub async fn intact_snapshot(
        &self,
        topic_id: [u8; 16],
        time_limit: Duration,
    ) -> Option<Arc<RegistrySnapshot>> {
        if !self.is_started.load(Ordering::Acquire) || self.status.lock().outage.is_some() {
            return None;
        }
        let snapshot = self.catch_up(Instant::now() + time_limit).await.ok()?;
        let is_intact = snapshot.end.topic_id == Some(topic_id)
            && snapshot.registry.damaged_offsets().next().is_none()
            && self.status.lock().log_start <= 0;
        is_intact.then_some(snapshot)
    }

    /// Returns the error for a request that has timed out, perhaps with a known cause.
    pub(super) fn unavailable(&self, cause: Option<String>) -> RegistryError {
        let cause = cause.or_else(|| Some(self.status.lock().outage.as_ref()?.0.clone()));
        let cause = cause.as_deref().unwrap_or("it was not read in time");
        let error_code = if cause == NO_LEADER { code::NO_LEADER } else { code::TIMEOUT };
        RegistryError::new(error_code, format!("{TOPIC} is unavailable: {cause}. Try again."))
    }

    async fn committed_end(&self, placement: Option<Placement>) -> Result<LogEnd, String> {
        let lease = self.lease.lock().filter(|(_, expiry)| Instant::now() < *expiry);
        if let Some((placement, (confirmed, _))) = placement.zip(lease)
            && (placement.topic_id, placement.epoch) == confirmed
        {
            return self.own_end(placement);
        }
        let begun = self.end_queries.load(Ordering::Acquire);
        let mut last = self.last_end_query.lock().await;
        // A query that began after this call is as good as its own.
        if last.0 <= begun {
            let number = self.end_queries.fetch_add(1, Ordering::AcqRel) + 1;
            *last = (number, self.query_end(placement).await);
        }
        last.1.clone()
    }

    async fn query_end(&self, placement: Option<Placement>) -> Result<LogEnd, String> {
        let Some(placement) = placement else {
            return match self.resources.controller.has_topic(TOPIC).await {
                Ok(false) => Ok(LogEnd::default()),
                Ok(true) => Err("this node's metadata lacks the topic".to_owned()),
                Err(code) => Err(format!("the controller does not respond ({code})")),
            };
        };
        let leader = placement.leader.ok_or(NO_LEADER)?;
        if leader == self.node_id {
            let began_at = Instant::now();
            self.confirm_epoch(placement).await?;
            *self.lease.lock() = Some(((placement.topic_id, placement.epoch), began_at + LEASE));
            return self.own_end(placement);
        }
        // A successor acknowledges nothing without another replica, which then knows its epoch.
        if !self.is_one_of_three_replicas(placement) {
            self.confirm_epoch(placement).await?;
        }
        let end = self.list_end(leader, placement).await;
        let end = end.map_err(|code| format!("broker {leader}: {code}"))?;
        Ok(log_end(placement.topic_id, placement.epoch, end.0))
    }

    fn own_end(&self, placement: Placement) -> Result<LogEnd, String> {
        let partition = self.led_partition(placement)?;
        if partition.is_catching_up() {
            return Err("the new leader has not committed yet".to_owned());
        }
        let end = partition.reader().offsets().high_watermark;
        Ok(log_end(placement.topic_id, placement.epoch, end.0))
    }

    /// Whether at most one replica is neither this node nor the leader.
    fn is_one_of_three_replicas(&self, placement: Placement) -> bool {
        let image = self.resources.metadata.image();
        let partition = image.partition(placement.topic_id, PARTITION);
        partition.is_some_and(|it| it.replicas.len() <= 3 && it.replicas.contains(&self.node_id))
    }

    /// Checks that the leader had no successor when this was called. A successor is an in-sync
    /// replica, so each of those must respond. Any other may have joined them meanwhile.
    async fn confirm_epoch(&self, placement: Placement) -> Result<(), String> {
        let image = self.resources.metadata.image_owned();
        let partition = image.partition(placement.topic_id, PARTITION).ok_or(MOVED)?;
        let is_other = |id: &NodeId| *id != self.node_id && Some(*id) != placement.leader;
        let others = partition.replicas.iter().copied().filter(is_other);
        let others: Vec<_> = others.filter(|id| image.is_live(*id)).collect();
        let mut probes = Vec::with_capacity(others.len());
        for id in &others {
            probes.push(timeout(PROBE_TIMEOUT, self.knows_successor(*id, placement)));
        }
        for (id, response) in others.into_iter().zip(join_all(probes).await) {
            match response.ok().flatten() {
                Some(true) => return Err(MOVED.to_owned()),
                None if partition.isr.contains(&id) => {
                    return Err(format!("broker {id}, an in-sync replica, does not respond"));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns whether a broker's metadata has a later leader; `None` without a response.
    async fn knows_successor(&self, broker: NodeId, placement: Placement) -> Option<bool> {
        let topic = MetadataRequestTopic { name: Some(TOPIC.into()), ..Default::default() };
        let request = MetadataRequest {
            topics: Some(vec![topic]),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        let response = self.queries.send(broker, &request, METADATA_VERSION).await?;
        let topic = response.topics.first()?;
        let partition = topic.partitions.iter().find(|it| it.partition_index == PARTITION);
        Some(partition.is_some_and(|partition| {
            topic.topic_id != placement.topic_id || partition.leader_epoch > placement.epoch
        }))
    }

    async fn list_end(&self, broker: NodeId, placement: Placement) -> Result<Offset, ErrorCode> {
        let partition = ListOffsetsPartition {
            partition_index: PARTITION,
            current_leader_epoch: placement.epoch,
            timestamp: LATEST,
        };
        let topics = vec![ListOffsetsTopic { name: TOPIC.into(), partitions: vec![partition] }];
        let replica_id = NodeId::NONE;
        let request = ListOffsetsRequest { replica_id, isolation_level: 0, topics, timeout_ms: 0 };
        let response = self.queries.send(broker, &request, LIST_OFFSETS_VERSION).await;
        let topics = response.into_iter().flat_map(|response| response.topics);
        let found = topics.flat_map(|topic| topic.partitions).next();
        let found = found.ok_or(ErrorCode::NETWORK_EXCEPTION)?;
        if found.error_code.is_none() { Ok(found.offset) } else { Err(found.error_code) }
    }
}
