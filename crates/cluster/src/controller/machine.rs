//! The controller's state, and how records change it.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{BrokerEpoch, LeaderEpoch, NodeId, Offset, ProducerId, Timestamp, Uuid};
use milena_protocol::metadata_record::{MetadataRecord, ProducerIdsRecord};
use milena_protocol::partition::TopicIdPartition;

use super::sessions::BrokerSessions;
use crate::configs::{ConfigResolver, StaticValues, broker_keys};
use crate::eligibility::BrokerReports;
use crate::metadata::delta::ReplayError;
use crate::metadata::image::{BrokerImage, MetadataImage};
use crate::metadata::topic_names::ambiguous_metric_name;
use crate::tier::BucketOwner;

/// The number of producer ids in one block (KIP-730).
pub const PRODUCER_ID_BLOCK: i64 = 1000;
/// Two copies of a cluster with a bucket get the same block once in this many allocations. A
/// hundred million allocations keep the ids below 2⁵³, which JSON numbers represent exactly.
const BLOCK_CHOICES: i64 = 1 << 16;

#[derive(Clone, Debug)]
pub struct ControllerDecision<A> {
    /// Records to append as one atomic batch; none if nothing changes.
    pub records: Vec<MetadataRecord>,
    /// The response to send once they are committed.
    pub response: A,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControllerError {
    pub code: ErrorCode,
    /// What is wrong, and what to do.
    pub message: String,
}

impl ControllerError {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }
}

impl From<ErrorCode> for ControllerError {
    fn from(code: ErrorCode) -> Self {
        Self::new(code, code.text().unwrap_or_default())
    }
}

/// The state on which decisions are based: everything appended, committed or not.
#[derive(Clone, Debug)]
pub struct Controller {
    pub(super) node: NodeId,
    pub(super) static_values: StaticValues,
    pub(super) image: MetadataImage,
    /// Topics whose names contain dots or underscores, by their name in metrics.
    pub(super) metric_names: Arc<BTreeMap<String, BTreeSet<Text>>>,
    /// Empty, except in a view from [`Controller::with_reports`].
    pub(super) reports: BrokerReports,
    /// The partitions that are to lose replicas, each with an offset by which it last changed.
    pub(super) removals: BTreeMap<TopicIdPartition, Offset>,
}

impl Controller {
    pub fn new(node: NodeId, static_values: StaticValues, image: MetadataImage) -> Self {
        let names: Vec<Text> = image.topics().map(|topic| topic.name().clone()).collect();
        let removals = image.reassignments().filter(|(.., it)| !it.removing_replicas.is_empty());
        let removals = removals
            .map(|(topic, index, _)| (TopicIdPartition::new(topic.id(), index), image.offset()))
            .collect();
        let (metric_names, reports) = Default::default();
        let mut controller = Self { node, static_values, image, metric_names, reports, removals };
        names.into_iter().for_each(|name| controller.note_name(name));
        controller
    }

    /// A view whose decisions use what heartbeats have reported about directories and logs.
    pub fn with_reports(&self, sessions: &BrokerSessions) -> Cow<'_, Self> {
        let reports = sessions.reports();
        if self.reports == reports {
            return Cow::Borrowed(self);
        }
        Cow::Owned(Self { reports, ..self.clone() })
    }

    /// The metadata up to the last appended record.
    pub fn image(&self) -> &MetadataImage {
        &self.image
    }

    /// A broker is fenced after this long without a heartbeat: `broker.session.timeout.ms`.
    pub fn session_timeout(&self) -> Duration {
        self.resolver().broker(broker_keys::BROKER_SESSION_TIMEOUT_MS)
    }

    pub(super) fn resolver(&self) -> ConfigResolver<'_> {
        ConfigResolver { node: self.node, static_values: &self.static_values, image: &self.image }
    }

    /// Replays a batch of records, the first of which has the offset `base_offset`.
    ///
    /// # Errors
    /// If a record contradicts earlier ones, which indicates a bug or a corrupt log.
    pub fn replay(
        &mut self,
        base_offset: Offset,
        epoch: LeaderEpoch,
        records: &[MetadataRecord],
    ) -> Result<(), ReplayError> {
        for (index, record) in records.iter().enumerate() {
            match record {
                MetadataRecord::Topic(record) => self.note_name(record.name.detach()),
                MetadataRecord::RemoveTopic(record) => {
                    self.forget_name(record.topic_id);
                    self.removals.retain(|key, _| key.topic_id != record.topic_id);
                }
                _ => {}
            }
            self.image.replay(base_offset.plus(index as i64), epoch, record)?;
            if let MetadataRecord::PartitionChange(change) = record {
                self.note_change(TopicIdPartition::new(change.topic_id, change.partition_id));
            }
        }
        Ok(())
    }

    fn note_change(&mut self, key: TopicIdPartition) {
        let partition = self.image.partition(key.topic_id, key.partition);
        match partition.is_some_and(|it| !it.removing_replicas.is_empty()) {
            true => self.removals.insert(key, self.image.offset()),
            false => self.removals.remove(&key),
        };
    }

    /// Advances the offset over control records.
    pub fn advance(&mut self, last: Offset, epoch: LeaderEpoch) {
        self.image.advance(last, epoch);
    }

    /// Allocates the next block of producer ids to a broker: its first id and its end.
    pub fn allocate_producer_ids(
        &self,
        broker: NodeId,
    ) -> ControllerDecision<Result<(i64, i64), ControllerError>> {
        let epoch = self.image.broker(broker).map_or(BrokerEpoch(-1), |broker| broker.epoch);
        self.allocate_producer_ids_to(broker, epoch, Timestamp(0))
    }

    /// Allocates the next block of producer ids to a broker with this epoch (KIP-730).
    ///
    /// A cluster with a bucket first skips a number of blocks that depends on the time. If it was
    /// started from a snapshot, it would otherwise repeat the ids of the records that were uploaded
    /// since, and drop the first batch of a new producer as a retry.
    pub fn allocate_producer_ids_to(
        &self,
        broker: NodeId,
        epoch: BrokerEpoch,
        now: Timestamp,
    ) -> ControllerDecision<Result<(i64, i64), ControllerError>> {
        if let Err(error) = self.registered(broker, epoch) {
            return ControllerDecision { records: Vec::new(), response: Err(error) };
        }
        let skipped = BucketOwner::of(&self.image).map_or(0, |_| now.0.rem_euclid(BLOCK_CHOICES));
        let first = self.image.next_producer_id().0.saturating_add(skipped * PRODUCER_ID_BLOCK);
        let Some(end) = first.checked_add(PRODUCER_ID_BLOCK) else {
            let message = "producer ids are exhausted";
            let error = ControllerError::new(ErrorCode::UNKNOWN_SERVER_ERROR, message);
            return ControllerDecision { records: Vec::new(), response: Err(error) };
        };
        let record = MetadataRecord::ProducerIds(ProducerIdsRecord {
            broker_id: broker,
            broker_epoch: epoch,
            next_producer_id: ProducerId(end),
        });
        ControllerDecision { records: vec![record], response: Ok((first, end)) }
    }

    /// The registered broker with this id and epoch.
    ///
    /// # Errors
    /// STALE_BROKER_EPOCH if the broker is not registered, or with another epoch.
    pub(super) fn registered(
        &self,
        id: NodeId,
        epoch: BrokerEpoch,
    ) -> Result<&BrokerImage, ControllerError> {
        let Some(broker) = self.image.broker(id) else {
            let message = format!("No broker registration found for broker id {id}");
            return Err(ControllerError::new(ErrorCode::STALE_BROKER_EPOCH, message));
        };
        if broker.epoch != epoch {
            let message =
                format!("Expected broker epoch {}, but got broker epoch {epoch}", broker.epoch);
            return Err(ControllerError::new(ErrorCode::STALE_BROKER_EPOCH, message));
        }
        Ok(broker)
    }

    fn note_name(&mut self, name: Text) {
        if let Some(metric_name) = ambiguous_metric_name(&name) {
            Arc::make_mut(&mut self.metric_names).entry(metric_name).or_default().insert(name);
        }
    }

    fn forget_name(&mut self, topic_id: Uuid) {
        let Some(topic) = self.image.topic_by_id(topic_id) else { return };
        let Some(metric_name) = ambiguous_metric_name(topic.name()) else { return };
        let metric_names = Arc::make_mut(&mut self.metric_names);
        if let Some(names) = metric_names.get_mut(&metric_name) {
            names.remove(topic.name());
            if names.is_empty() {
                metric_names.remove(&metric_name);
            }
        }
    }

    pub fn check_invariants(&self) {
        self.image.check_invariants();
        let ambiguous = self
            .image
            .topics()
            .filter(|topic| ambiguous_metric_name(topic.name()).is_some())
            .count();
        assert_eq!(ambiguous, self.metric_names.values().map(BTreeSet::len).sum::<usize>());
        assert!(!self.metric_names.values().any(BTreeSet::is_empty), "a deleted name stays taken");
    }
}
