//! Streams groups.

use milena_broker::access::AclOperation::{Create, Describe, Read};
use milena_broker::access::AclResourceType::{Cluster, Group, Topic};
use milena_protocol::api::ApiKey;
use milena_protocol::api::streams_group_describe::StreamsGroupDescribeRequest;
use milena_protocol::api::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatSubtopology, StreamsGroupHeartbeatTopology,
};
use milena_protocol::api::streams_group_topology_description_update as topology_update;

use super::{Case, GROUP, Names, Rejection, heartbeat};

pub fn cases(api: ApiKey) -> Vec<Case> {
    match api {
        ApiKey::StreamsGroupHeartbeat => {
            let request = |names: &Names| StreamsGroupHeartbeatRequest {
                group_id: names.name.clone(),
                topology: Some(StreamsGroupHeartbeatTopology {
                    subtopologies: vec![StreamsGroupHeartbeatSubtopology {
                        source_topics: vec![names.name.clone()],
                        ..Default::default()
                    }],
                    ..Default::default()
                }),
                ..Default::default()
            };
            vec![heartbeat(request).or(
                &[(Create, Cluster), (Create, Topic)],
                Rejection::Other("internal topics are not created, and the status says why"),
            )]
        }
        ApiKey::StreamsGroupDescribe => {
            // Anyone who may describe the group can learn whether another group has the name.
            let request = |_: &Names| StreamsGroupDescribeRequest {
                group_ids: vec!["unknown".into()],
                ..Default::default()
            };
            vec![
                Case::new(1, request)
                    .needs(&[(Describe, Group)], "groups.error_code", GROUP)
                    // This group has no topology with a topic to hide.
                    .or(
                        &[(Describe, Topic)],
                        Rejection::Other("TOPIC_AUTHORIZATION_FAILED if the topology has it"),
                    ),
            ]
        }
        ApiKey::StreamsGroupTopologyDescriptionUpdate => {
            let request =
                |names: &Names| topology_update::StreamsGroupTopologyDescriptionUpdateRequest {
                    group_id: names.name.clone(),
                    ..Default::default()
                };
            vec![Case::new(0, request).needs(&[(Read, Group)], "error_code", GROUP)]
        }
        _ => Vec::new(),
    }
}
