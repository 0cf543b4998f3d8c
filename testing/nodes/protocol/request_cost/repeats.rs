//! An item that a request names several times appears once in the response.

use milena_harness::process::broker::{fetch_partition, fetch_request};
use milena_protocol::api::consumer_group_describe::ConsumerGroupDescribeRequest;
use milena_protocol::api::describe_groups::DescribeGroupsRequest;
use milena_protocol::api::describe_quorum::*;
use milena_protocol::api::describe_share_group_offsets::*;
use milena_protocol::api::describe_transactions::DescribeTransactionsRequest;
use milena_protocol::api::metadata::*;
use milena_protocol::api::offset_fetch::*;
use milena_protocol::codec::Text;
use milena_protocol::ids::PartitionIndex;

use super::capped::{CappedNode, names};
use super::groups::commit;

#[test]
fn groups_and_transactions_are_described_once() {
    let mut node = CappedNode::with_coordinators();
    let repeated: Vec<Text> = names(10_000).chain(names(10_000)).collect();
    let classic = DescribeGroupsRequest { groups: repeated.clone(), ..Default::default() };
    assert_eq!(node.request_cheaply(&classic, 5).groups.len(), 10_000);
    let consumer =
        ConsumerGroupDescribeRequest { group_ids: repeated.clone(), ..Default::default() };
    assert_eq!(node.request_cheaply(&consumer, 1).groups.len(), 10_000);
    let transactions = DescribeTransactionsRequest { transactional_ids: repeated };
    assert_eq!(node.request_cheaply(&transactions, 0).transaction_states.len(), 10_000);
}

#[test]
fn a_topic_id_is_described_once_under_any_names() {
    let mut node = CappedNode::start(&[]);
    let all = MetadataRequest { topics: None, ..Default::default() };
    let topic_id = node.ask(&all, 12).topics[0].topic_id;
    let topics = names(1000).map(|name| MetadataRequestTopic { topic_id, name: Some(name) });
    let request = MetadataRequest { topics: Some(topics.collect()), ..all };
    assert_eq!(node.request_cheaply(&request, 12).topics.len(), 1);
}

#[test]
fn committed_offsets_are_returned_once() {
    let mut node = CappedNode::with_coordinators();
    node.ask(&commit("g".into(), 1, &"m".repeat(4000)), 8);
    let partition_indexes = vec![PartitionIndex(0); 20_000];
    let topic =
        OffsetFetchRequestTopics { name: "t".into(), partition_indexes, ..Default::default() };
    for (topics, count) in [(Some(vec![topic]), 2), (None, 100)] {
        let group = OffsetFetchRequestGroup { group_id: "g".into(), topics, ..Default::default() };
        let request = OffsetFetchRequest { groups: vec![group; count], ..Default::default() };
        let groups = node.request_cheaply(&request, 8).groups;
        let topics = groups.iter().flat_map(|group| &group.topics);
        let offsets = topics.flat_map(|topic| &topic.partitions).map(|it| it.committed_offset.0);
        assert_eq!(offsets.take(3).collect::<Vec<_>>(), [1]);
    }
}

#[test]
fn offsets_of_a_share_group_are_returned_once() {
    let group = DescribeShareGroupOffsetsRequestGroup { group_id: "g".into(), topics: None };
    let request =
        DescribeShareGroupOffsetsRequest { groups: vec![group; 100], ..Default::default() };
    assert_eq!(CappedNode::with_coordinators().request_cheaply(&request, 0).groups.len(), 1);
}

#[test]
fn the_quorum_is_described_once() {
    let partitions = vec![Default::default(); 1000];
    let topic = DescribeQuorumTopic { topic_name: "__cluster_metadata".into(), partitions };
    let request = DescribeQuorumRequest { topics: vec![topic] };
    assert_eq!(CappedNode::start(&[]).request_cheaply(&request, 2).topics[0].partitions.len(), 1);
}

#[test]
fn a_partition_is_not_fetched_thousands_of_times() {
    let mut request = fetch_request("t", 0, 10);
    request.topics[0].partitions = vec![fetch_partition(0, 0); 20_000];
    let response = CappedNode::start(&[]).request_cheaply(&request, 12);
    assert_eq!(response.responses[0].partitions.len(), 1);
}
