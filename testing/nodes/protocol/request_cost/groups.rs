//! Counts and long names in requests to coordinators.

use milena_harness::group_client::commit_request;
use milena_protocol::api::list_groups::ListGroupsRequest;
use milena_protocol::api::list_transactions::ListTransactionsRequest;
use milena_protocol::api::offset_commit::*;
use milena_protocol::api::offset_delete::*;
use milena_protocol::api::offset_fetch::*;
use milena_protocol::api::streams_group_heartbeat::*;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::PartitionIndex;

use super::capped::{CappedNode, long_name, names, partitions};

/// Commits partition 0 of the topic `t`, `count` times.
pub fn commit(group_id: Text, count: usize, metadata: &str) -> OffsetCommitRequest {
    let mut request =
        OffsetCommitRequest { group_id, ..commit_request("", ("t", 0..1, 1), ("", -1)) };
    let partitions = &mut request.topics[0].partitions;
    partitions[0].committed_metadata = Some(metadata.into());
    *partitions = vec![partitions[0].clone(); count];
    request
}

#[test]
fn a_long_group_id_is_not_copied_into_many_records() {
    let mut node = CappedNode::with_coordinators();
    let mut code = |count| {
        node.request_cheaply(&commit(long_name(), count, ""), 8).topics[0].partitions[0].error_code
    };
    assert_eq!(code(50_000), ErrorCode::INVALID_COMMIT_OFFSET_SIZE);
    assert_eq!(code(1), ErrorCode::NONE);
    let partitions = vec![OffsetDeleteRequestPartition::default(); 50_000];
    let topics = vec![OffsetDeleteRequestTopic { name: "t".into(), partitions }];
    let response = node.request_cheaply(&OffsetDeleteRequest { group_id: long_name(), topics }, 0);
    assert_eq!(response.error_code, ErrorCode::INVALID_REQUEST);
}

#[test]
fn offsets_of_100_000_partitions_can_be_fetched_at_once() {
    let topic =
        |name| OffsetFetchRequestTopic { name, partition_indexes: partitions(100).collect() };
    let topics = Some(names(1000).map(topic).collect());
    let request = OffsetFetchRequest { group_id: "g".into(), topics, ..Default::default() };
    let response = CappedNode::with_coordinators().request_cheaply(&request, 7);
    assert_eq!(response.error_code, ErrorCode::NONE);
    assert_eq!(response.topics.iter().map(|topic| topic.partitions.len()).sum::<usize>(), 100_000);
}

#[test]
fn a_request_has_a_limited_number_of_array_elements() {
    let mut node = CappedNode::with_coordinators();
    for (topics, count) in [(1, 1_000_001), (3, 700_000)] {
        let topic =
            |name| OffsetFetchRequestTopic { name, partition_indexes: partitions(count).collect() };
        let topics = Some(names(topics).map(topic).collect());
        node.assert_disconnects(
            &OffsetFetchRequest { group_id: "g".into(), topics, ..Default::default() },
            7,
        );
    }
}

#[test]
fn filters_of_lists_are_limited() {
    let mut node = CappedNode::with_coordinators();
    let groups = ListGroupsRequest { states_filter: names(101).collect(), ..Default::default() };
    assert_eq!(node.ask(&groups, 5).error_code, ErrorCode::INVALID_REQUEST);
    let ids = ListTransactionsRequest { state_filters: names(101).collect(), ..Default::default() };
    assert_eq!(node.ask(&ids, 2).error_code, ErrorCode::INVALID_REQUEST);
}

fn join_streams(
    subtopologies: Vec<StreamsGroupHeartbeatSubtopology>,
) -> StreamsGroupHeartbeatRequest {
    StreamsGroupHeartbeatRequest {
        group_id: "app".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 60_000,
        topology: Some(StreamsGroupHeartbeatTopology { epoch: 0, subtopologies }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        process_id: Some("p".into()),
        ..Default::default()
    }
}

#[test]
fn a_topology_has_a_limited_size_and_number_of_tasks() {
    let mut node = CappedNode::with_coordinators();
    node.create("wide", 250);
    let reading = |topic: &str, times, subtopology_id| StreamsGroupHeartbeatSubtopology {
        subtopology_id,
        source_topics: vec![topic.into(); times],
        ..Default::default()
    };
    let repartitioned = StreamsGroupHeartbeatSubtopology {
        repartition_sink_topics: vec!["repartition".into()],
        repartition_source_topics: vec![StreamsGroupHeartbeatTopicInfo {
            name: "repartition".into(),
            partitions: PartitionIndex(i32::MAX),
            ..Default::default()
        }],
        ..reading("t", 1, "0".into())
    };
    // Long ids, because a request of only short elements is rejected when it is decoded.
    let ids = |count| names(count).map(|id| Text::from(id.repeat(3)));
    let long_topic = "t".repeat(20);
    for (subtopologies, limit) in [
        (ids(1000).map(|id| reading("wide", 1, id)).collect(), "200000"),
        (vec![repartitioned], "200000"),
        (ids(1001).map(|id| reading("t", 1, id)).collect(), "1000"),
        (vec![reading(&long_topic, 10_001, "0".into())], "10000"),
        (vec![reading("t", 1, long_name())], "255"),
    ] {
        let response = node.request_cheaply(&join_streams(subtopologies), 0);
        assert_eq!(response.error_code, ErrorCode::STREAMS_INVALID_TOPOLOGY, "{limit}");
        assert!(response.error_message.unwrap().contains(&format!("the limit is {limit}.")));
    }
    let accepted = join_streams(ids(10).map(|id| reading("wide", 1, id)).collect());
    assert_eq!(node.request_cheaply(&accepted, 0).error_code, ErrorCode::NONE);
}
