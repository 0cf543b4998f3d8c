//! Sends a caller's request to another broker.
//!
//! Kafka's protocol can forward a principal only to the active controller, so the other broker sees
//! this node, which may do everything. Each API that is relayed therefore says here which
//! permissions the caller needs, what to hide in the response, and what to audit. An API without
//! such a rule is rejected.

use futures_util::FutureExt;
use milena_client::dead_letters::NOTES_TOPIC;
use milena_cluster::quota::QuotaKind;
use milena_protocol::api::Request;
use milena_protocol::api::alter_share_group_offsets::AlterShareGroupOffsetsRequest;
use milena_protocol::api::consumer_group_describe::ConsumerGroupDescribeRequest;
use milena_protocol::api::delete_groups::DeleteGroupsRequest;
use milena_protocol::api::delete_records::DeleteRecordsRequest;
use milena_protocol::api::describe_configs::DescribeConfigsRequest;
use milena_protocol::api::describe_groups::DescribeGroupsRequest;
use milena_protocol::api::describe_log_dirs::DescribeLogDirsRequest;
use milena_protocol::api::describe_node_status::DescribeNodeStatusRequest;
use milena_protocol::api::describe_producers::DescribeProducersRequest;
use milena_protocol::api::describe_share_group_offsets::DescribeShareGroupOffsetsRequest;
use milena_protocol::api::describe_transactions::DescribeTransactionsRequest;
use milena_protocol::api::fetch::FetchRequest;
use milena_protocol::api::init_producer_id::InitProducerIdRequest;
use milena_protocol::api::list_groups::ListGroupsRequest;
use milena_protocol::api::list_offsets::ListOffsetsRequest;
use milena_protocol::api::list_transactions::ListTransactionsRequest;
use milena_protocol::api::offset_commit::OffsetCommitRequest;
use milena_protocol::api::offset_delete::OffsetDeleteRequest;
use milena_protocol::api::offset_fetch::OffsetFetchRequest;
use milena_protocol::api::offset_for_leader_epoch::OffsetForLeaderEpochRequest;
use milena_protocol::api::produce::{ProduceRequest, ProduceTopicData};
use milena_protocol::api::share_group_describe::ShareGroupDescribeRequest;
use milena_protocol::api::streams_group_describe::StreamsGroupDescribeRequest;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Uuid};
use milena_replication::peers::{BrokerConnectionPool, BrokerConnector, PeerPurpose};
use milena_reports::status::StatusKind;
use milena_runtime::request::{IncomingRequest, RequestContext, RequestRejection, ResponseAction};
use milena_runtime::security::AclOperation::{
    self, Delete, Describe, DescribeConfigs, Read, Write,
};
use milena_runtime::security::AclResource::{self, Cluster, Group, Topic, TransactionalId};

use crate::broker::Broker;
use crate::handlers::{
    alter_share_group_offsets, delete_groups, delete_records, fetch, offset_commit, offset_delete,
};
use crate::reports::{filter_relayed, is_open_to};
use crate::request_steps::described_groups::{DescribedGroup, checked_topics};
use crate::request_steps::groups::is_unconfirmed;

/// The resource type of brokers in DescribeConfigs.
const BROKER: i8 = 4;

/// What became of a request for another broker.
#[derive(Debug)]
pub enum RelayOutcome {
    Response(ResponseAction),
    /// The broker may still have executed the request.
    NoResponse,
    /// The caller lacks a permission, so the request was not sent.
    Denied,
}

/// Sends a request to a broker on behalf of its caller. With `is_unfiltered`, queries skip the
/// rules.
///
/// # Errors
/// If the request is malformed, or its API has no rule.
pub async fn send(
    broker: &Broker,
    to: NodeId,
    request: IncomingRequest,
    is_unfiltered: bool,
) -> Result<RelayOutcome, RequestRejection> {
    let IncomingRequest { context, number, body, .. } = request;
    let caller = Caller { broker, context: &context, is_unfiltered };
    macro_rules! relay_one_of {
        ($($request:ty),* $(,)?) => {
            match number {
                $(<$request as Request>::NUMBER => {
                    caller.relay(to, context.decode::<$request>(body)?).boxed()
                })*
                other => return Err(RequestRejection::UnknownApi(other)),
            }
        };
    }
    // Boxed, or all APIs would be compiled into one very large function.
    let relayed = relay_one_of!(
        AlterShareGroupOffsetsRequest,
        ConsumerGroupDescribeRequest,
        DeleteGroupsRequest,
        DeleteRecordsRequest,
        DescribeConfigsRequest,
        DescribeGroupsRequest,
        DescribeLogDirsRequest,
        DescribeNodeStatusRequest,
        DescribeProducersRequest,
        DescribeShareGroupOffsetsRequest,
        DescribeTransactionsRequest,
        FetchRequest,
        InitProducerIdRequest,
        ListGroupsRequest,
        ListOffsetsRequest,
        ListTransactionsRequest,
        OffsetCommitRequest,
        OffsetDeleteRequest,
        OffsetFetchRequest,
        OffsetForLeaderEpochRequest,
        ProduceRequest,
        ShareGroupDescribeRequest,
        StreamsGroupDescribeRequest,
    );
    Ok(relayed.await)
}

struct Caller<'a> {
    broker: &'a Broker,
    context: &'a RequestContext,
    is_unfiltered: bool,
}

impl Caller<'_> {
    async fn relay<R: Rule>(&self, to: NodeId, request: R) -> RelayOutcome {
        let applies_rule = !(self.is_unfiltered && R::IS_QUERY);
        if applies_rule && !request.is_authorized(self) {
            return RelayOutcome::Denied;
        }
        let pool = request.connections(self.broker);
        let Some(mut response) = pool.send(to, &request, self.context.version).await else {
            request.audit_unconfirmed(self);
            return RelayOutcome::NoResponse;
        };
        if applies_rule {
            request.complete(self, &mut response);
        }
        RelayOutcome::Response(self.context.respond::<R>(&response))
    }

    fn may(&self, operation: AclOperation, resource: AclResource<'_>) -> bool {
        self.broker.security.authorizer.sees(&self.context.peer.requester, operation, resource)
    }

    fn audit_group(&self, group: &str, change: &str) {
        self.broker.audit_group(self.context, group, change);
    }

    /// Replaces each group that names a hidden topic with an error.
    fn hide_groups<G: DescribedGroup>(&self, groups: &mut [G]) {
        for group in groups {
            *group = checked_topics(self.broker, self.context, std::mem::take(group));
        }
    }
}

/// What the handler of an API would do for the caller, and cannot on another broker.
trait Rule: Request {
    /// Whether the request changes nothing and returns no records.
    const IS_QUERY: bool = false;

    /// Whether the caller has every permission that the request needs.
    fn is_authorized(&self, caller: &Caller<'_>) -> bool;

    /// A request that the other broker may delay must not hold up those of other callers.
    fn connections(&self, broker: &Broker) -> BrokerConnectionPool {
        broker.peers.questions.clone()
    }

    /// Removes what the caller may not see from the response, and audits or charges the request.
    fn complete(&self, _caller: &Caller<'_>, _response: &mut Self::Response) {}

    /// Audits a request that got no response, and that the broker may still have executed.
    fn audit_unconfirmed(&self, _caller: &Caller<'_>) {}
}

impl Rule for AlterShareGroupOffsetsRequest {
    fn is_authorized(&self, caller: &Caller<'_>) -> bool {
        caller.may(Read, Group(&self.group_id))
            && self.topics.iter().all(|topic| caller.may(Read, Topic(&topic.topic_name)))
    }

    fn complete(&self, caller: &Caller<'_>, response: &mut Self::Response) {
        alter_share_group_offsets::notify(caller.broker, caller.context, &self.group_id, response);
        if is_unconfirmed(response.error_code) {
            self.audit_unconfirmed(caller);
        }
    }

    fn audit_unconfirmed(&self, caller: &Caller<'_>) {
        for topic in &self.topics {
            let change = format!("offsets of {} possibly reset", topic.topic_name);
            caller.audit_group(&self.group_id, &change);
        }
    }
}

impl Rule for ConsumerGroupDescribeRequest {
    fn is_authorized(&self, caller: &Caller<'_>) -> bool {
        self.group_ids.iter().all(|id| caller.may(Describe, Group(id)))
    }

    fn complete(&self, caller: &Caller<'_>, response: &mut Self::Response) {
        caller.hide_groups(&mut response.groups);
    }
}

impl Rule for DeleteGroupsRequest {
    fn is_authorized(&self, caller: &Caller<'_>) -> bool {
        self.groups_names.iter().all(|id| caller.may(Delete, Group(id)))
    }

    fn complete(&self, caller: &Caller<'_>, response: &mut Self::Response) {
        delete_groups::notify(caller.broker, caller.context, response);
        for result in response.results.iter().filter(|it| is_unconfirmed(it.error_code)) {
            caller.audit_group(&result.group_id, "possibly deleted");
        }
    }

    fn audit_unconfirmed(&self, caller: &Caller<'_>) {
        for group in &self.groups_names {
            caller.audit_group(group, "possibly deleted");
        }
    }
}

impl Rule for DeleteRecordsRequest {
    fn is_authorized(&self, caller: &Caller<'_>) -> bool {
        self.topics.iter().all(|topic| caller.may(Delete, Topic(&topic.name)))
    }

    fn connections(&self, broker: &Broker) -> BrokerConnectionPool {
        broker.peers.records.apart()
    }

    fn complete(&self, caller: &Caller<'_>, response: &mut Self::Response) {
        let Caller { broker, context, .. } = caller;
        for (topic, results) in self.topics.iter().zip(&response.topics) {
            for (requested, result) in topic.partitions.iter().zip(&results.partitions) {
                let (index, before) = (result.partition_index, result.low_watermark);
                if result.error_code.is_none() {
                    delete_records::audit_deletion(broker, context, &topic.name, index, before);
                } else if result.error_code.is_retriable()
                    && result.error_code != ErrorCode::INCONSISTENT_TOPIC_ID
                {
                    // The leader deletes first, and may then fail while it waits for its followers.
                    delete_records::audit_attempt(broker, context, &topic.name, requested);
                }
            }
        }
    }

    fn audit_unconfirmed(&self, caller: &Caller<'_>) {
        let Caller { broker, context, .. } = caller;
        for topic in &self.topics {
            for requested in &topic.partitions {
                delete_records::audit_attempt(broker, context, &topic.name, requested);
            }
        }
    }
}

impl Rule for DescribeConfigsRequest {
    const IS_QUERY: bool = true;

    fn is_authorized(&self, caller: &Caller<'_>) -> bool {
        caller.may(DescribeConfigs, Cluster)
            && self.resources.iter().all(|resource| resource.resource_type == BROKER)
    }
}

impl Rule for DescribeGroupsRequest {
    fn is_authorized(&self, caller: &Caller<'_>) -> bool {
        self.groups.iter().all(|id| caller.may(Describe, Group(id)))
    }
}

impl Rule for DescribeLogDirsRequest {
    const IS_QUERY: bool = true;

    fn is_authorized(&self, caller: &Caller<'_>) -> bool {
        caller.may(Describe, Cluster)
    }
}

impl Rule for DescribeNodeStatusRequest {
    const IS_QUERY: bool = true;

    fn is_authorized(&self, caller: &Caller<'_>) -> bool {
        let (kind, requester) =
            (StatusKind::from_number(self.kind), &caller.context.peer.requester);
        let needs_alter = kind.is_some_and(StatusKind::needs_alter);
        kind.is_some_and(|kind| is_open_to(caller.broker, requester, kind, &self.name))
            || caller.may(if needs_alter { AclOperation::Alter } else { Describe }, Cluster)
    }

    fn connections(&self, broker: &Broker) -> BrokerConnectionPool {
        let kind = StatusKind::from_number(self.kind);
        if !matches!(kind, Some(StatusKind::MirrorCheck | StatusKind::Restore)) {
            return broker.peers.questions.clone();
        }
        // These wait for another system, which can outlast the timeout of other queries.
        let purpose = PeerPurpose::HttpAdministration;
        BrokerConnectionPool::new(BrokerConnector::new(
            purpose,
            &broker.config,
            broker.metadata.clone(),
        ))
    }

    fn complete(&self, caller: &Caller<'_>, response: &mut Self::Response) {
        let mut view = caller.broker.visibility(&caller.context.peer.requester);
        let json = String::from_utf8_lossy(&response.report).into_owned();
        let kind = StatusKind::from_number(self.kind);
        let report = kind.and_then(|kind| filter_relayed(&mut view, kind, &self.name, json));
        response.report = report.unwrap_or_default().into();
    }
}

impl Rule for DescribeProducersRequest {
    fn is_authorized(&self, caller: &Caller<'_>) -> bool {
        self.topics.iter().all(|topic| caller.may(Read, Topic(&topic.name)))
    }
}

impl Rule for DescribeShareGroupOffsetsRequest {
    fn is_authorized(&self, caller: &Caller<'_>) -> bool {
        self.groups.iter().all(|group| caller.may(Describe, Group(&group.group_id)))
    }

    fn complete(&self, caller: &Caller<'_>, response: &mut Self::Response) {
        for group in &mut response.groups {
            let count = group.topics.len();
            group.topics.retain(|topic| caller.may(Describe, Topic(&topic.topic_name)));
            group.has_hidden_topics |= group.topics.len() < count;
        }
    }
}

impl Rule for DescribeTransactionsRequest {
    const IS_QUERY: bool = true;

    fn is_authorized(&self, caller: &Caller<'_>) -> bool {
        self.transactional_ids.iter().all(|id| caller.may(Describe, TransactionalId(id)))
    }

    fn complete(&self, caller: &Caller<'_>, response: &mut Self::Response) {
        for transaction in &mut response.transaction_states {
            transaction.topics.retain(|topic| caller.may(Describe, Topic(&topic.topic)));
        }
    }
}

impl Rule for FetchRequest {
    fn is_authorized(&self, caller: &Caller<'_>) -> bool {
        let image = caller.broker.metadata.image();
        // Each version has either the name or the id.
        let may_read = |name: &str, id: Uuid| {
            let topic = if id == Uuid::ZERO { image.topic(name) } else { image.topic_by_id(id) };
            topic.is_some_and(|topic| caller.may(Read, Topic(topic.name())))
        };
        // A session would belong to this node, and could hold the topics of another caller.
        self.session_epoch < 0
            && !fetch::is_for_node(self, caller.context.version)
            && self.topics.iter().all(|it| may_read(&it.topic, it.topic_id))
    }

    fn connections(&self, broker: &Broker) -> BrokerConnectionPool {
        broker.peers.records.clone()
    }

    fn complete(&self, caller: &Caller<'_>, response: &mut Self::Response) {
        if let Some(quota) = caller.broker.limits.quotas().find(QuotaKind::Fetch, caller.context) {
            let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
            let records = partitions.filter_map(|partition| partition.records.as_ref());
            quota.charge_ahead(records.map(|records| records.0.len()).sum::<usize>() as f64);
        }
    }
}

impl Rule for InitProducerIdRequest {
    fn is_authorized(&self, caller: &Caller<'_>) -> bool {
        self.transactional_id.as_ref().is_some_and(|id| caller.may(Write, TransactionalId(id)))
    }
}

impl Rule for ListGroupsRequest {
    const IS_QUERY: bool = true;

    fn is_authorized(&self, _: &Caller<'_>) -> bool {
        true
    }

    fn complete(&self, caller: &Caller<'_>, response: &mut Self::Response) {
        if !caller.may(Describe, Cluster) {
            response.groups.retain(|group| caller.may(Describe, Group(&group.group_id)));
        }
    }
}

impl Rule for ListOffsetsRequest {
    const IS_QUERY: bool = true;

    fn is_authorized(&self, caller: &Caller<'_>) -> bool {
        self.topics.iter().all(|topic| caller.may(Describe, Topic(&topic.name)))
    }
}

impl Rule for ListTransactionsRequest {
    const IS_QUERY: bool = true;

    fn is_authorized(&self, _: &Caller<'_>) -> bool {
        true
    }

    fn complete(&self, caller: &Caller<'_>, response: &mut Self::Response) {
        let listed = &mut response.transaction_states;
        listed.retain(|it| caller.may(Describe, TransactionalId(&it.transactional_id)));
    }
}

impl Rule for OffsetCommitRequest {
    fn is_authorized(&self, caller: &Caller<'_>) -> bool {
        caller.may(Read, Group(&self.group_id))
            && self.topics.iter().all(|topic| {
                let name = offset_commit::topic_name(caller.broker, &topic.name, topic.topic_id);
                name.is_some_and(|name| caller.may(Read, Topic(&name)))
            })
    }

    fn complete(&self, caller: &Caller<'_>, response: &mut Self::Response) {
        offset_commit::notify(caller.broker, caller.context, &self.group_id, response);
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        if partitions.any(|partition| is_unconfirmed(partition.error_code)) {
            self.audit_unconfirmed(caller);
        }
    }

    fn audit_unconfirmed(&self, caller: &Caller<'_>) {
        for topic in &self.topics {
            let name = offset_commit::topic_name(caller.broker, &topic.name, topic.topic_id);
            let name = name.unwrap_or_else(|| topic.topic_id.to_string().into());
            let change = format!("offsets of {name} possibly reset");
            caller.audit_group(&self.group_id, &change);
        }
    }
}

impl Rule for OffsetDeleteRequest {
    fn is_authorized(&self, caller: &Caller<'_>) -> bool {
        caller.may(Delete, Group(&self.group_id))
            && self.topics.iter().all(|topic| caller.may(Read, Topic(&topic.name)))
    }

    fn complete(&self, caller: &Caller<'_>, response: &mut Self::Response) {
        offset_delete::notify(caller.broker, caller.context, &self.group_id, response);
        if is_unconfirmed(response.error_code) {
            self.audit_unconfirmed(caller);
        }
    }

    fn audit_unconfirmed(&self, caller: &Caller<'_>) {
        for topic in &self.topics {
            let change = format!("offsets of {} possibly deleted", topic.name);
            caller.audit_group(&self.group_id, &change);
        }
    }
}

impl Rule for OffsetFetchRequest {
    fn is_authorized(&self, caller: &Caller<'_>) -> bool {
        // Earlier versions have another layout, and later ones have no topic names to filter by.
        matches!(caller.context.version, 8..=9)
            && self.groups.iter().all(|group| caller.may(Describe, Group(&group.group_id)))
    }

    fn complete(&self, caller: &Caller<'_>, response: &mut Self::Response) {
        for group in &mut response.groups {
            group.topics.retain(|topic| caller.may(Describe, Topic(&topic.name)));
        }
    }
}

impl Rule for OffsetForLeaderEpochRequest {
    fn is_authorized(&self, caller: &Caller<'_>) -> bool {
        self.topics.iter().all(|topic| caller.may(Describe, Topic(&topic.topic)))
    }
}

/// Only for the notes that a failover writes. The HTTP routes for records forward them themselves.
impl Rule for ProduceRequest {
    fn is_authorized(&self, caller: &Caller<'_>) -> bool {
        let notes_id = caller.broker.metadata.image().topic(NOTES_TOPIC).map(|it| it.id());
        let is_notes = |topic: &ProduceTopicData| match topic.topic_id {
            Uuid::ZERO => *topic.name == *NOTES_TOPIC,
            id => Some(id) == notes_id,
        };
        self.transactional_id.is_none()
            && self.topic_data.iter().all(is_notes)
            && caller.may(Write, Topic(NOTES_TOPIC))
    }

    fn connections(&self, broker: &Broker) -> BrokerConnectionPool {
        broker.peers.records.apart()
    }
}

impl Rule for ShareGroupDescribeRequest {
    fn is_authorized(&self, caller: &Caller<'_>) -> bool {
        self.group_ids.iter().all(|id| caller.may(Describe, Group(id)))
    }

    fn complete(&self, caller: &Caller<'_>, response: &mut Self::Response) {
        caller.hide_groups(&mut response.groups);
    }
}

impl Rule for StreamsGroupDescribeRequest {
    fn is_authorized(&self, caller: &Caller<'_>) -> bool {
        self.group_ids.iter().all(|id| caller.may(Describe, Group(id)))
    }

    fn complete(&self, caller: &Caller<'_>, response: &mut Self::Response) {
        caller.hide_groups(&mut response.groups);
    }
}
