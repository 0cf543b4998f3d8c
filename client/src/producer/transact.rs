//! Requests from a transactional producer to its coordinator, retried until there is a response.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use milena_base::backoff::Backoff;
use milena_protocol::api::Request;
use milena_protocol::api::add_offsets_to_txn::AddOffsetsToTxnRequest;
use milena_protocol::api::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic,
};
use milena_protocol::api::end_txn::EndTxnRequest;
use milena_protocol::api::init_producer_id::InitProducerIdRequest;
use milena_protocol::api::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{ProducerEpoch, ProducerId};
use tokio::time::{Instant, sleep};

use super::lane::ProducerIdentity;
use super::transaction::{TransactionResult, rejected};
use crate::client::Client;
use crate::connection::Connection;
use crate::consumer::Key;
use crate::error::{ClientError, Refused};
use crate::group::{GroupMetadata, Offsets};

/// The feature whose level selects the transaction protocol.
const TRANSACTION_VERSION: &str = "transaction.version";
/// From this level on, the epoch rises with each transaction and brokers add partitions by
/// themselves (KIP-890).
const IMPLICIT_LEVEL: i16 = 2;
/// The highest version of AddPartitionsToTxn for clients; later ones are for brokers.
const LAST_ADD_PARTITIONS: i16 = 3;
/// The highest versions of EndTxn and TxnOffsetCommit in which the broker neither raises the epoch
/// nor adds the group to the transaction by itself.
const LAST_EXPLICIT_END: i16 = 4;
const LAST_EXPLICIT_OFFSETS: i16 = 4;
/// The highest version of TxnOffsetCommit that identifies topics by name.
const LAST_WITH_NAMES: i16 = 5;

/// Sends requests about one transactional id to its coordinator.
#[derive(Clone, Debug)]
pub struct CoordinatorClient {
    pub client: Client,
    pub id: String,
    /// How long a request is retried.
    pub patience: Duration,
    pub known: Arc<CoordinatorCache>,
}

/// The coordinators that responded last, cached to save a lookup per request.
#[derive(Debug, Default)]
pub struct CoordinatorCache {
    transaction: Mutex<Option<Arc<Connection>>>,
    group: Mutex<Option<(String, Arc<Connection>)>>,
}

impl CoordinatorCache {
    /// Returns the cached coordinator of a group or, with `None`, of the transactional id.
    fn find(&self, group: Option<&str>) -> Option<Arc<Connection>> {
        let connection = match group {
            None => lock(&self.transaction).clone(),
            Some(group) => {
                let known = lock(&self.group);
                let known = known.as_ref().filter(|(name, _)| name == group);
                known.map(|(_, connection)| Arc::clone(connection))
            }
        };
        connection.filter(|connection| !connection.is_lost())
    }

    fn keep(&self, group: Option<&str>, connection: &Arc<Connection>) {
        match group {
            None => *lock(&self.transaction) = Some(Arc::clone(connection)),
            Some(group) => *lock(&self.group) = Some((group.to_owned(), Arc::clone(connection))),
        }
    }

    fn forget(&self, group: Option<&str>) {
        match group {
            None => *lock(&self.transaction) = None,
            Some(_) => *lock(&self.group) = None,
        }
    }
}

/// Locks a value that a panic in another task cannot leave half changed.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl CoordinatorClient {
    /// Gets a producer identity, which fences earlier producers of this id. With `current`, gets
    /// the identity that follows it. Also returns whether the cluster uses the protocol of KIP-890.
    pub async fn initialise(
        &self,
        timeout: Duration,
        current: Option<ProducerIdentity>,
    ) -> Result<(ProducerIdentity, bool), ClientError> {
        let none =
            ProducerIdentity { producer_id: ProducerId::NONE, producer_epoch: ProducerEpoch::NONE };
        let current = current.unwrap_or(none);
        let request = InitProducerIdRequest {
            transactional_id: Some(self.id.as_str().into()),
            transaction_timeout_ms: i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX),
            producer_id: current.producer_id,
            producer_epoch: current.producer_epoch,
        };
        let request = &request;
        self.with_retries("initialising transactions", |connection| async move {
            let response = connection.ask(request).await?;
            self.check(response.error_code, "initialising transactions")?;
            let identity = ProducerIdentity {
                producer_id: response.producer_id,
                producer_epoch: response.producer_epoch,
            };
            Ok((identity, is_implicit(&connection)))
        })
        .await
    }

    /// Ends a transaction. Returns the identity of the next one if the broker raises the epoch.
    pub async fn end(
        &self,
        identity: ProducerIdentity,
        end: TransactionResult,
        is_implicit: bool,
    ) -> Result<Option<ProducerIdentity>, ClientError> {
        let request = &EndTxnRequest {
            transactional_id: self.id.as_str().into(),
            producer_id: identity.producer_id,
            producer_epoch: identity.producer_epoch,
            committed: end == TransactionResult::Commit,
        };
        let what = match end {
            TransactionResult::Commit => "committing the transaction",
            TransactionResult::Abort => "aborting the transaction",
        };
        self.with_retries(what, |connection| async move {
            let version = version::<EndTxnRequest>(&connection, is_implicit, LAST_EXPLICIT_END)?;
            let response = connection.submit(request, version)?.wait().await?;
            self.check(response.error_code, what)?;
            let next = ProducerIdentity {
                producer_id: response.producer_id,
                producer_epoch: response.producer_epoch,
            };
            Ok((next.producer_id != ProducerId::NONE).then_some(next))
        })
        .await
    }

    /// Adds partitions to the transaction, for brokers that do not do it themselves.
    pub async fn add(&self, identity: ProducerIdentity, keys: Vec<Key>) -> Result<(), ClientError> {
        let mut topics: BTreeMap<&str, AddPartitionsToTxnTopic> = BTreeMap::new();
        for (topic, partition) in &keys {
            let topic = topics.entry(topic).or_insert_with(|| AddPartitionsToTxnTopic {
                name: (**topic).into(),
                partitions: Vec::new(),
            });
            topic.partitions.push(*partition);
        }
        let request = &AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.id.as_str().into(),
            v3_and_below_producer_id: identity.producer_id,
            v3_and_below_producer_epoch: identity.producer_epoch,
            v3_and_below_topics: topics.into_values().collect(),
            ..Default::default()
        };
        let what = "adding partitions to the transaction";
        self.with_retries(what, |connection| async move {
            let version = connection.version_of::<AddPartitionsToTxnRequest>()?;
            let version = version.min(LAST_ADD_PARTITIONS);
            let response = connection.submit(request, version)?.wait().await?;
            let topics = response.results_by_topic_v3_and_below.iter();
            let codes = topics.flat_map(|topic| &topic.results_by_partition);
            let codes = codes.map(|partition| partition.partition_error_code);
            // After one bad partition the broker does not try the others. The code of the bad one
            // is the reason.
            let worst = codes.filter(|code| !code.is_none()).max_by_key(|code| {
                (*code != ErrorCode::OPERATION_NOT_ATTEMPTED, !code.is_retriable())
            });
            self.check(worst.unwrap_or_default(), what)
        })
        .await
    }

    /// Commits a group's offsets as part of the transaction.
    pub async fn commit_offsets(
        &self,
        identity: ProducerIdentity,
        is_implicit: bool,
        offsets: &Offsets,
        group: &GroupMetadata,
    ) -> Result<(), ClientError> {
        let request = &TxnOffsetCommitRequest {
            transactional_id: self.id.as_str().into(),
            group_id: group.group.as_str().into(),
            producer_id: identity.producer_id,
            producer_epoch: identity.producer_epoch,
            generation_id: group.epoch,
            member_id: group.member_id.as_str().into(),
            group_instance_id: group.instance_id.as_deref().map(Into::into),
            topics: by_topic(offsets),
        };
        let what = "committing offsets with the transaction";
        self.with_retries_at(Some(&group.group), what, |connection| async move {
            let last = LAST_EXPLICIT_OFFSETS;
            let version = version::<TxnOffsetCommitRequest>(&connection, is_implicit, last)?;
            let version = version.min(LAST_WITH_NAMES);
            let response = connection.submit(request, version)?.wait().await?;
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            let codes = partitions.map(|partition| partition.error_code);
            let worst = codes.filter(|code| !code.is_none()).max_by_key(|c| !c.is_retriable());
            self.check(worst.unwrap_or_default(), what)
        })
        .await
    }

    /// Adds a group's offsets to the transaction, for brokers that do not do it themselves.
    pub async fn add_offsets(
        &self,
        identity: ProducerIdentity,
        group: &GroupMetadata,
    ) -> Result<(), ClientError> {
        let request = &AddOffsetsToTxnRequest {
            transactional_id: self.id.as_str().into(),
            producer_id: identity.producer_id,
            producer_epoch: identity.producer_epoch,
            group_id: group.group.as_str().into(),
        };
        let what = "adding the group to the transaction";
        self.with_retries(what, |connection| async move {
            let response = connection.ask(request).await?;
            self.check(response.error_code, what)
        })
        .await
    }

    fn check(&self, code: ErrorCode, what: &str) -> Result<(), ClientError> {
        Refused::check(code, None)
            .map_err(|code| rejected(code, &format!("{what} of transactional id {}", self.id)))
    }

    async fn with_retries<T, A: Future<Output = Result<T, ClientError>>>(
        &self,
        what: &str,
        ask: impl Fn(Arc<Connection>) -> A,
    ) -> Result<T, ClientError> {
        self.with_retries_at(None, what, ask).await
    }

    /// Sends a request to the coordinator of a group, or of the transactional id, until it
    /// responds. While markers of an earlier transaction are being written, Kafka returns
    /// CONCURRENT_TRANSACTIONS, which is retried too.
    async fn with_retries_at<T, A: Future<Output = Result<T, ClientError>>>(
        &self,
        group: Option<&str>,
        what: &str,
        ask: impl Fn(Arc<Connection>) -> A,
    ) -> Result<T, ClientError> {
        let mut timeout = RetryBudget::new(what, self.patience);
        loop {
            let tried = async {
                let connection = match (self.known.find(group), group) {
                    (Some(connection), _) => connection,
                    (None, Some(group)) => self.client.coordinator(group).await?.1,
                    (None, None) => self.client.transaction_coordinator(&self.id).await?.1,
                };
                self.known.keep(group, &connection);
                ask(connection).await
            };
            match tried.await {
                Err(error) if error.is_retriable() => {
                    if error.code() != Some(ErrorCode::CONCURRENT_TRANSACTIONS) {
                        self.known.forget(group);
                    }
                    timeout.wait(error).await?;
                }
                settled => return settled,
            }
        }
    }
}

/// Delays between attempts, up to a deadline.
struct RetryBudget {
    what: String,
    limit: Duration,
    deadline: Instant,
    backoff: Backoff,
}

impl RetryBudget {
    fn new(what: &str, limit: Duration) -> Self {
        let what = format!("{what} did not succeed");
        Self { what, limit, deadline: Instant::now() + limit, backoff: Backoff::default() }
    }

    async fn wait(&mut self, error: ClientError) -> Result<(), ClientError> {
        let wait = self.backoff.next_delay_after(&error);
        if Instant::now() + wait > self.deadline {
            let (what, last) = (self.what.clone(), Some(error.to_string()));
            return Err(ClientError::GaveUp { what, after: self.limit, last });
        }
        sleep(wait).await;
        Ok(())
    }
}

/// Returns whether the cluster uses the transaction protocol of KIP-890.
fn is_implicit(connection: &Connection) -> bool {
    let features = connection.features().iter();
    let level = features
        .filter(|feature| feature.name == TRANSACTION_VERSION)
        .find_map(|one| one.finalized);
    level.is_some_and(|level| level >= IMPLICIT_LEVEL)
}

/// Returns the version to use for a request. Without KIP-890 it is capped at `last_explicit`, since
/// in later versions the broker does implicitly what this client then does explicitly.
fn version<R: Request>(
    connection: &Connection,
    is_implicit: bool,
    last_explicit: i16,
) -> Result<i16, ClientError> {
    let version = connection.version_of::<R>()?;
    Ok(if is_implicit { version } else { version.min(last_explicit) })
}

fn by_topic(offsets: &Offsets) -> Vec<TxnOffsetCommitRequestTopic> {
    let mut topics: Vec<TxnOffsetCommitRequestTopic> = Vec::new();
    for ((topic, partition_index), committed) in offsets {
        let partition = TxnOffsetCommitRequestPartition {
            partition_index: *partition_index,
            committed_offset: committed.offset,
            committed_leader_epoch: committed.leader_epoch,
            committed_metadata: Some(committed.metadata.as_str().into()),
        };
        match topics.last_mut().filter(|last| *last.name == **topic) {
            Some(last) => last.partitions.push(partition),
            None => topics.push(TxnOffsetCommitRequestTopic {
                name: (**topic).into(),
                partitions: vec![partition],
                ..Default::default()
            }),
        }
    }
    topics
}
