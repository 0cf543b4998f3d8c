//! Transactions: list and describe them, and end those whose coordinator has lost track of them
//! (KIP-664).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use milena_base::backoff::Backoff;
use milena_protocol::api::describe_producers::{
    DescribeProducersProducer, DescribeProducersRequest, DescribeProducersTopicRequest,
};
use milena_protocol::api::describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsTransaction,
};
use milena_protocol::api::init_producer_id::InitProducerIdRequest;
use milena_protocol::api::list_transactions::ListTransactionsRequest;
use milena_protocol::api::write_txn_markers::{
    WriteTxnMarkersMarker, WriteTxnMarkersRequest, WriteTxnMarkersTopic,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{
    NodeId, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, Timestamp,
};
use tokio::time::{Instant, sleep};

use super::ask::{Admin, Each};
use super::described_group::TopicPartition;
use crate::client::Topics;
use crate::error::{ClientError, Refused};
use crate::metadata::Partition;

/// A filter for listing transactions. An empty filter matches all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TransactionFilter {
    /// Only those in one of these states, such as `Ongoing`.
    pub states: Vec<String>,
    /// Only those of these producers.
    pub producer_ids: Vec<ProducerId>,
    /// Only those open for longer than this.
    pub open_for: Option<Duration>,
    /// Only those whose whole transactional id matches this RE2 expression. Brokers before Kafka
    /// 4.1 ignore it and list all.
    pub pattern: Option<String>,
}

/// An entry in the list of transactional ids.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct ListedTransaction {
    /// The transactional id.
    pub transactional_id: String,
    /// The id of its producer.
    pub producer_id: ProducerId,
    /// The transaction state, as Kafka names it.
    pub state: String,
}

/// A transactional id and the state of its transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DescribedTransaction {
    /// The transactional id.
    pub transactional_id: String,
    /// The transaction state, as Kafka names it.
    pub state: String,
    /// The id of its producer.
    pub producer_id: ProducerId,
    /// The producer's epoch.
    pub producer_epoch: ProducerEpoch,
    /// The time after which the coordinator aborts an open transaction.
    pub timeout: Duration,
    /// When the transaction began; −1 if none is open.
    pub began_at: Timestamp,
    /// The partitions that the transaction has written to so far.
    pub partitions: BTreeSet<TopicPartition>,
    /// The node id of the transaction coordinator.
    pub coordinator: milena_protocol::ids::NodeId,
}

/// The state of a producer in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionProducer {
    /// The producer id.
    pub producer_id: ProducerId,
    /// The producer epoch.
    pub producer_epoch: ProducerEpoch,
    /// The sequence number of its last record; −1 if it has none.
    pub last_sequence: Sequence,
    /// When it last wrote; −1 if unknown.
    pub last_timestamp: Timestamp,
    /// The epoch of the coordinator that last ended one of its transactions here; −1 if none did.
    pub coordinator_epoch: i32,
    /// The first offset of its open transaction in this partition, if it has one.
    pub open_from: Option<Offset>,
}

/// A hanging transaction: open in a partition, but unknown to any coordinator that could end it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HangingTransaction {
    /// The partition in which the transaction is open.
    pub place: TopicPartition,
    /// The producer, with the offset at which the transaction begins.
    pub producer: PartitionProducer,
}

impl Admin {
    /// Lists the transactional ids of all brokers, sorted by name.
    ///
    /// # Errors
    /// When a broker does not respond, or does not know one of the states.
    pub async fn list_transactions(
        &self,
        filter: &TransactionFilter,
    ) -> Result<Vec<ListedTransaction>, ClientError> {
        self.retry_on_coordinator(|| self.try_list_transactions(filter)).await
    }

    async fn try_list_transactions(
        &self,
        filter: &TransactionFilter,
    ) -> Result<Vec<ListedTransaction>, ClientError> {
        self.client.refresh(Topics::None, false).await?;
        let nodes: Vec<_> = self.client.metadata().brokers.keys().copied().collect();
        let mut listed = BTreeSet::new();
        for node_id in nodes {
            listed.extend(self.transactions_of(node_id, filter).await?);
        }
        Ok(listed.into_iter().collect())
    }

    /// Lists the transactional ids that one broker coordinates.
    ///
    /// # Errors
    /// When the broker does not respond, or does not know one of the states.
    pub async fn transactions_of(
        &self,
        node_id: NodeId,
        filter: &TransactionFilter,
    ) -> Result<Vec<ListedTransaction>, ClientError> {
        let (listed, completeness) = self.available_transactions_of(node_id, filter).await?;
        completeness.map_err(|rejected| rejected.of(format!("the transactions of {node_id}")))?;
        Ok(listed)
    }

    /// Like [`Admin::transactions_of`]. If some of the broker's coordinators are unavailable,
    /// returns the transactions of the others, and the error.
    ///
    /// # Errors
    /// When the broker does not respond, or does not know one of the states.
    pub async fn available_transactions_of(
        &self,
        node_id: NodeId,
        filter: &TransactionFilter,
    ) -> Result<(Vec<ListedTransaction>, Result<(), Refused>), ClientError> {
        let open_for = filter.open_for.map(|open_for| open_for.as_millis());
        let request = ListTransactionsRequest {
            state_filters: filter.states.iter().map(|state| state.as_str().into()).collect(),
            producer_id_filters: filter.producer_ids.clone(),
            duration_filter: open_for.map_or(-1, |ms| i64::try_from(ms).unwrap_or(i64::MAX)),
            transactional_id_pattern: filter.pattern.as_deref().map(Into::into),
        };
        let response = self.client.broker(node_id).await?.ask(&request).await?;
        let what = || format!("the transactions of {node_id}");
        if let Some(unknown) = response.unknown_state_filters.first() {
            let message = Some(format!("{unknown} is not a transaction state"));
            return Err(Refused { code: ErrorCode::INVALID_REQUEST, message }.of(what()));
        }
        let listed = response.transaction_states.iter().map(|one| ListedTransaction {
            transactional_id: one.transactional_id.to_string(),
            producer_id: one.producer_id,
            state: one.transaction_state.to_string(),
        });
        Ok((listed.collect(), Refused::check(response.error_code, None)))
    }

    /// Describes a transactional id and its transaction.
    ///
    /// # Errors
    /// When the id does not exist, or its coordinator does not respond.
    pub async fn describe_transaction(
        &self,
        id: &str,
    ) -> Result<DescribedTransaction, ClientError> {
        self.retry_on_coordinator(|| self.try_describe_transaction(id)).await
    }

    async fn try_describe_transaction(
        &self,
        id: &str,
    ) -> Result<DescribedTransaction, ClientError> {
        let (coordinator, _) = self.client.transaction_coordinator(id).await?;
        let found = self.describe_transactions_at(coordinator, &[id]).await?.into_iter().next();
        let missing = Refused { code: ErrorCode::TRANSACTIONAL_ID_NOT_FOUND, message: None };
        let found = found.map_or(Err(missing), |(_, described)| described);
        found.map_err(|rejected| rejected.of(format!("transactional id {id}")))
    }

    /// Describes transactional ids that one broker coordinates, without retries.
    ///
    /// # Errors
    /// When the broker does not respond.
    pub async fn describe_transactions_at(
        &self,
        coordinator: NodeId,
        ids: &[&str],
    ) -> Result<Each<DescribedTransaction>, ClientError> {
        let transactional_ids = ids.iter().map(|&id| id.into()).collect();
        let request = DescribeTransactionsRequest { transactional_ids };
        let response = self.client.broker(coordinator).await?.ask(&request).await?;
        let each = response.transaction_states.iter().map(|found| {
            let timeout_ms = u64::try_from(found.transaction_timeout_ms).unwrap_or_default();
            let described = Refused::check(found.error_code, None).map(|()| DescribedTransaction {
                transactional_id: found.transactional_id.to_string(),
                state: found.transaction_state.to_string(),
                producer_id: found.producer_id,
                producer_epoch: found.producer_epoch,
                timeout: Duration::from_millis(timeout_ms),
                began_at: found.transaction_start_time_ms,
                partitions: partitions(found),
                coordinator,
            });
            (found.transactional_id.to_string(), described)
        });
        Ok(each.collect())
    }

    /// Returns the producers that have written to a partition, as its leader knows them.
    ///
    /// # Errors
    /// When the partition does not exist, or its leader does not respond.
    pub async fn describe_producers(
        &self,
        topic: &str,
        partition: PartitionIndex,
    ) -> Result<Vec<PartitionProducer>, ClientError> {
        let requested = DescribeProducersTopicRequest {
            name: topic.into(),
            partition_indexes: vec![partition],
        };
        let request = DescribeProducersRequest { topics: vec![requested] };
        self.retry_on_leader(topic, partition, async |leader| {
            let response = leader.connection.ask(&request).await?;
            let mut producers = Vec::new();
            for reply in response.topics.iter().flat_map(|topic| &topic.partitions) {
                Refused::check(reply.error_code, reply.error_message.as_deref())
                    .map_err(|rejected| rejected.of(format!("producers of {topic} {partition}")))?;
                producers.extend(reply.active_producers.iter().map(producer));
            }
            Ok(producers)
        })
        .await
    }

    /// Finds the hanging transactions in the partitions of the given topics. A transaction hangs if
    /// its producer has not written for longer than any transaction may take, and its coordinator
    /// does not know that it covers the partition.
    ///
    /// # Errors
    /// When a broker does not respond. If a transaction seems to hang, also when the caller may not
    /// describe the cluster and all transactional ids, because it may run under a hidden id.
    pub async fn hanging_transactions(
        &self,
        topics: &[&str],
        open_for: Duration,
        now: Timestamp,
    ) -> Result<Vec<HangingTransaction>, ClientError> {
        let mut partitions = Vec::new();
        for topic in topics {
            let known = self.client.topic(topic, false).await?;
            let place = |partition: &Partition| ((*topic).to_owned(), partition.index);
            partitions.extend(known.partitions.iter().map(place));
        }
        self.hanging_transactions_in(&partitions, open_for, now).await
    }

    /// Like [`Admin::hanging_transactions`], for the given partitions.
    ///
    /// # Errors
    /// The same.
    pub async fn hanging_transactions_in(
        &self,
        partitions: &[TopicPartition],
        open_for: Duration,
        now: Timestamp,
    ) -> Result<Vec<HangingTransaction>, ClientError> {
        let open_for = i64::try_from(open_for.as_millis()).unwrap_or(i64::MAX);
        let mut open = Vec::new();
        for place in partitions {
            let producers = self.describe_producers(&place.0, place.1).await?;
            let old = producers.into_iter().filter(|producer| {
                let age = now.0.saturating_sub(producer.last_timestamp.0);
                producer.open_from.is_some() && age >= open_for
            });
            open.extend(old.map(|producer| HangingTransaction { place: place.clone(), producer }));
        }
        if open.is_empty() {
            return Ok(open);
        }
        let producer_ids: BTreeSet<ProducerId> =
            open.iter().map(|one| one.producer.producer_id).collect();
        let known = self.known_partitions(producer_ids).await?;
        open.retain(|one| !known.contains(&(one.producer.producer_id, one.place.clone())));
        if !open.is_empty() {
            self.check_all_transactions_visible().await?;
        }
        Ok(open)
    }

    /// Returns the partitions of the open transactions that coordinators know for these producers.
    async fn known_partitions(
        &self,
        producer_ids: BTreeSet<ProducerId>,
    ) -> Result<BTreeSet<(ProducerId, TopicPartition)>, ClientError> {
        let producer_ids = producer_ids.into_iter().collect();
        let filter = TransactionFilter { producer_ids, ..Default::default() };
        let mut known = BTreeSet::new();
        for listed in self.list_transactions(&filter).await? {
            match self.describe_transaction(&listed.transactional_id).await {
                Ok(described) => known.extend(
                    described.partitions.into_iter().map(|place| (described.producer_id, place)),
                ),
                // The id has expired since it was listed.
                Err(error) if error.code() == Some(ErrorCode::TRANSACTIONAL_ID_NOT_FOUND) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(known)
    }

    /// Aborts a hanging transaction in one partition without its coordinator. Used on a transaction
    /// that does not hang, this breaks its atomicity.
    ///
    /// # Errors
    /// When the leader does not respond, or rejects the request because the producer has written
    /// again.
    pub async fn abort_hanging(&self, hanging: &HangingTransaction) -> Result<(), ClientError> {
        let (topic, partition) = &hanging.place;
        let marker = WriteTxnMarkersMarker {
            producer_id: hanging.producer.producer_id,
            producer_epoch: hanging.producer.producer_epoch,
            transaction_result: false,
            topics: vec![WriteTxnMarkersTopic {
                name: topic.as_str().into(),
                partition_indexes: vec![*partition],
            }],
            // If no coordinator has ended a transaction here, the first one will have epoch 0.
            coordinator_epoch: hanging.producer.coordinator_epoch.max(0),
            transaction_version: 0,
        };
        let request = WriteTxnMarkersRequest { markers: vec![marker] };
        self.retry_on_leader(topic, *partition, async |leader| {
            let response = leader.connection.ask(&request).await?;
            let responses = response.markers.iter().flat_map(|marker| &marker.topics);
            let reply = responses.flat_map(|topic| &topic.partitions).next();
            let code = reply.map_or(ErrorCode::UNKNOWN_SERVER_ERROR, |reply| reply.error_code);
            Refused::check(code, None)
                .map_err(|rejected| rejected.of(format!("aborting in {topic} {partition}")))
        })
        .await
    }

    /// Fences the producer of a transactional id, which aborts its open transaction. Returns the
    /// fencing epoch.
    ///
    /// # Errors
    /// When the coordinator does not respond or rejects the request.
    pub async fn fence_producer(
        &self,
        id: &str,
    ) -> Result<(ProducerId, ProducerEpoch), ClientError> {
        let request = InitProducerIdRequest {
            transactional_id: Some(id.into()),
            transaction_timeout_ms: self.timeout_ms(),
            ..Default::default()
        };
        let deadline = Instant::now() + self.client.options().patience;
        let mut backoff = Backoff::default();
        loop {
            let (_, connection) = self.client.transaction_coordinator(id).await?;
            let response = connection.ask(&request).await?;
            match Refused::check(response.error_code, None) {
                Ok(()) => return Ok((response.producer_id, response.producer_epoch)),
                // The open transaction is still being aborted.
                Err(error) if error.code.is_retriable() && Instant::now() < deadline => {
                    sleep(backoff.next_delay()).await;
                }
                Err(error) => return Err(error.of(format!("fencing {id}"))),
            }
        }
    }
}

fn partitions(found: &DescribeTransactionsTransaction) -> BTreeSet<TopicPartition> {
    let topics: BTreeMap<&str, &[PartitionIndex]> =
        found.topics.iter().map(|topic| (&*topic.topic, topic.partitions.as_slice())).collect();
    let places = topics.into_iter().flat_map(|(topic, partitions)| {
        partitions.iter().map(move |partition| (topic.to_owned(), *partition))
    });
    places.collect()
}

fn producer(response: &DescribeProducersProducer) -> PartitionProducer {
    PartitionProducer {
        producer_id: response.producer_id,
        // The protocol has an int32 for the epoch here, and an int16 everywhere else.
        producer_epoch: ProducerEpoch(i16::try_from(response.producer_epoch).unwrap_or(i16::MAX)),
        last_sequence: response.last_sequence,
        last_timestamp: response.last_timestamp,
        coordinator_epoch: response.coordinator_epoch,
        open_from: (response.current_txn_start_offset >= Offset::ZERO)
            .then_some(response.current_txn_start_offset),
    }
}
