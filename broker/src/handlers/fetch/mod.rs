//! Fetch (1), versions 4–18.
//!
//! The response is sent immediately if there are enough records, if a partition has an error, or if
//! the client does not want to wait. Otherwise the fetch waits for the partitions' offsets to
//! advance. The response holds zero-copy views of the log. Its first batch may exceed the limits.
//!
//! A follower reads up to the log end offset, and its fetch offset reports its progress to the
//! leader. Only nodes may be followers. A consumer may read from a follower, up to the high
//! watermark that the follower knows (KIP-392).

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use milena_cluster::quorum::QuorumRequest;
use milena_cluster::quota::QuotaKind;
use milena_protocol::api::fetch::{FetchAbortedTransaction, FetchResponse};
use milena_protocol::api::node_fetch::FetchRequest;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{BrokerEpoch, LeaderEpoch, NodeId, Offset, PartitionIndex, Uuid};
use milena_replication::replicas::fetch_session::{
    FetchContext, FetchPartitionKey, FetchSessionRequest, IdlePartitions, PartitionFetchParams,
    WantedPartition,
};
use milena_replication::replicas::partition::Partition;
use milena_replication::replicas::sweep::max_follower_sweep_interval;
use milena_runtime::limits::quota_meters::ClientQuota;
use milena_runtime::request::tracer::FetchTimes;
use milena_runtime::request::{ListenerScope, RequestContext, ResponseAccounting};
use milena_runtime::security::{AclOperation, AclResource};
use milena_runtime::telemetry::otlp::span::OpenSpan;
use milena_storage::FileView;
use tokio::time::Instant;

use super::quorum;
use crate::broker::Broker;
use crate::request_steps::resolve::{self, ResolvedTopic, TopicKey};
use crate::request_steps::throttle;

mod follower_logs;
mod log_sync;
mod read;
mod remote;
mod response;
mod throttled;
mod wait;

/// The debugging replica id, which may read any replica up to its log end offset.
const DEBUGGING_REPLICA: i32 = -2;
/// A fetch with at most this many partitions is not checked for duplicates.
const FEW_PARTITIONS: usize = 1_000;

/// The error of the first partition that failed, or NONE.
pub fn first_error(response: &FetchResponse) -> ErrorCode {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    let mut errors = partitions.map(|partition| partition.error_code);
    errors.find(|error| !error.is_none()).unwrap_or(ErrorCode::NONE)
}

/// Whether a request comes from a follower, or reads the metadata for the quorum.
pub fn is_for_node(request: &FetchRequest, version: i16) -> bool {
    replica_id(request, version).0 >= 0 || quorum::is_of_the_quorum(request)
}

#[derive(Debug)]
pub struct FetchOutcome {
    pub response: FetchResponse,
    pub span: Option<OpenSpan>,
    /// The records of the response that are worth sending from their files, in order.
    pub files: Vec<FileView>,
    /// How the response counts towards the memory budgets.
    pub accounting: ResponseAccounting,
}

impl From<FetchResponse> for FetchOutcome {
    fn from(response: FetchResponse) -> Self {
        Self { response, span: None, files: Vec::new(), accounting: ResponseAccounting::default() }
    }
}

/// Reads records, for consumers, followers and the metadata quorum. A consumer that has exceeded
/// its quota gets none.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: FetchRequest,
) -> FetchOutcome {
    if quorum::is_of_the_quorum(&request) {
        let response = quorum::relay(broker, context, request, QuorumRequest::Fetch).await;
        // Any other sender gets only an error.
        let accounting = ResponseAccounting { mapped_bytes: 0, is_for_node: true };
        return FetchOutcome { accounting, ..FetchOutcome::from(response) };
    }
    let by_id = context.version >= 13;
    let max_wait = full_wait(request.max_wait_ms);
    let fault = |error_code| FetchResponse { error_code, ..Default::default() }.into();
    // A controller listener serves only the metadata log, and may be less protected than others.
    if context.peer.scope == ListenerScope::Controllers && !context.peer.is_forwarded {
        return fault(ErrorCode::INVALID_REQUEST);
    }
    let fetcher = match fetcher(context.version, &request) {
        Ok(fetcher) => fetcher,
        Err(code) => return fault(code),
    };
    let quota = match fetcher {
        FetcherKind::Follower(..) => None,
        FetcherKind::Consumer | FetcherKind::Tool => {
            broker.limits.quotas().find(QuotaKind::Fetch, &context)
        }
    };
    // The cast saturates.
    let quota_bytes = quota.as_ref().map_or(usize::MAX, |quota| quota.allowance() as usize);
    let max_bytes = request.max_bytes.min(broker.config.fetch_max_bytes).max(0) as usize;
    let max_bytes = max_bytes.min(quota_bytes);
    let limits = FetchLimits {
        max_bytes,
        min_bytes: (request.min_bytes.max(0) as usize).min(max_bytes),
        committed_only: request.isolation_level == 1,
    };
    let rack = request.rack_id.detach();
    let deadline = Instant::now() + max_wait;
    let security_version = broker.metadata.security_version();
    let mut former_ends = Vec::new();
    if let FetcherKind::Follower(follower, broker_epoch) = fetcher
        && broker.replicas.may_compare_logs()
        && !is_impostor(&broker, &context, fetcher)
    {
        former_ends = follower_logs::report(&broker, (follower, broker_epoch), &request, by_id);
    }
    let mut session_request = session_request(&broker, request, by_id, security_version);
    if let FetcherKind::Follower(..) = fetcher {
        let max_lag = broker.replicas.max_lag();
        session_request.max_sweep_interval = max_follower_sweep_interval(max_lag, max_wait);
    }
    remove_repeats(&broker, &mut session_request.wanted);
    let session = match broker.fetch_sessions.resolve(session_request, Instant::now().into_std()) {
        Ok(session) => session,
        Err(code) => return fault(code),
    };
    let wait = quota.as_ref().map_or(Duration::ZERO, ClientQuota::wait);
    if !wait.is_zero() {
        return throttled_response(&broker, &session, wait).into();
    }
    let (session, wanted, only_changes, idle) = match session {
        FetchContext::Sessionless(wanted) => (None, wanted, false, None),
        FetchContext::Full(session, wanted) => (Some(session), wanted, false, None),
        FetchContext::Incremental(session, wanted, idle) => (Some(session), wanted, true, idle),
    };
    let operation = FetchOperation { broker, context, by_id, limits, fetcher, rack };
    let session_id = session.as_ref().map_or(0, |session| session.lock().id());
    let unanswered = operation.broker.fetch_sessions.begin_fetch(session_id);
    let mut targets = Vec::new();
    operation.add_targets(&mut targets, wanted);
    if operation.is_position_query() {
        Box::pin(operation.sync_targets(&mut targets, deadline)).await;
    }
    let mut times = operation.broker.tracer.as_ref().map(|_| FetchTimes::resolved());
    let mut results = operation.read_or_wait(&mut targets, idle, deadline, &mut times).await;
    unanswered.complete();
    operation.report_failing_store(&mut results);
    if operation.broker.metadata.security_version() != security_version {
        operation.withhold_denied(&targets, &mut results);
    }
    let span = times.and_then(|times| operation.span(times, &targets, &results));
    if let Some(quota) = quota {
        // One response may exceed the quota, or large batches would never be read. The client waits
        // before the next one.
        let bytes: usize = results.iter().map(|found| found.records.len()).sum();
        quota.charge_ahead(bytes as f64);
    }
    let files = operation.file_views(&targets, &results);
    let accounting = operation.accounting(&targets, &results);
    let mut response = operation.respond(session, only_changes, &targets, results);
    if !former_ends.is_empty() {
        follower_logs::add_former_ends(&operation.broker, &former_ends, &mut response, by_id);
    }
    FetchOutcome { response, span, files, accounting }
}

/// Builds an empty response for a throttled client (KIP-219). Any session that the request would
/// have opened is not opened.
fn throttled_response(broker: &Broker, session: &FetchContext, wait: Duration) -> FetchResponse {
    let session_id = match session {
        FetchContext::Sessionless(_) => 0,
        FetchContext::Full(session, _) => {
            let id = session.lock().id();
            broker.fetch_sessions.close(id);
            0
        }
        FetchContext::Incremental(session, ..) => session.lock().id(),
    };
    FetchResponse { throttle_time_ms: throttle::millis(wait), session_id, ..Default::default() }
}

/// Returns the kind of fetcher that the request claims to come from.
fn fetcher(version: i16, request: &FetchRequest) -> Result<FetcherKind, ErrorCode> {
    let replica = replica_id(request, version);
    match replica.0 {
        ..DEBUGGING_REPLICA => Err(ErrorCode::INVALID_REQUEST),
        DEBUGGING_REPLICA => Ok(FetcherKind::Tool),
        0.. => {
            let epoch = request.replica_state.replica_epoch;
            Ok(FetcherKind::Follower(replica, (epoch.0 >= 0).then_some(epoch)))
        }
        _ => Ok(FetcherKind::Consumer),
    }
}

/// Whether a client claims to be a follower without being a node. It could otherwise read
/// unacknowledged records and advance the high watermark.
fn is_impostor(broker: &Broker, context: &RequestContext, fetcher: FetcherKind) -> bool {
    let (operation, resource) = (AclOperation::ClusterAction, AclResource::Cluster);
    let FetcherKind::Follower(follower, _) = fetcher else { return false };
    !context.peer.may_act_as(follower) || !broker.allows(context, operation, resource)
}

/// The follower that sends a request, or a negative number.
fn replica_id(request: &FetchRequest, version: i16) -> NodeId {
    if version >= 15 { request.replica_state.replica_id } else { request.replica_id }
}

/// Returns how long a fetch waits for records, adding one millisecond. Clients round their wait
/// down to whole milliseconds, and some (kafka-go) treat an empty response that arrives before
/// their own deadline as a broken connection.
fn full_wait(max_wait_ms: i32) -> Duration {
    let wait_ms = u64::try_from(max_wait_ms).unwrap_or(0);
    Duration::from_millis(if wait_ms > 0 { wait_ms + 1 } else { 0 })
}

/// Removes duplicate partitions, so that a fetch costs no more than one for all of the broker's
/// partitions. Only a fetch that names more than those pays for the search.
fn remove_repeats(broker: &Broker, wanted: &mut Vec<WantedPartition>) {
    if wanted.len() > FEW_PARTITIONS && wanted.len() > broker.replicas.count() {
        let mut seen = HashSet::new();
        wanted.retain(|partition| seen.insert(partition.key.clone()));
    }
}

fn session_request(
    broker: &Broker,
    request: FetchRequest,
    by_id: bool,
    security_version: u64,
) -> FetchSessionRequest {
    let key = |topic: &Text, topic_id: Uuid, partition: PartitionIndex| FetchPartitionKey {
        topic_id: if by_id { topic_id } else { Uuid::ZERO },
        topic: if by_id { Text::default() } else { topic.clone() },
        partition,
    };
    // Otherwise a follower's new high watermark would be a reason to visit the partition.
    let uses_high_watermark = broker.config.is_read_by_rack;
    let wanted = request
        .topics
        .iter()
        .flat_map(|topic| {
            topic.partitions.iter().map(move |partition| {
                let params = PartitionFetchParams {
                    fetch_offset: partition.fetch_offset,
                    current_leader_epoch: partition.current_leader_epoch,
                    last_fetched_epoch: partition.last_fetched_epoch,
                    followed_epoch: partition.replica_log.reported_epoch(),
                    is_full: partition.replica_log.is_full,
                    max_bytes: partition.partition_max_bytes,
                    log_start_offset: partition.log_start_offset,
                    high_watermark: match uses_high_watermark {
                        true => partition.high_watermark,
                        false => Offset(i64::MAX),
                    },
                };
                let key = key(&topic.topic, topic.topic_id, partition.partition);
                WantedPartition { key, params, slot: 0 }
            })
        })
        .collect();
    let forgotten = request
        .forgotten_topics_data
        .iter()
        .flat_map(|topic| {
            topic.partitions.iter().map(move |p| key(&topic.topic, topic.topic_id, *p))
        })
        .collect();
    FetchSessionRequest {
        id: request.session_id,
        epoch: request.session_epoch,
        by_id,
        wanted,
        forgotten,
        may_wait: request.max_wait_ms > 0 && request.min_bytes > 0,
        max_sweep_interval: Duration::MAX,
        security_version,
    }
}

#[derive(Clone, Copy)]
struct FetchLimits {
    max_bytes: usize,
    min_bytes: usize,
    committed_only: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FetcherKind {
    /// A client, which sees acknowledged records only.
    Consumer,
    /// A follower, with the epoch of its registration from version 15 on.
    Follower(NodeId, Option<BrokerEpoch>),
    /// A tool that may read any replica up to the end of its log.
    Tool,
}

/// A partition to read, or the error that prevents it.
#[derive(Clone)]
struct FetchTarget {
    wanted: WantedPartition,
    partition: Result<Arc<Partition>, ErrorCode>,
}

/// How far a read from the remote tier has got.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RemoteProgress {
    Done,
    Loading,
    /// It is being retried.
    Failing,
}

#[derive(Default)]
struct PartitionReadResult {
    error_code: ErrorCode,
    high_watermark: Offset,
    last_stable_offset: Offset,
    log_start_offset: Offset,
    diverging: Option<(LeaderEpoch, Offset)>,
    aborted: Option<Vec<FetchAbortedTransaction>>,
    records: Bytes,
    /// A replica closer to the consumer, from which it should fetch.
    preferred_replica: Option<NodeId>,
    /// The follower needs the new high watermark at once.
    has_new_high_watermark: bool,
    /// The follower needs a response at once, to learn that this leader accepts its log.
    is_first_of_epoch: bool,
    /// The records count against the replication quota.
    is_throttled: bool,
    /// Nothing was read, because the replication quota is exhausted until this time.
    withheld_until: Option<Instant>,
    /// Nothing was read: the records may have to be read from the disk.
    is_on_disk: bool,
    /// The state of a read from the remote tier.
    remote: Option<RemoteProgress>,
}

impl PartitionReadResult {
    fn fault(error_code: ErrorCode) -> Self {
        Self {
            error_code,
            high_watermark: Offset::NONE,
            last_stable_offset: Offset::NONE,
            log_start_offset: Offset::NONE,
            ..Self::default()
        }
    }

    /// Whether the partition must be in the response even without records.
    fn must_include(&self) -> bool {
        !self.error_code.is_none()
            || self.diverging.is_some()
            || self.preferred_replica.is_some()
            || self.is_first_of_epoch
    }
}

#[derive(Clone)]
struct FetchOperation {
    broker: Arc<Broker>,
    context: RequestContext,
    by_id: bool,
    limits: FetchLimits,
    fetcher: FetcherKind,
    /// The consumer's rack; empty if not provided.
    rack: Text,
}

impl FetchOperation {
    fn span(
        &self,
        times: FetchTimes,
        targets: &[FetchTarget],
        results: &[PartitionReadResult],
    ) -> Option<OpenSpan> {
        let follower = match self.fetcher {
            FetcherKind::Follower(follower, _) => Some(follower),
            FetcherKind::Consumer | FetcherKind::Tool => None,
        };
        let read = targets.iter().zip(results).filter_map(|(target, found)| {
            Some((target.partition.as_ref().ok()?.topic().as_ref(), found.records.as_ref()))
        });
        self.broker.tracer.as_ref()?.fetch(&self.context, times, follower, read)
    }

    /// Resolves partitions and adds them to `targets`. A topic is looked up and authorized
    /// once per run of consecutive partitions.
    fn add_targets(&self, targets: &mut Vec<FetchTarget>, wanted: Vec<WantedPartition>) {
        let is_impostor = is_impostor(&self.broker, &self.context, self.fetcher);
        targets.reserve(wanted.len());
        let mut wanted = wanted.into_iter();
        while let Some(run) = wanted.as_slice().chunk_by(|a, b| a.key.has_topic_of(&b.key)).next() {
            let topic = match run.first() {
                Some(first) if !is_impostor => self.topic(&first.key),
                _ => Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED),
            };
            let count = run.len();
            targets.extend(wanted.by_ref().take(count).map(|wanted| {
                let topic = topic.as_ref().map_err(|code| *code);
                let partition = topic.and_then(|topic| self.partition(topic, wanted.key.partition));
                FetchTarget { wanted, partition }
            }));
        }
    }

    /// Drops the records of topics whose ACLs were revoked while the fetch waited.
    #[cold]
    fn withhold_denied(&self, targets: &[FetchTarget], results: &mut [PartitionReadResult]) {
        const DENIED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
        let is_impostor = is_impostor(&self.broker, &self.context, self.fetcher);
        for (target, result) in targets.iter().zip(results) {
            if target.partition.is_ok()
                && (is_impostor || self.topic(&target.wanted.key).is_err_and(|code| code == DENIED))
            {
                *result = PartitionReadResult::fault(DENIED);
            }
        }
    }

    /// Whether it is a tool's fetch of no bytes, as the log cleaner of another replica sends it.
    fn is_position_query(&self) -> bool {
        self.fetcher == FetcherKind::Tool && self.limits.max_bytes == 0
    }

    /// Whether the fetcher has the permissions of a node, as another replica's log cleaner and
    /// repair have.
    fn is_node(&self) -> bool {
        let requester = self.context.origin().requester;
        self.broker.security.authorizer.sees(
            requester,
            AclOperation::ClusterAction,
            AclResource::Cluster,
        )
    }

    /// The topic, if the fetcher may read it. Nodes may read all.
    fn topic(&self, key: &FetchPartitionKey) -> Result<ResolvedTopic, ErrorCode> {
        let topic = TopicKey::new(self.by_id, &key.topic, key.topic_id);
        match self.fetcher {
            FetcherKind::Tool if self.is_node() => resolve::existing_topic(&self.broker, topic),
            FetcherKind::Consumer | FetcherKind::Tool => {
                resolve::topic(&self.broker, &self.context, AclOperation::Read, topic)
            }
            FetcherKind::Follower(..) => resolve::existing_topic(&self.broker, topic),
        }
    }

    fn partition(
        &self,
        topic: &ResolvedTopic,
        index: PartitionIndex,
    ) -> Result<Arc<Partition>, ErrorCode> {
        if self.needs_leader() {
            self.broker.replicas.leading(&topic.id, index)
        } else {
            self.broker.replicas.hosting(&topic.id, index)
        }
    }

    /// Whether only the leader may respond. Consumers before version 11 expect that (KIP-392).
    fn needs_leader(&self) -> bool {
        match self.fetcher {
            FetcherKind::Consumer => self.context.version < 11,
            FetcherKind::Follower(..) => true,
            FetcherKind::Tool => false,
        }
    }
}
