//! Ends the transactions whose markers a power cut has taken.
//!
//! A leader cannot tell them from the others that it has inherited, so it queries the coordinators
//! until all of those have ended. It knows only the producer id, so it queries all coordinators,
//! each in the leader epoch of one metadata image: no transactional id can move between them then.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use milena_base::backoff::Backoff;
use milena_cluster::coordinator::ProducerIdentity;
use milena_cluster::metadata::image::TRANSACTIONS_TOPIC;
use milena_coordinators::group::GroupCoordinator;
use milena_coordinators::transaction::{
    OpenTransaction, TransactionCoordinator, TransactionFate, TransactionRequest,
    TransactionResponse,
};
use milena_protocol::api::resolve_transactions::{
    ResolveTransactionsCoordinator, ResolveTransactionsRequest, ResolveTransactionsResponse,
    ResolveTransactionsTransaction,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_protocol::partition::TopicPartition;
use milena_replication::peers::BrokerConnector;
use milena_replication::replicas::ReplicaManager;
use milena_replication::replicas::partition::Partition;
use milena_replication::replicas::partition::inherited::InheritedTransaction;
use milena_runtime::jobs::{Failure, Job, JobBoard, JobError, JobSpec, Step, Wake};
use milena_runtime::system::blocking::run_in_place_if;
use milena_runtime::system::clock::WallClock;
use tokio::sync::watch;
use tokio::time::sleep;

use super::shards::CoordinatorShards;
use super::txn_markers::append_marker_with;

/// The pause after a change of leadership, in which most inherited transactions end by themselves.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const MAX_PAUSE: Duration = Duration::from_secs(5);
/// The most transactions in one request.
const MAX_TRANSACTIONS: usize = 1_000;

/// The parts of a broker that restore markers.
pub(super) struct LostMarkers {
    pub node_id: NodeId,
    pub replicas: Arc<ReplicaManager>,
    pub groups: Arc<CoordinatorShards<GroupCoordinator>>,
    pub transactions: Arc<CoordinatorShards<TransactionCoordinator>>,
    pub connector: BrokerConnector,
}

type Inherited = (Arc<Partition>, InheritedTransaction);

struct MarkerSearch {
    markers: Arc<LostMarkers>,
    leadership: watch::Receiver<u64>,
    /// The pauses grow while transactions stay open, which is no failure.
    pauses: Backoff,
    pause: Option<Duration>,
}

impl Job for MarkerSearch {
    fn step(&mut self) -> Step<'_> {
        Box::pin(async move {
            sleep(FIRST_PAUSE).await;
            self.leadership.mark_unchanged();
            let partitions =
                self.markers.replicas.select(&|it| it.may_have_inherited_transactions());
            self.pause = (!partitions.is_empty()).then(|| self.pauses.next_delay());
            self.markers.check(partitions).await
        })
    }

    fn pause(&self) -> Option<Duration> {
        self.pause
    }

    fn woken(&mut self) -> Wake<'_> {
        Box::pin(async move {
            // The channel stays open, because the job holds the replicas.
            let _ = self.leadership.changed().await;
            self.pauses.reset();
        })
    }
}

impl LostMarkers {
    /// Starts a job that is idle while no inherited transaction is open.
    pub(super) fn spawn_job(self: Arc<Self>, jobs: &JobBoard) {
        let leadership = self.replicas.shared().leadership();
        let pauses = Backoff::new(FIRST_PAUSE, MAX_PAUSE);
        let job = MarkerSearch { markers: self, leadership, pauses, pause: None };
        jobs.spawn(JobSpec::auxiliary("lost transaction markers").without_retries(), Box::new(job));
    }

    async fn check(&self, partitions: Vec<Arc<Partition>>) -> Result<(), JobError> {
        let mut inherited = Vec::new();
        for partition in partitions {
            let open = partition.inherited_transactions().into_iter();
            inherited.extend(open.map(|it| (Arc::clone(&partition), it)));
        }
        let mut unresolved = None;
        for inherited in inherited.chunks(MAX_TRANSACTIONS) {
            unresolved = self.end_orphans(inherited).await.or(unresolved);
        }
        let Some(partition) = unresolved else { return Ok(()) };
        let cause = "an open transaction may have lost its marker, and not all transaction \
                     coordinators respond; start or upgrade their brokers";
        Err(Failure::of_partition(partition.topic(), partition.index(), &cause).into())
    }

    /// Ends those transactions that no coordinator will end. Returns a partition with one that
    /// waits for the response of a coordinator.
    async fn end_orphans<'a>(&self, inherited: &'a [Inherited]) -> Option<&'a Arc<Partition>> {
        let (fates, is_complete) = self.query_all(inherited).await;
        let mut unresolved = None;
        for ((partition, transaction), fate) in inherited.iter().zip(fates) {
            // A coordinator that has not responded may have the transaction.
            if fate == TransactionFate::Unknown && !is_complete {
                unresolved.get_or_insert(partition);
                continue;
            } else if fate == TransactionFate::Open {
                continue;
            }
            let append = |partition: &Partition| {
                let end = || partition.end_inherited(transaction, fate, WallClock.now());
                run_in_place_if(fate == TransactionFate::Unknown, end)
            };
            let decision = (transaction.producer(), fate == TransactionFate::Committed);
            match append_marker_with(&self.groups, partition, decision, append).await {
                Ok(receipt) => partition.begin_sync(receipt.acknowledgement.end),
                Err(code) => debug!(%partition, %code, "cannot restore a transaction marker yet"),
            }
        }
        unresolved
    }

    /// Returns the fate of each transaction, and whether all coordinators have responded.
    async fn query_all(&self, inherited: &[Inherited]) -> (Vec<TransactionFate>, bool) {
        let describe = |(partition, transaction): &Inherited| ResolveTransactionsTransaction {
            topic: partition.topic().clone(),
            partition_index: partition.index(),
            producer_id: transaction.producer().id,
            producer_epoch: transaction.producer().epoch,
        };
        let transactions: Vec<_> = inherited.iter().map(describe).collect();
        // The published image may be older than the leadership, and than these transactions.
        let image = self.replicas.image();
        let mut by_leader: BTreeMap<NodeId, Vec<ResolveTransactionsCoordinator>> = BTreeMap::new();
        for (partition_index, partition) in
            image.topic(TRANSACTIONS_TOPIC).into_iter().flat_map(|topic| topic.partitions())
        {
            let leader_epoch = partition.leader_epoch;
            let coordinator = ResolveTransactionsCoordinator { partition_index, leader_epoch };
            by_leader.entry(partition.leader).or_default().push(coordinator);
        }
        let queries = by_leader.into_iter().map(|(leader, coordinators)| {
            let transactions = transactions.clone();
            self.query(leader, ResolveTransactionsRequest { coordinators, transactions })
        });
        let (mut fates, mut is_complete) = (vec![TransactionFate::Unknown; inherited.len()], true);
        for response in join_all(queries).await {
            let Some(response) = response.filter(|it| it.fates.len() == fates.len()) else {
                is_complete = false;
                continue;
            };
            is_complete &= response.error_code.is_none();
            for (fate, number) in fates.iter_mut().zip(response.fates) {
                let known = TransactionFate::from_number(number).unwrap_or(TransactionFate::Open);
                *fate = known.max(*fate);
            }
        }
        (fates, is_complete)
    }

    /// A broker of Apache Kafka closes the connection.
    async fn query(
        &self,
        leader: NodeId,
        request: ResolveTransactionsRequest,
    ) -> Option<ResolveTransactionsResponse> {
        if leader == self.node_id {
            return Some(resolve(&self.transactions, &request).await);
        }
        let connection = self.connector.dial(leader).await.ok()?;
        let response = connection.submit(&request, 0).ok()?.wait().await;
        let failed = |error: &_| debug!(broker = leader.0, %error, "cannot resolve transactions");
        response.inspect_err(failed).ok()
    }
}

/// Queries the coordinators of this broker.
pub async fn resolve(
    shards: &CoordinatorShards<TransactionCoordinator>,
    request: &ResolveTransactionsRequest,
) -> ResolveTransactionsResponse {
    let mut coordinators: Vec<_> =
        request.coordinators.iter().map(|it| (it.partition_index, it.leader_epoch)).collect();
    coordinators.dedup_by_key(|(index, _)| *index);
    if request.transactions.len() > MAX_TRANSACTIONS || !coordinators.is_sorted() {
        let error_code = ErrorCode::INVALID_REQUEST;
        return ResolveTransactionsResponse { error_code, ..Default::default() };
    }
    let read = |it: &ResolveTransactionsTransaction| OpenTransaction {
        producer: ProducerIdentity { id: it.producer_id, epoch: it.producer_epoch },
        partition: TopicPartition::new(it.topic.clone(), it.partition_index),
    };
    let open: Vec<_> = request.transactions.iter().map(read).collect();
    let mut response =
        ResolveTransactionsResponse { error_code: ErrorCode::NONE, fates: vec![0; open.len()] };
    for (index, epoch) in coordinators {
        let called = async {
            let shard = shards.of_partition(index).await?;
            let resolved = shard.call(TransactionRequest::Resolve(open.clone())).await?;
            // A former coordinator does not know the latest transactions.
            let is_current = shard.partition().leader_epoch() == epoch && shard.is_current();
            is_current.then_some(resolved).ok_or(ErrorCode::NOT_COORDINATOR)
        };
        match called.await {
            Ok(TransactionResponse::Resolved(fates)) => {
                for (known, fate) in response.fates.iter_mut().zip(fates) {
                    *known = (fate as i8).max(*known);
                }
            }
            Ok(other) => unreachable!("unexpected coordinator response: {other:?}"),
            Err(code) => response.error_code = code,
        }
    }
    response
}
