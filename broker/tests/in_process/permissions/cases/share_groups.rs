//! Share groups and their offsets.

use milena_broker::access::AclOperation::{Delete, Describe, Read};
use milena_broker::access::AclResourceType::{Group, Topic};
use milena_protocol::api::ApiKey;
use milena_protocol::api::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic,
};
use milena_protocol::api::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequestTopic,
};
use milena_protocol::api::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsRequestTopic,
};
use milena_protocol::api::share_acknowledge::{
    ShareAcknowledgePartition, ShareAcknowledgeRequest, ShareAcknowledgeTopic,
};
use milena_protocol::api::share_fetch::{ShareFetchPartition, ShareFetchRequest, ShareFetchTopic};
use milena_protocol::api::share_group_describe::ShareGroupDescribeRequest;
use milena_protocol::api::share_group_heartbeat::ShareGroupHeartbeatRequest;
use milena_protocol::codec::Text;

use super::{Case, GROUP, Names, PARTITION, Rejection, TOPIC, heartbeat};
use crate::permissions::node::Client;
use crate::permissions::response::error;

/// A share group without members that has an offset in the topic.
fn idle(names: &Names) -> Text {
    format!("{}-idle", names.name).into()
}

/// Builds the request that opens a member's session with the topic.
fn first_fetch(names: &Names) -> ShareFetchRequest {
    let partition = ShareFetchPartition { partition_index: PARTITION, ..Default::default() };
    ShareFetchRequest {
        group_id: Some(idle(names)),
        member_id: Some("member".into()),
        topics: vec![ShareFetchTopic { topic_id: names.topic_id, partitions: vec![partition] }],
        max_records: 1,
        ..Default::default()
    }
}

/// Builds an empty acknowledgement that follows the first fetch.
fn acknowledgement(names: &Names) -> ShareAcknowledgeRequest {
    let partition = ShareAcknowledgePartition { partition_index: PARTITION, ..Default::default() };
    let topic = ShareAcknowledgeTopic { topic_id: names.topic_id, partitions: vec![partition] };
    ShareAcknowledgeRequest {
        group_id: Some(idle(names)),
        member_id: Some("member".into()),
        share_session_epoch: 1,
        topics: vec![topic],
        ..Default::default()
    }
}

/// Sets the offset of the group without members.
pub fn alteration(names: &Names) -> AlterShareGroupOffsetsRequest {
    let partition =
        AlterShareGroupOffsetsRequestPartition { partition_index: PARTITION, ..Default::default() };
    AlterShareGroupOffsetsRequest {
        group_id: idle(names),
        topics: vec![AlterShareGroupOffsetsRequestTopic {
            topic_name: names.name.clone(),
            partitions: vec![partition],
        }],
    }
}

pub fn cases(api: ApiKey) -> Vec<Case> {
    match api {
        ApiKey::ShareGroupHeartbeat => {
            let request = |names: &Names| ShareGroupHeartbeatRequest {
                group_id: idle(names),
                member_id: "member".into(),
                subscribed_topic_names: Some(vec![names.name.clone()]),
                ..Default::default()
            };
            vec![heartbeat(request).destroys()]
        }
        ApiKey::ShareFetch => {
            vec![Case::new(1, first_fetch).needs(&[(Read, Group)], "error_code", GROUP).needs(
                &[(Read, Topic)],
                "responses.partitions.error_code",
                TOPIC,
            )]
        }
        ApiKey::ShareAcknowledge => {
            let requested = Case::new(1, acknowledgement)
                .needs(&[(Read, Group)], "error_code", GROUP)
                .needs(&[(Read, Topic)], "responses.partitions.error_code", TOPIC);
            let Case { ask, .. } = requested;
            let ask = move |user: &Client<'_>, names: &Names| {
                let _ = user.try_ask(1, &first_fetch(names));
                ask(user, names)
            };
            vec![Case { ask: Box::new(ask), ..requested }]
        }
        ApiKey::ShareGroupDescribe => {
            let request = |names: &Names| ShareGroupDescribeRequest {
                group_ids: vec![names.sharers.clone()],
                include_authorized_operations: true,
            };
            let place = "groups.error_code";
            vec![
                Case::new(1, request)
                    .needs(&[(Describe, Group)], place, GROUP)
                    .or(&[(Describe, Topic)], Rejection::IfExists(error(place, TOPIC))),
            ]
        }
        ApiKey::DescribeShareGroupOffsets => {
            let request = |names: &Names, topics| DescribeShareGroupOffsetsRequest {
                groups: vec![DescribeShareGroupOffsetsRequestGroup {
                    group_id: idle(names),
                    topics,
                }],
                ..Default::default()
            };
            let named = move |names: &Names| {
                let topic = DescribeShareGroupOffsetsRequestTopic {
                    topic_name: names.name.clone(),
                    partitions: vec![PARTITION],
                };
                request(names, Some(vec![topic]))
            };
            let group = "groups.error_code";
            vec![
                Case::new(1, named).needs(&[(Describe, Group)], group, GROUP).needs(
                    &[(Describe, Topic)],
                    "groups.topics.partitions.error_code",
                    TOPIC,
                ),
                Case::new(1, move |names| request(names, None)).when("without topics").needs(
                    &[(Describe, Group)],
                    group,
                    GROUP,
                ),
            ]
        }
        ApiKey::AlterShareGroupOffsets => vec![
            Case::new(0, alteration)
                .needs(&[(Read, Group)], "error_code", GROUP)
                .needs(&[(Read, Topic)], "responses.partitions.error_code", TOPIC)
                .destroys(),
        ],
        ApiKey::DeleteShareGroupOffsets => {
            let request = |names: &Names| DeleteShareGroupOffsetsRequest {
                group_id: idle(names),
                topics: vec![DeleteShareGroupOffsetsRequestTopic {
                    topic_name: names.name.clone(),
                }],
            };
            let of_topic = error("responses.error_code", TOPIC);
            vec![
                Case::new(0, request)
                    .needs(&[(Delete, Group)], "error_code", GROUP)
                    // A group that does not exist has an error of its own.
                    .or(&[(Read, Topic)], Rejection::IfExists(of_topic))
                    .destroys(),
            ]
        }
        _ => Vec::new(),
    }
}
