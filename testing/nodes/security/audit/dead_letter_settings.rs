//! A group's dead-letter settings need the permissions of the copies that they cause.

use milena_harness::command::CommandLine;
use milena_harness::process::broker::alter_request;
use milena_protocol::api::alter_configs::{
    AlterConfigsConfig, AlterConfigsRequest, AlterConfigsResource,
};
use milena_protocol::error_code::ErrorCode;

use super::caller_fixture::AuditedNode;

const GROUP: i8 = 32;
const NAME: &str = "errors.deadletterqueue.topic.name";
const COPY: &str = "errors.deadletterqueue.copy.record.enable";
const DENIED: [ErrorCode; 2] = [ErrorCode::TOPIC_AUTHORIZATION_FAILED; 2];
const ALLOWED: [ErrorCode; 2] = [ErrorCode::NONE; 2];

/// Starts a node whose group `workers` reads `jobs`. Both users may change its settings.
fn start() -> AuditedNode {
    let node = AuditedNode::start(&[]);
    node.create("jobs");
    node.create("unrelated");
    node.run("group seek workers --share --topic jobs --to 0");
    ["alice", "bob"].iter().for_each(|user| node.allow(user, "ALTER_CONFIGS", "GROUP", "workers"));
    node
}

/// Sets a setting of `workers` with IncrementalAlterConfigs, and with AlterConfigs.
fn set(node: &AuditedNode, user: &str, key: &str, value: &str) -> [ErrorCode; 2] {
    let mut connection = node.connect_as(user);
    let incremental = connection.ask(&alter_request(GROUP, "workers", &[(key, value)]), 1);
    let configs = vec![AlterConfigsConfig { name: key.into(), value: Some(value.into()) }];
    let resource =
        AlterConfigsResource { resource_type: GROUP, resource_name: "workers".into(), configs };
    let request = AlterConfigsRequest { resources: vec![resource], validate_only: false };
    [incremental.responses[0].error_code, connection.ask(&request, 2).responses[0].error_code]
}

#[test]
fn a_dead_letter_topic_needs_write_on_it_and_read_on_the_groups_topics() {
    let first = start();
    // Not the active controller, so that the request is forwarded.
    let node = first.grow();
    let (read, write) = (("READ", "jobs"), ("WRITE", "dlq.jobs"));
    for (user, granted, missing) in [("alice", read, write), ("bob", write, read)] {
        node.allow(user, "READ", "GROUP", "workers");
        node.allow(user, granted.0, "TOPIC", granted.1);
        assert_eq!(set(&node, user, NAME, "dlq.jobs"), DENIED, "without {missing:?}");
        node.allow(user, missing.0, "TOPIC", missing.1);
        assert_eq!(set(&node, user, NAME, "dlq.jobs"), ALLOWED);
    }
}

#[test]
fn a_group_without_topics_needs_read_on_the_group() {
    let node = AuditedNode::start(&[]);
    node.create("jobs");
    node.allow("alice", "ALTER_CONFIGS", "GROUP", "workers");
    node.allow("alice", "WRITE", "TOPIC", "dlq.jobs");
    assert_eq!(set(&node, "alice", NAME, "dlq.jobs"), DENIED);
    node.allow("alice", "READ", "GROUP", "workers");
    assert_eq!(set(&node, "alice", NAME, "dlq.jobs"), ALLOWED);
}

#[test]
fn turning_copies_on_needs_them_too_and_turning_them_off_does_not() {
    let node = start();
    node.run(&format!("group config workers --set {NAME}=dlq.jobs"));
    for key in [COPY, "milena.deadletterqueue.copy.headers.enable"] {
        assert_eq!(set(&node, "alice", key, " TRUE"), DENIED, "{key}");
    }
    assert_eq!(set(&node, "alice", COPY, "false"), ALLOWED);
    assert_eq!(set(&node, "alice", NAME, ""), ALLOWED);
}

#[test]
fn a_request_with_many_resources_is_counted_before_their_topics_are_looked_up() {
    let node = start();
    node.allow("alice", "READ", "GROUP", "workers");
    node.allow("alice", "WRITE", "TOPIC", "dlq.jobs");
    let mut connection = node.connect_as("alice");
    for (count, code) in
        [(10_001, ErrorCode::POLICY_VIOLATION), (10_000, ErrorCode::TOPIC_AUTHORIZATION_FAILED)]
    {
        let one = || alter_request(GROUP, "workers", &[(NAME, "dlq.jobs")]);
        let mut request = one();
        request.resources.extend((1..count).flat_map(|_| one().resources));
        let responses = connection.ask(&request, 1).responses;
        assert_eq!(responses.len(), count);
        assert_eq!(responses.iter().map(|it| it.error_code).find(|it| *it != code), None);
    }
}
