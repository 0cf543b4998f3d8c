//! Counts in requests to the controller.

use milena_harness::process::broker::{
    BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, alter_request, create_request, new_topic,
};
use milena_harness::settings::{ANONYMOUS_ADMIN, AUTHORIZER};
use milena_protocol::api::alter_partition_reassignments::*;
use milena_protocol::api::create_acls::*;
use milena_protocol::api::create_partitions::*;
use milena_protocol::api::create_topics::*;
use milena_protocol::api::delete_acls::*;
use milena_protocol::api::describe_configs::*;
use milena_protocol::api::elect_leaders::*;
use milena_protocol::api::incremental_alter_configs::*;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;

use super::capped::{CappedNode, long_name, names, partitions};

fn create_topics(names: impl Iterator<Item = Text>, partitions: i32) -> CreateTopicsRequest {
    create_request(names.map(|name| new_topic(&name, partitions, 1, &[])))
}

#[test]
fn create_partitions_is_limited_over_all_topics() {
    let mut node = CappedNode::start(&[]);
    let short = || (0..1000).map(|index| Text::from(format!("t{index}")));
    let created = node.ask(&create_topics(short(), 1), 7);
    assert!(created.topics.iter().all(|topic| topic.error_code.is_none()));
    let grow = |count| CreatePartitionsRequest {
        topics: short()
            .map(|name| CreatePartitionsTopic { name, count, assignments: None })
            .collect(),
        timeout_ms: 20_000,
        validate_only: true,
    };
    let rejected = node.request_cheaply(&grow(10_000), 3).results;
    assert_eq!(rejected.len(), 1000);
    for result in rejected {
        assert_eq!(result.error_code, ErrorCode::POLICY_VIOLATION);
        assert!(result.error_message.unwrap().contains("10000"));
    }
    assert!(node.request_cheaply(&grow(11), 3).results.iter().all(|it| it.error_code.is_none()));
}

#[test]
fn topics_without_partitions_count_towards_the_limit() {
    let response = CappedNode::start(&[]).request_cheaply(&create_topics(names(50_000), 0), 7);
    assert_eq!(response.topics[0].error_code, ErrorCode::POLICY_VIOLATION);
}

#[test]
fn elections_and_reassignments_are_limited() {
    let mut node = CappedNode::start(&[]);
    let elect = election("t".into(), 250_001);
    assert_eq!(node.request_cheaply(&elect, 2).error_code, ErrorCode::POLICY_VIOLATION);
    let cancel =
        |partition_index| AlterPartitionReassignmentsPartition { partition_index, replicas: None };
    let partitions = partitions(250_001).map(cancel).collect();
    let topics = vec![AlterPartitionReassignmentsTopic { name: "t".into(), partitions }];
    let response = node
        .request_cheaply(&AlterPartitionReassignmentsRequest { topics, ..Default::default() }, 1);
    assert_eq!(response.error_code, ErrorCode::POLICY_VIOLATION);
    assert!(response.error_message.unwrap().contains("250000"));
}

#[test]
fn a_long_name_is_not_repeated_for_many_partitions() {
    let elect = election(long_name(), 50_000);
    CappedNode::start(&[]).assert_disconnects(&elect, 2);
}

fn election(topic: Text, count: i32) -> ElectLeadersRequest {
    let topic = ElectLeadersTopicPartitions { topic, partitions: partitions(count).collect() };
    ElectLeadersRequest { topic_partitions: Some(vec![topic]), ..Default::default() }
}

fn alter(resource_type: i8, count: usize) -> IncrementalAlterConfigsRequest {
    let resources =
        names(count).flat_map(|name| alter_request(resource_type, &name, &[]).resources);
    IncrementalAlterConfigsRequest { resources: resources.collect(), validate_only: true }
}

#[test]
fn altered_resources_are_limited() {
    let mut node = CappedNode::start(&[]);
    for (kind, limit) in [(GROUP, 10_000), (BROKER, 500), (CLIENT_METRICS, 32)] {
        let mut code = |count| node.request_cheaply(&alter(kind, count), 1).responses[0].error_code;
        assert_ne!(code(limit), ErrorCode::POLICY_VIOLATION, "{kind}");
        assert_eq!(code(limit + 1), ErrorCode::POLICY_VIOLATION, "{kind}");
    }
}

#[test]
fn loggers_are_not_compared_with_each_other() {
    let response = CappedNode::start(&[]).request_cheaply(&alter(BROKER_LOGGER, 30_000), 1);
    assert_eq!(response.responses.len(), 30_000);
}

#[test]
fn described_resources_that_need_not_exist_are_limited() {
    let mut node = CappedNode::start(&[]);
    for (resource_type, limit) in [(GROUP, 20_000), (BROKER, 500)] {
        let resource = |resource_name| DescribeConfigsResource {
            resource_type,
            resource_name,
            configuration_keys: Some(vec!["consumer.session.timeout.ms".into()]),
        };
        let resources = names(limit + 1).map(resource).collect();
        let request = DescribeConfigsRequest { resources, ..Default::default() };
        let results = node.request_cheaply(&request, 4).results;
        assert_ne!(results[limit - 1].error_code, ErrorCode::POLICY_VIOLATION);
        assert_eq!(results[limit].error_code, ErrorCode::POLICY_VIOLATION);
    }
}

#[test]
fn acl_filters_do_not_multiply_the_acls() {
    const ANY: i8 = 1;
    let mut node =
        CappedNode::start(&[AUTHORIZER, ANONYMOUS_ADMIN, "http.authentication=optional"]);
    let allow_read = |resource_name| CreateAclsCreation {
        resource_type: 2,
        resource_name,
        resource_pattern_type: 3,
        principal: "User:reader".into(),
        host: "*".into(),
        operation: 3,
        permission_type: 3,
    };
    node.ask(&CreateAclsRequest { creations: names(1000).map(allow_read).collect() }, 3);
    let all = DeleteAclsFilter {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    };
    let none = DeleteAclsFilter {
        principal_filter: Some("User:another-user".into()),
        operation: 4,
        ..all.clone()
    };
    for filters in [vec![all.clone(); 1000], vec![none; 10_001]] {
        let response = node.request_cheaply(&DeleteAclsRequest { filters }, 1);
        assert_eq!(response.filter_results[0].error_code, ErrorCode::INVALID_REQUEST);
    }
    let deleted = node.ask(&DeleteAclsRequest { filters: vec![all; 2] }, 3).filter_results;
    assert_eq!((deleted[0].matching_acls.len(), deleted[1].matching_acls.len()), (1000, 1000));
}
