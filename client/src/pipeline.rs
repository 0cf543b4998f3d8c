//! Consuming, transforming and producing exactly once.
//!
//! One transaction writes the outputs of a poll and commits the offsets of its inputs. If it is not
//! committed, the consumer goes back to those inputs.
//!
//! The group fences a member that has lost its partitions (KIP-447), so each pipeline has a
//! transactional id of its own. After any failure it initialises that id again, which ends the open
//! transaction and fences the requests that are still in flight. The group's offsets then show
//! whether the transaction was committed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use milena_base::backoff::Backoff;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Offset;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::client::Client;
use crate::consumer::{
    ConsumedRecord, ConsumerOptions, ConsumerStatistics, Isolation, Key, Reset, Start,
};
use crate::entropy::fresh_id;
use crate::error::{ClientError, Refused};
use crate::group::{GroupConsumer, GroupEvent, GroupOptions, Offsets, Subscription};
use crate::producer::{NewRecord, Producer, ProducerOptions};

/// Options of a [`Pipeline`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PipelineOptions {
    /// The membership. `auto_commit` is ignored.
    pub group: GroupOptions,
    /// How inputs are read. `isolation` is ignored: only committed records are read.
    ///
    /// `reset` applies to a partition until its first commit. With [`Reset::End`], a next owner
    /// therefore skips the inputs before that, even those that were polled.
    pub consumer: ConsumerOptions,
    /// How outputs are written. `transactional_id` is the prefix of the id, by default the group
    /// id. A hyphen and random text follow it.
    pub producer: ProducerOptions,
}

impl PipelineOptions {
    /// Creates options with which a new group starts at the beginning, a poll returns at most 1,000
    /// records, and a transaction times out after 10 seconds.
    pub fn new(group: impl Into<String>) -> Self {
        let (reset, max_poll_records) = (Reset::Beginning, 1000);
        // The transaction of a crashed pipeline blocks its successor and its readers this long.
        let transaction_timeout = Duration::from_secs(10);
        Self {
            group: GroupOptions::new(group),
            consumer: ConsumerOptions { reset, max_poll_records, ..ConsumerOptions::default() },
            producer: ProducerOptions { transaction_timeout, ..ProducerOptions::default() },
        }
    }
}

/// The result of [`Pipeline::commit`]. The application continues with a poll in either case.
#[derive(Clone, Debug)]
pub enum CommitOutcome {
    /// The outputs are written, and the inputs will not be returned again.
    Committed,
    /// The outputs were discarded for this reason, such as a rebalance. The inputs will be returned
    /// again, by this pipeline or by the new owner of their partitions.
    Aborted(ClientError),
}

/// A group member that turns input records into output records exactly once, as seen by consumers
/// with [`Isolation::ReadCommitted`]. Run several with one group id to share the partitions.
///
/// An input may be transformed more than once, so other effects of the transformation may repeat.
///
/// # Examples
///
/// ```no_run
/// # use milena_client::client::Client;
/// use milena_client::group::Subscription;
/// use milena_client::pipeline::{Pipeline, PipelineOptions};
/// use milena_client::producer::NewRecord;
/// use std::time::Duration;
///
/// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
/// let topics = Subscription::topics(["orders"]);
/// let mut pipeline = Pipeline::start(&client, topics, PipelineOptions::new("billing")).await?;
/// loop {
///     let orders = pipeline.poll(Duration::from_secs(1)).await?;
///     let values = orders.into_iter().filter_map(|order| order.value);
///     let invoices = values.map(|value| NewRecord::new("invoices").value(value));
///     pipeline.commit(invoices.collect()).await?;
/// }
/// # }
/// ```
#[derive(Debug)]
pub struct Pipeline {
    client: Client,
    consumer: GroupConsumer,
    producer_options: ProducerOptions,
    /// Ready for a transaction; `None` during one, and after one that failed or was cancelled.
    producer: Option<Producer>,
    /// The offset of the first uncommitted input of each partition.
    uncommitted: BTreeMap<Key, Offset>,
    /// The metadata that marks the offsets of a commit whose outcome is unknown.
    commit_in_doubt: Option<String>,
    /// Initialises the next producer. As a task, it is not delayed by calls that are cancelled.
    next_producer: JoinSet<Result<Producer, ClientError>>,
    backoff: Backoff,
}

impl Pipeline {
    /// Initialises transactions, and joins the group in the background.
    ///
    /// # Errors
    /// As [`Producer::init_transactions`].
    pub async fn start(
        client: &Client,
        topics: Subscription,
        options: PipelineOptions,
    ) -> Result<Self, ClientError> {
        let PipelineOptions { group, consumer, producer: mut producer_options } = options;
        let prefix = producer_options.transactional_id.as_ref().unwrap_or(&group.group);
        producer_options.transactional_id = Some(format!("{prefix}-{}", fresh_id()));
        let producer = new_producer(client, &producer_options).await?;
        let group = GroupOptions { auto_commit: None, ..group };
        let consumer = ConsumerOptions { isolation: Isolation::ReadCommitted, ..consumer };
        Ok(Self {
            client: client.clone(),
            consumer: GroupConsumer::join(client, topics, group, consumer),
            producer_options,
            producer: Some(producer),
            uncommitted: BTreeMap::new(),
            commit_in_doubt: None,
            next_producer: JoinSet::new(),
            backoff: Backoff::default(),
        })
    }

    /// Waits up to `limit` for inputs; an empty result means that none came. Inputs of the last
    /// poll that were not committed are returned again. After a failed commit, it first ends that
    /// transaction, which can take longer than `limit`. Cancel-safe.
    ///
    /// # Errors
    /// As [`GroupConsumer::poll`], and when that transaction cannot be ended yet.
    pub async fn poll(&mut self, limit: Duration) -> Result<Vec<ConsumedRecord>, ClientError> {
        self.recover().await?;
        let deadline = Instant::now() + limit;
        let inputs = loop {
            match self.consumer.poll(deadline.saturating_duration_since(Instant::now())).await? {
                GroupEvent::Records(records) => break records,
                GroupEvent::Nothing => break Vec::new(),
                GroupEvent::Assigned(_) | GroupEvent::Revoking(_) | GroupEvent::Lost(_) => {}
            }
        };
        let runs = inputs.chunk_by(|a, b| a.partition == b.partition && a.topic == b.topic);
        for first in runs.filter_map(<[_]>::first) {
            let key = (Arc::clone(&first.topic), first.partition);
            self.uncommitted.entry(key).or_insert(first.offset);
        }
        Ok(inputs)
    }

    /// Writes the outputs of the last poll and commits its inputs, in one transaction. Call it
    /// also if those inputs have no outputs.
    ///
    /// # Errors
    /// When an output is rejected, the cluster is unavailable for longer than the timeouts, or
    /// there are outputs without a poll that returned inputs. After an error, or if the future is
    /// dropped, the next poll returns the inputs again unless they were committed.
    pub async fn commit(&mut self, outputs: Vec<NewRecord>) -> Result<CommitOutcome, ClientError> {
        if self.uncommitted.is_empty() && outputs.is_empty() {
            return Ok(CommitOutcome::Committed);
        }
        let has_inputs = !self.uncommitted.is_empty();
        let what = "the outputs belong to no inputs; poll before each commit";
        let producer =
            self.producer.take_if(|_| has_inputs).ok_or(ClientError::Misused { what })?;
        let Err(error) = self.transact(&producer, outputs).await else {
            (self.producer, self.commit_in_doubt) = (Some(producer), None);
            self.uncommitted.clear();
            self.backoff.reset();
            return Ok(CommitOutcome::Committed);
        };
        drop(producer);
        tracing::warn!(%error, "a transaction failed");
        match self.recover().await {
            Ok(true) => Ok(CommitOutcome::Committed),
            Ok(false) if is_transient(&error) => Ok(CommitOutcome::Aborted(error)),
            Err(later) if is_transient(&error) => Err(later),
            Ok(false) | Err(_) => Err(error),
        }
    }

    /// Returns the counters and the lag of the inputs. Inputs that are returned again count again.
    pub fn statistics(&self) -> ConsumerStatistics {
        self.consumer.statistics()
    }

    /// Ends the transaction of a failed or cancelled commit, and leaves the group. Uncommitted
    /// inputs go to the next owner of their partitions.
    ///
    /// # Errors
    /// When that transaction cannot be ended, so that it stays open until its timeout.
    pub async fn close(mut self) -> Result<(), ClientError> {
        let recovered = self.recover().await;
        let closed = self.consumer.close().await;
        recovered.and(closed)
    }

    async fn transact(
        &mut self,
        producer: &Producer,
        outputs: Vec<NewRecord>,
    ) -> Result<(), ClientError> {
        let (member, mut offsets) = self.consumer.owned_positions().ok_or_else(partitions_lost)?;
        offsets.retain(|key, _| self.uncommitted.contains_key(key));
        if offsets.len() < self.uncommitted.len() {
            return Err(partitions_lost());
        }
        let mark = fresh_id();
        offsets.values_mut().for_each(|offset| offset.metadata.clone_from(&mark));
        producer.begin_transaction()?;
        for output in outputs {
            producer.send(output).await?;
        }
        producer.send_offsets(&offsets, &member).await?;
        self.commit_in_doubt = Some(mark);
        producer.commit_transaction().await
    }

    /// Ends the last transaction if it failed, and goes back to the uncommitted inputs. Returns
    /// whether that transaction was committed after all. Cancel-safe.
    async fn recover(&mut self) -> Result<bool, ClientError> {
        let mut is_committed = false;
        if self.producer.is_none() {
            let producer = self.await_next_producer().await?;
            if let Some(mark) = &self.commit_in_doubt {
                let partitions: Vec<Key> = self.uncommitted.keys().cloned().collect();
                // It waits for the transaction's markers. If another member has replaced the
                // offsets since, this one has lost the partitions and cannot commit them again.
                let committed: Offsets = self.consumer.committed(&partitions).await?;
                is_committed = committed.values().any(|offset| offset.metadata == *mark);
            }
            (self.producer, self.commit_in_doubt) = (Some(producer), None);
        }
        let uncommitted = std::mem::take(&mut self.uncommitted);
        if !is_committed {
            for ((topic, partition), offset) in uncommitted {
                self.consumer.seek(&topic, partition, Start::Offset(offset));
            }
        }
        Ok(is_committed)
    }

    async fn await_next_producer(&mut self) -> Result<Producer, ClientError> {
        if self.next_producer.is_empty() {
            let (client, options) = (self.client.clone(), self.producer_options.clone());
            let delay = self.backoff.next_delay();
            self.next_producer.spawn(async move {
                sleep(delay).await;
                new_producer(&client, &options).await
            });
        }
        let joined = self.next_producer.join_next().await.and_then(Result::ok);
        joined.unwrap_or(Err(ClientError::Misused { what: "the pipeline's runtime has stopped" }))
    }
}

async fn new_producer(client: &Client, options: &ProducerOptions) -> Result<Producer, ClientError> {
    let producer = Producer::new(client.clone(), options.clone());
    producer.init_transactions().await?;
    Ok(producer)
}

/// The error that the coordinator has for a former member.
fn partitions_lost() -> ClientError {
    let message = Some("this member has lost its partitions".to_owned());
    Refused { code: ErrorCode::UNKNOWN_MEMBER_ID, message }.of("committing the inputs")
}

/// Returns whether a new transaction can succeed. No other producer has the transactional id, so a
/// fence means that the coordinator has aborted the transaction, usually after its timeout.
fn is_transient(error: &ClientError) -> bool {
    error.is_of_the_past()
        || matches!(
            error.code(),
            Some(
                ErrorCode::PRODUCER_FENCED
                    | ErrorCode::INVALID_PRODUCER_EPOCH
                    | ErrorCode::INVALID_PRODUCER_ID_MAPPING
                    | ErrorCode::INVALID_TXN_STATE
                    | ErrorCode::TRANSACTION_ABORTABLE
                    | ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER
                    | ErrorCode::UNKNOWN_PRODUCER_ID
            )
        )
}
