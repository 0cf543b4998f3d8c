//! Groups and their offsets.

use milena_broker::access::AclOperation::{Delete, Describe, Read};
use milena_broker::access::AclResourceType::{Cluster, Group, Topic, TransactionalId};
use milena_protocol::api::ApiKey;
use milena_protocol::api::consumer_group_describe::ConsumerGroupDescribeRequest;
use milena_protocol::api::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use milena_protocol::api::delete_groups::DeleteGroupsRequest;
use milena_protocol::api::describe_groups::DescribeGroupsRequest;
use milena_protocol::api::find_coordinator::FindCoordinatorRequest;
use milena_protocol::api::heartbeat::HeartbeatRequest;
use milena_protocol::api::join_group::{JoinGroupRequest, JoinGroupRequestProtocol};
use milena_protocol::api::leave_group::{LeaveGroupMember, LeaveGroupRequest};
use milena_protocol::api::list_groups::ListGroupsRequest;
use milena_protocol::api::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use milena_protocol::api::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use milena_protocol::api::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use milena_protocol::api::sync_group::SyncGroupRequest;

use super::{
    Case, GROUP, Names, OFFSET_TOPIC, PARTITION, Rejection, TOPIC, TRANSACTION, heartbeat,
};
use crate::permissions::response::error;

pub fn cases(api: ApiKey) -> Vec<Case> {
    match api {
        ApiKey::OffsetCommit => {
            let request = |names: &Names| OffsetCommitRequest {
                group_id: names.name.clone(),
                topics: vec![OffsetCommitRequestTopic {
                    name: names.name.clone(),
                    topic_id: names.topic_id,
                    partitions: vec![OffsetCommitRequestPartition::default()],
                }],
                ..Default::default()
            };
            let place = "topics.partitions.error_code";
            let case = |version| {
                Case::new(version, request).needs(&[(Read, Group)], place, GROUP).needs(
                    &[(Read, Topic)],
                    place,
                    TOPIC,
                )
            };
            vec![case(2), case(9), case(10)]
        }
        ApiKey::OffsetFetch => {
            let first = |names: &Names| OffsetFetchRequest {
                group_id: names.name.clone(),
                topics: Some(vec![OffsetFetchRequestTopic {
                    name: names.name.clone(),
                    partition_indexes: vec![PARTITION],
                }]),
                ..Default::default()
            };
            let topics = |names: &Names| OffsetFetchRequestTopics {
                name: names.name.clone(),
                topic_id: names.topic_id,
                partition_indexes: vec![PARTITION],
            };
            let group = |names: &Names, topics| OffsetFetchRequest {
                groups: vec![OffsetFetchRequestGroup {
                    group_id: names.name.clone(),
                    topics,
                    ..Default::default()
                }],
                ..Default::default()
            };
            let named = move |names: &Names| group(names, Some(vec![topics(names)]));
            let (describe_group, describe_topic) = ([(Describe, Group)], [(Describe, Topic)]);
            let place = "topics.partitions.error_code";
            let in_group = "groups.topics.partitions.error_code";
            let named_topics = |case: Case, of_group, of_topic| {
                case.needs(&describe_group, of_group, GROUP).needs(&describe_topic, of_topic, TOPIC)
            };
            vec![
                named_topics(Case::new(1, first), place, place),
                named_topics(Case::new(7, first), "error_code", place),
                named_topics(Case::new(9, named), "groups.error_code", in_group),
                named_topics(Case::new(10, named), "groups.error_code", in_group),
                Case::new(9, move |names| group(names, None))
                    .when("for all topics")
                    .needs(&describe_group, "groups.error_code", GROUP)
                    .or(&describe_topic, Rejection::Hidden(|_| OFFSET_TOPIC)),
            ]
        }
        ApiKey::FindCoordinator => {
            let request = |key_type| {
                move |names: &Names| FindCoordinatorRequest {
                    key: names.name.clone(),
                    key_type,
                    coordinator_keys: vec![names.name.clone()],
                }
            };
            let (group, transaction) = ([(Describe, Group)], [(Describe, TransactionalId)]);
            let in_list = "coordinators.error_code";
            vec![
                Case::new(3, request(0)).when("of a group").needs(&group, "error_code", GROUP),
                Case::new(4, request(0)).when("of a group").needs(&group, in_list, GROUP),
                Case::new(4, request(1)).when("of a transactional id").needs(
                    &transaction,
                    in_list,
                    TRANSACTION,
                ),
            ]
        }
        ApiKey::JoinGroup => {
            let request = |names: &Names| JoinGroupRequest {
                group_id: names.name.clone(),
                session_timeout_ms: 10_000,
                rebalance_timeout_ms: 10_000,
                protocol_type: "consumer".into(),
                protocols: vec![JoinGroupRequestProtocol::default()],
                ..Default::default()
            };
            vec![Case::new(9, request).needs(&[(Read, Group)], "error_code", GROUP).destroys()]
        }
        ApiKey::Heartbeat => {
            let request = |names: &Names| HeartbeatRequest {
                group_id: names.name.clone(),
                ..Default::default()
            };
            vec![Case::new(4, request).needs(&[(Read, Group)], "error_code", GROUP)]
        }
        ApiKey::LeaveGroup => {
            let request = |names: &Names| LeaveGroupRequest {
                group_id: names.name.clone(),
                members: vec![LeaveGroupMember::default()],
                ..Default::default()
            };
            vec![Case::new(5, request).needs(&[(Read, Group)], "error_code", GROUP)]
        }
        ApiKey::SyncGroup => {
            let request = |names: &Names| SyncGroupRequest {
                group_id: names.name.clone(),
                ..Default::default()
            };
            vec![Case::new(4, request).needs(&[(Read, Group)], "error_code", GROUP)]
        }
        ApiKey::DescribeGroups => {
            let request = |names: &Names| DescribeGroupsRequest {
                groups: vec![names.name.clone()],
                include_authorized_operations: true,
            };
            vec![Case::new(6, request).needs(&[(Describe, Group)], "groups.error_code", GROUP)]
        }
        ApiKey::ListGroups => {
            let needs = [(Describe, Cluster), (Describe, Group)];
            let hidden = Rejection::Hidden(|names| &names.readers);
            vec![Case::new(5, |_| ListGroupsRequest::default()).or(&needs, hidden)]
        }
        ApiKey::DeleteGroups => {
            let request =
                |names: &Names| DeleteGroupsRequest { groups_names: vec![names.name.clone()] };
            let case = Case::new(2, request);
            vec![case.needs(&[(Delete, Group)], "results.error_code", GROUP).destroys()]
        }
        ApiKey::OffsetDelete => {
            let request = |names: &Names| OffsetDeleteRequest {
                group_id: names.name.clone(),
                topics: vec![OffsetDeleteRequestTopic {
                    name: names.name.clone(),
                    partitions: vec![OffsetDeleteRequestPartition { partition_index: PARTITION }],
                }],
            };
            let of_partition = error("topics.partitions.error_code", TOPIC);
            vec![
                Case::new(0, request)
                    .needs(&[(Delete, Group)], "error_code", GROUP)
                    // A group that does not exist has an error of its own.
                    .or(&[(Read, Topic)], Rejection::IfExists(of_partition))
                    .destroys(),
            ]
        }
        ApiKey::ConsumerGroupHeartbeat => {
            let request = |names: &Names| ConsumerGroupHeartbeatRequest {
                group_id: names.name.clone(),
                member_id: "member".into(),
                rebalance_timeout_ms: 10_000,
                subscribed_topic_names: Some(vec![names.name.clone()]),
                topic_partitions: Some(Vec::new()),
                ..Default::default()
            };
            vec![heartbeat(request).destroys()]
        }
        ApiKey::ConsumerGroupDescribe => {
            let request = |names: &Names| ConsumerGroupDescribeRequest {
                group_ids: vec![names.readers.clone()],
                include_authorized_operations: true,
            };
            let place = "groups.error_code";
            vec![
                Case::new(1, request)
                    .needs(&[(Describe, Group)], place, GROUP)
                    .or(&[(Describe, Topic)], Rejection::IfExists(error(place, TOPIC))),
            ]
        }
        _ => Vec::new(),
    }
}
