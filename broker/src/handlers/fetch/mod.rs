//! Fetch (1), versions 4–18.
//!
//! The response is sent immediately if there are enough records, if a partition has an error or
//! more records than one read returns, or if the client does not want to wait. Otherwise the fetch
//! waits for the partitions' offsets to advance, and adds up the new bytes until they are enough.
//! The response holds zero-copy views of the log. Its first batch may exceed the limits.
//!
//! A follower reads up to the log end offset, and its fetch offset reports its progress to the
//! leader. Only nodes may be followers. A consumer may read from a follower, up to the high
//! watermark that the follower knows (KIP-392).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use milena_cluster::quorum::QuorumRequest;
use milena_cluster::quota::QuotaKind;
use milena_protocol::api::fetch::{FetchAbortedTransaction, FetchRequest, FetchResponse};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{BrokerEpoch, LeaderEpoch, NodeId, Offset, Uuid};
use milena_protocol::partition::TopicIdPartition;
use milena_replication::replicas::fetch_session::{
    FetchAccess, FetchInterest, FetchSession, FetchSessionRequest, FetchSlot, FetchTopicKey,
    PartitionFetchParams, SentOffsets, SlotId,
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
use crate::request_steps::throttle;

mod follower_logs;
mod log_sync;
mod lookup;
mod pass;
mod read;
mod remote;
mod response;
mod tally;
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
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: FetchRequest,
) -> FetchOutcome {
    if quorum::is_of_the_quorum(&request) {
        let (broker, context) = (Arc::clone(broker), context.clone());
        let response =
            Box::pin(quorum::relay(broker, context, request, QuorumRequest::Fetch)).await;
        // Any other sender gets only an error.
        let accounting = ResponseAccounting { mapped_bytes: 0, is_for_node: true };
        return FetchOutcome { accounting, ..FetchOutcome::from(response) };
    }
    let fault = |error_code| FetchResponse { error_code, ..Default::default() }.into();
    let (operation, quota) = match FetchOperation::new(broker, context, &request) {
        Ok(begun) => begun,
        Err(code) => return fault(code),
    };
    let now = Instant::now();
    let deadline = now + full_wait(request.max_wait_ms);
    let former_ends = operation.report_follower_logs(&request);
    let sessions = broker.replicas.fetch_sessions();
    let (mut session, unanswered) =
        match sessions.begin_fetch(operation.session_request(request), now.into_std()) {
            Ok(begun) => begun,
            Err(code) => return fault(code),
        };
    if let Some(wait) = quota.as_ref().map(ClientQuota::wait).filter(|it| !it.is_zero()) {
        // A throttled client gets an empty response (KIP-219), and no new session.
        let mut response =
            FetchResponse { throttle_time_ms: throttle::millis(wait), ..Default::default() };
        if session.is_incremental() {
            response.session_id = session.id();
            unanswered.complete(session);
        }
        return response.into();
    }
    operation.resolve_active(&mut session);
    if operation.is_position_query() {
        Box::pin(operation.sync_logs(&mut session, deadline)).await;
    }
    let mut times = broker.tracer.as_ref().map(|_| FetchTimes::resolved());
    let Some(mut pass) = operation.read_or_wait(session, now..deadline, &mut times).await else {
        return fault(operation.downgraded(ErrorCode::KAFKA_STORAGE_ERROR));
    };
    if let Some(quota) = quota {
        // One response may exceed the quota, or large batches would never be read. The client waits
        // before the next one.
        quota.charge_ahead(pass.bytes as f64);
    }
    let mut outcome = operation.respond(&mut pass.session, pass.results, times);
    unanswered.complete(pass.session);
    if !former_ends.is_empty() {
        follower_logs::add_former_ends(
            broker,
            &former_ends,
            &mut outcome.response,
            operation.by_id(),
        );
    }
    outcome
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

#[derive(Clone, Copy)]
struct FetchLimits {
    max_bytes: usize,
    min_bytes: usize,
    committed_only: bool,
    /// Whether the client wants to wait for records.
    may_wait: bool,
}

#[derive(Clone, Copy, Debug)]
enum FetcherKind {
    /// A client, which sees acknowledged records only.
    Consumer,
    /// A follower, with the epoch of its registration from version 15 on.
    Follower(NodeId, Option<BrokerEpoch>),
    /// A tool that may read any replica up to the end of its log.
    Tool,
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
    /// The offset before which the local log had records to read; none if it was not read.
    readable_end: Option<Offset>,
    /// The records fill the space that the response has for this partition.
    is_at_limit: bool,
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
    /// The partition can become idle once its offsets are reported.
    may_idle: bool,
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

    fn offsets(&self) -> SentOffsets {
        SentOffsets { high_watermark: self.high_watermark, log_start_offset: self.log_start_offset }
    }

    /// Whether the partition must be in the response even without records.
    fn must_include(&self) -> bool {
        !self.error_code.is_none()
            || self.diverging.is_some()
            || self.preferred_replica.is_some()
            || self.is_first_of_epoch
    }
}

/// The results of the partitions that did not become idle, in the order of reading.
type ReadResults = Vec<(SlotId, PartitionReadResult)>;

struct FetchOperation<'a> {
    broker: &'a Arc<Broker>,
    context: &'a RequestContext,
    limits: FetchLimits,
    fetcher: FetcherKind,
    access: FetchAccess,
    /// The rack of a consumer that may be redirected.
    rack: Option<Text>,
}

impl<'a> FetchOperation<'a> {
    /// Returns the operation and the client's quota, or the top-level error code.
    fn new(
        broker: &'a Arc<Broker>,
        context: &'a RequestContext,
        request: &FetchRequest,
    ) -> Result<(Self, Option<ClientQuota>), ErrorCode> {
        // A controller listener serves only the metadata log, and may be less protected.
        if context.peer.scope == ListenerScope::Controllers && !context.peer.is_forwarded {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        let (fetcher, config) = (fetcher(context.version, request)?, &broker.config);
        let quota = match fetcher {
            FetcherKind::Follower(..) => None,
            FetcherKind::Consumer | FetcherKind::Tool => {
                broker.limits.quotas().find(QuotaKind::Fetch, context)
            }
        };
        // The cast saturates.
        let quota_bytes = quota.as_ref().map_or(usize::MAX, |quota| quota.allowance() as usize);
        let max_bytes = request.max_bytes.min(config.fetch_max_bytes).max(0) as usize;
        let max_bytes = max_bytes.min(quota_bytes);
        let limits = FetchLimits {
            max_bytes,
            min_bytes: (request.min_bytes.max(0) as usize).min(max_bytes),
            committed_only: request.isolation_level == 1,
            may_wait: request.max_wait_ms > 0 && request.min_bytes > 0,
        };
        let access = FetchAccess {
            replica: replica_id(request, context.version),
            security_version: broker.metadata.security_version(),
            is_impostor: is_impostor(broker, context, fetcher),
            interest: match fetcher {
                FetcherKind::Consumer => FetchInterest::Committed,
                FetcherKind::Follower(..) if !config.is_read_by_rack => FetchInterest::LogEnd,
                // The consumers of a follower wait for its high watermark.
                FetcherKind::Follower(..) | FetcherKind::Tool => FetchInterest::Both,
            },
        };
        let may_redirect = matches!(fetcher, FetcherKind::Consumer) && config.is_read_by_rack;
        let rack = (may_redirect && !request.rack_id.is_empty()).then(|| request.rack_id.detach());
        Ok((Self { broker, context, limits, fetcher, access, rack }, quota))
    }

    fn report_follower_logs(&self, request: &FetchRequest) -> Vec<(TopicIdPartition, Offset)> {
        match self.fetcher {
            FetcherKind::Follower(follower, epoch)
                if self.broker.replicas.may_compare_logs() && !self.access.is_impostor =>
            {
                follower_logs::report(self.broker, (follower, epoch), request, self.by_id())
            }
            _ => Vec::new(),
        }
    }

    fn session_request(&self, request: FetchRequest) -> FetchSessionRequest<'a> {
        let replicas = &self.broker.replicas;
        let count: usize = request.topics.iter().map(|topic| topic.partitions.len()).sum();
        FetchSessionRequest {
            id: request.session_id,
            epoch: request.session_epoch,
            by_id: self.by_id(),
            wanted: request.topics,
            forgotten: request.forgotten_topics_data,
            // A fetch must cost no more than one for all of the broker's partitions. One that
            // waits has an entry in a partition's list for each repeat, and searches for each.
            merges_repeats: count > FEW_PARTITIONS
                && (request.max_wait_ms > 0 || count > replicas.count()),
            may_wait: self.limits.may_wait,
            max_sweep_interval: match self.is_follower() {
                true => {
                    max_follower_sweep_interval(replicas.max_lag(), full_wait(request.max_wait_ms))
                }
                false => Duration::MAX,
            },
            requester: self.context.origin().requester,
            access: self.access,
        }
    }

    /// Whether the request has topics by id.
    fn by_id(&self) -> bool {
        self.context.version >= 13
    }

    fn is_follower(&self) -> bool {
        matches!(self.fetcher, FetcherKind::Follower(..))
    }

    /// Whether it is a tool's fetch of no bytes, as the log cleaner of another replica sends it.
    fn is_position_query(&self) -> bool {
        matches!(self.fetcher, FetcherKind::Tool) && self.limits.max_bytes == 0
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

    /// Whether only the leader may respond. Consumers before version 11 expect that (KIP-392).
    fn needs_leader(&self) -> bool {
        match self.fetcher {
            FetcherKind::Consumer => self.context.version < 11,
            FetcherKind::Follower(..) => true,
            FetcherKind::Tool => false,
        }
    }
}
