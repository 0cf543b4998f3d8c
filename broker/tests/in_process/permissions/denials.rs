//! Unauthorized requests that Apache Kafka, Redpanda or other servers once accepted.

use std::collections::BTreeSet;
use std::net::TcpListener;

use bytes::Bytes;
use milena_broker::access::{AclOperation, AclResourceType, Principal};
use milena_cluster::controller::brokers::{BrokerRegistration, UncheckedRegistration};
use milena_cluster::controller::features::SUPPORTED;
use milena_cluster::metadata::image::EndpointImage;
use milena_protocol::api::alter_configs::{
    AlterConfigsConfig, AlterConfigsRequest, AlterConfigsResource,
};
use milena_protocol::api::broker_heartbeat::BrokerHeartbeatRequest;
use milena_protocol::api::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use milena_protocol::api::create_topics::{
    CreateTopicsReplicaAssignment, CreateTopicsRequest, CreateTopicsResponse, CreateTopicsTopic,
};
use milena_protocol::api::delete_topics::{DeleteTopicsRequest, DeleteTopicsTopic};
use milena_protocol::api::envelope::EnvelopeRequest;
use milena_protocol::api::header::ResponseHeader;
use milena_protocol::api::heartbeat::HeartbeatRequest;
use milena_protocol::api::produce::ProducePartitionData;
use milena_protocol::api::vote::{VotePartition, VoteRequest, VoteTopic};
use milena_protocol::codec::{Reader, Text};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, Uuid};
use milena_protocol::message::Message;
use milena_runtime::system::entropy::new_uuid;

use crate::permissions::cases::Names;
use crate::permissions::cases::records::{fetch, produce};
use crate::permissions::node::{RunningNode, frame, new_topic};
use crate::permissions::response::text;

fn create(node: &RunningNode, names: &[&str]) -> Vec<Names> {
    names.iter().zip(node.create_topics(names, 2)).map(|(name, id)| topic_names(name, id)).collect()
}

fn topic_names(name: &str, topic_id: Uuid) -> Names {
    Names { name: name.into(), topic_id, readers: Text::default(), sharers: Text::default() }
}

/// A client must not be able to depose the active controller.
#[test]
fn a_forged_vote_changes_no_epoch() {
    let node = RunningNode::start();
    let before = node.broker.controllers.local.quorum();
    let voter = before.members[0].key;
    let request = VoteRequest {
        cluster_id: Some(node.broker.cluster_id.clone()),
        voter_id: voter.id,
        topics: vec![VoteTopic {
            topic_name: "__cluster_metadata".into(),
            partitions: vec![VotePartition {
                partition_index: PartitionIndex(0),
                replica_epoch: LeaderEpoch(1_000_000),
                replica_id: NodeId(99),
                replica_directory_id: Uuid::from_u128(99),
                voter_directory_id: voter.directory_id,
                last_offset_epoch: LeaderEpoch(1_000_000),
                last_offset: Offset(1_000_000),
                pre_vote: false,
            }],
        }],
    };
    let response = node.user("mallory").ask(2, &request);
    assert_eq!(response.error_code, ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    let after = node.broker.controllers.local.quorum();
    assert_eq!((after.epoch, after.leader), (before.epoch, before.leader));
    // The request itself is well formed: from a node it advances the epoch.
    let response = node.admin().ask(2, &request);
    assert!(response.error_code.is_none(), "{response:?}");
}

/// A consumer must not read unacknowledged records, as in CVE-2018-1288.
#[test]
fn a_consumer_that_says_it_is_a_follower_gets_nothing() {
    let node = RunningNode::start();
    let topic = create(&node, &["ledger"]).remove(0);
    node.allow("reader", &[(AclOperation::Read, AclResourceType::Topic)]);
    let produced = node.admin().ask(12, &produce(&topic, None));
    assert!(produced.responses[0].partition_responses[0].error_code.is_none(), "{produced:?}");
    for follower in [node.broker.node_id, NodeId(7)] {
        let request = fetch(&topic, topic.topic_id, follower);
        let response = node.user("reader").ask(12, &request);
        let partition = &response.responses[0].partitions[0];
        assert_eq!(partition.error_code, ErrorCode::TOPIC_AUTHORIZATION_FAILED);
        assert!(partition.records.as_ref().is_none_or(|records| records.0.is_empty()));
    }
    let request = fetch(&topic, topic.topic_id, NodeId::NONE);
    let response = node.user("reader").ask(12, &request);
    assert!(
        response.responses[0].partitions[0].records.as_ref().is_some_and(|it| !it.0.is_empty())
    );
}

/// Registers a broker that consists of a port alone. It follows nothing by itself.
fn register_follower(node: &RunningNode, id: NodeId) -> TcpListener {
    let port = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = EndpointImage {
        name: "PLAINTEXT".into(),
        host: "127.0.0.1".into(),
        port: port.local_addr().unwrap().port(),
        security_protocol: 0,
    };
    let registration = BrokerRegistration {
        id,
        incarnation_id: new_uuid(),
        previous_epoch: None,
        endpoints: vec![endpoint],
        rack: None,
        log_dirs: vec![new_uuid()],
    };
    let features = SUPPORTED.iter().map(|it| (it.name.into(), it.min_level, it.max_level));
    let unchecked =
        UncheckedRegistration { registration, features: features.collect(), is_migrating: false };
    let request = unchecked.to_request(&node.broker.cluster_id);
    let registered = node.admin().ask(4, &request);
    assert!(registered.error_code.is_none(), "{registered:?}");
    let heartbeat = BrokerHeartbeatRequest {
        broker_id: id,
        broker_epoch: registered.broker_epoch,
        current_metadata_offset: Offset(1_000_000),
        ..Default::default()
    };
    let unfenced = node.admin().ask(1, &heartbeat);
    assert!(!unfenced.is_fenced, "{unfenced:?}");
    port
}

/// A consumer must not acknowledge records on behalf of a follower; they would be lost with the
/// leader.
#[test]
fn a_consumer_moves_no_high_watermark() {
    let node = RunningNode::start();
    let follower = NodeId(7);
    let _port = register_follower(&node, follower);
    let assignment = CreateTopicsReplicaAssignment {
        partition_index: PartitionIndex(0),
        broker_ids: vec![node.broker.node_id, follower],
    };
    let topic = CreateTopicsTopic {
        name: "ledger".into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![assignment],
        ..Default::default()
    };
    let request =
        CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, validate_only: false };
    let made = node.admin().ask(7, &request).topics.remove(0);
    assert!(made.error_code.is_none(), "{made:?}");
    let topic = topic_names(&made.name, made.topic_id);
    let produced = node.admin().ask(12, &produce(&topic, None));
    assert!(produced.responses[0].partition_responses[0].error_code.is_none(), "{produced:?}");
    let partition = node.broker.replicas.leading(&topic.topic_id, PartitionIndex(0)).unwrap();
    let high_watermark = || partition.reader().offsets().high_watermark;

    node.allow("reader", &[(AclOperation::Read, AclResourceType::Topic)]);
    let mut request = fetch(&topic, topic.topic_id, follower);
    request.topics[0].partitions[0].fetch_offset = Offset(1);
    node.user("reader").ask(12, &request);
    assert_eq!(high_watermark(), Offset(0));
    node.admin().ask(12, &request);
    assert_eq!(high_watermark(), Offset(1));
}

/// A producer must not write into others' transactions by omitting the transactional id, or by
/// hiding the batch behind another, as in CVE-2018-17196.
#[test]
fn each_batch_says_whether_it_is_transactional() {
    let node = RunningNode::start();
    let topic = create(&node, &["ledger"]).remove(0);
    node.allow("writer", &[(AclOperation::Write, AclResourceType::Topic)]);
    let mut request = produce(&topic, None);
    let hidden =
        produce(&topic, Some("theirs".into())).topic_data.remove(0).partition_data.remove(0);
    let second = ProducePartitionData { index: PartitionIndex(1), ..hidden };
    request.topic_data[0].partition_data.push(second);
    for transactional_id in [None, Some(Text::from("theirs"))] {
        request.transactional_id = transactional_id;
        let response = node.user("writer").ask(12, &request);
        let codes: Vec<ErrorCode> =
            response.responses[0].partition_responses.iter().map(|it| it.error_code).collect();
        assert_eq!(codes, [ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED; 2]);
    }
    for partition in node.broker.replicas.all().iter().filter(|it| **it.topic() == *topic.name) {
        assert_eq!(partition.reader().offsets().log_end_offset, Offset(0));
    }
}

/// An unauthorized client must not read the node's files and variables through the response to a
/// config change, as in CVE-2026-112375.
#[test]
fn a_rejected_change_of_configurations_says_nothing_else() {
    let node = RunningNode::start();
    let config = |name: &str, value: &str| AlterConfigsConfig {
        name: name.into(),
        value: Some(value.into()),
    };
    let request = AlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: 4,
            resource_name: node.broker.node_id.to_string().into(),
            configs: vec![
                config("cordoned.log.dirs", "/nowhere"),
                config("log.retention.ms", "${env:PATH}"),
            ],
        }],
        validate_only: false,
    };
    let response = node.user("mallory").ask(2, &request);
    let [rejected] = &response.responses[..] else { panic!("{response:?}") };
    assert_eq!(rejected.error_code, ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    assert_eq!(rejected.error_message.as_deref(), ErrorCode::CLUSTER_AUTHORIZATION_FAILED.text());
}

/// Without permission, a client can neither resolve a topic id to its name nor delete the topic by
/// id.
#[test]
fn a_topic_without_the_permission_stays_and_keeps_its_name() {
    let node = RunningNode::start();
    let topic = create(&node, &["ledger"]).remove(0);
    node.allow("describer", &[(AclOperation::Describe, AclResourceType::Topic)]);
    let delete = |user: &str, topic_id| {
        let requested = DeleteTopicsTopic { name: None, topic_id };
        let request = DeleteTopicsRequest { topics: vec![requested], ..Default::default() };
        node.user(user).ask(6, &request).responses.remove(0)
    };
    let denied = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
    let rejected = delete("mallory", topic.topic_id);
    assert_eq!((rejected.error_code, rejected.name), (denied, None));
    let rejected = delete("describer", topic.topic_id);
    assert_eq!((rejected.error_code, rejected.name), (denied, Some(topic.name.clone())));
    let rejected = delete("mallory", Uuid::from_u128(99));
    assert_eq!((rejected.error_code, rejected.name), (ErrorCode::UNKNOWN_TOPIC_ID, None));
    assert!(node.broker.metadata.image().topic(&topic.name).is_some());
}

#[test]
fn regular_expressions_match_no_hidden_topics() {
    let node = RunningNode::start();
    let topics = create(&node, &["ledger", "letters"]);
    node.allow("reader", &[(AclOperation::Read, AclResourceType::Group)]);
    node.allow_on("reader", AclOperation::Describe, &topics[1].name);
    node.begin_coordinators();
    let request = ConsumerGroupHeartbeatRequest {
        group_id: "readers".into(),
        member_id: "one".into(),
        rebalance_timeout_ms: 10_000,
        subscribed_topic_regex: Some("le.*".into()),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let response = node.user("reader").ask(1, &request);
    let assigned = response.assignment.as_ref().expect("an assignment").topic_partitions.iter();
    let assigned: BTreeSet<Uuid> = assigned.map(|topic| topic.topic_id).collect();
    assert_eq!(assigned, BTreeSet::from([topics[1].topic_id]), "{response:?}");
}

/// A forwarded request is authorized for its client, not the forwarding broker, and clients cannot
/// impersonate others.
#[test]
fn forwarded_requests_are_decided_for_their_clients() {
    let node = RunningNode::start();
    node.allow("creator", &[(AclOperation::Create, AclResourceType::Cluster)]);
    let topic = new_topic("forwarded", 1);
    let request =
        CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, validate_only: true };
    let envelope = |user: &str, address: &'static [u8], request_data| EnvelopeRequest {
        request_data,
        request_principal: Some(Principal::user(user).to_bytes()),
        client_host_address: Bytes::from_static(address),
    };
    let local = &[127, 0, 0, 1];
    let send = |request: &EnvelopeRequest| node.admin().ask(0, request);
    let create = frame(7, &request);
    for (client, expected) in
        [("creator", ErrorCode::NONE), ("mallory", ErrorCode::TOPIC_AUTHORIZATION_FAILED)]
    {
        let response = send(&envelope(client, local, create.clone()));
        let mut reader = Reader::new(response.response_data.expect("an answer"));
        ResponseHeader::read(&mut reader, 1).unwrap();
        let response = CreateTopicsResponse::read(&mut reader, 7).unwrap();
        assert_eq!(response.topics[0].error_code, expected, "{client}");
    }
    let forwarder = node.user("creator").ask(0, &envelope("admin", local, create.clone()));
    assert_eq!(forwarder.error_code, ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    let unreadable =
        EnvelopeRequest { request_principal: None, ..envelope("creator", local, create.clone()) };
    let heartbeat = frame(4, &HeartbeatRequest::default());
    for (request, expected) in [
        (unreadable, ErrorCode::PRINCIPAL_DESERIALIZATION_FAILURE),
        (envelope("creator", &[1, 2, 3], create.clone()), ErrorCode::INVALID_REQUEST),
        (envelope("creator", local, heartbeat), ErrorCode::INVALID_REQUEST),
        (envelope("creator", local, create.slice(..20)), ErrorCode::UNSUPPORTED_VERSION),
    ] {
        let response = send(&request);
        assert_eq!(response.error_code, expected, "{}", text(&request));
        assert_eq!(response.response_data, None);
    }
}
