//! Encodes and decodes each request and response in every version.

use milena_protocol::api::alter_partition::AlterPartitionRequest;
use milena_protocol::api::alter_partition_reassignments::{
    AlterPartitionReassignmentsPartition, AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsTopic,
};
use milena_protocol::api::broker_heartbeat::BrokerHeartbeatRequest;
use milena_protocol::api::elect_leaders::{ElectLeadersRequest, ElectLeadersTopicPartitions};
use milena_protocol::api::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsTopic,
};
use milena_protocol::api::unregister_broker::UnregisterBrokerRequest;
use milena_protocol::api::unregister_controller::UnregisterControllerRequest;
use milena_protocol::ids::{
    BrokerEpoch, LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp, Uuid,
};
use milena_protocol::message::Message;
use milena_protocol::metadata_record::{
    FeatureLevelRecord, MetadataRecord, PartitionRecord, TopicRecord,
};
use milena_protocol::partition::TopicIdPartition;

use super::*;
use crate::configs::StaticValues;
use crate::controller::brokers::{
    BrokerRegistration, ControllerRegistration, UncheckedRegistration,
};
use crate::controller::directories::DirectoryAssignment;
use crate::controller::features;
use crate::controller::fixture::healthy_partition;
use crate::controller::heartbeats::{BrokerHeartbeat, HeartbeatAnswer};
use crate::controller::isr::{IsrChange, LeaderAndIsr};
use crate::controller::reassign::PartitionReassignment;
use crate::eligibility::{BrokerReport, ReplicaCondition};
use crate::metadata::image::{EndpointImage, MetadataImage};
use crate::time::MonotonicTime;
use crate::wire;

const TOPIC: Uuid = Uuid::from_u128(4711);

/// A controller with registered brokers 1 to 3 and one partition on 1 and 2.
struct ControllerFixture {
    controller: Controller,
    sessions: BrokerSessions,
}

impl ControllerFixture {
    fn new() -> Self {
        let image = MetadataImage::default();
        let controller = Controller::new(NodeId(9), StaticValues::default(), image.clone());
        let sessions =
            BrokerSessions::begin(MonotonicTime(0), controller.session_timeout(), &image);
        let mut stage = Self { controller, sessions };
        stage.replay(&features::bootstrap(&StaticValues::default()));
        for id in 1..=3 {
            let epoch = stage.register(id);
            let beat = BrokerHeartbeat {
                metadata_offset: stage.end(),
                ..BrokerHeartbeat::of(NodeId(id), epoch)
            };
            stage.ask(&beat.to_request(), 2);
        }
        let topic = TopicRecord { name: "t".into(), topic_id: TOPIC };
        let partition = PartitionRecord {
            leader_epoch: LeaderEpoch(0),
            partition_epoch: 0,
            ..healthy_partition(TOPIC, &[1, 2].map(NodeId))
        };
        stage.replay(&[topic.into(), partition.into()]);
        stage
    }

    fn end(&self) -> Offset {
        self.controller.image().offset()
    }

    fn epoch(&self, id: i32) -> BrokerEpoch {
        self.controller.image().broker(NodeId(id)).unwrap().epoch
    }

    fn register(&mut self, id: i32) -> BrokerEpoch {
        let response = self.ask(&application(id).to_request(&"cluster".into()), 4);
        wire::broker_epoch(&response).unwrap()
    }

    fn replay(&mut self, records: &[MetadataRecord]) {
        self.controller.replay_next(records);
        self.sessions.update_from_image(MonotonicTime(0), self.controller.image());
    }

    fn ask<R: ControllerApi + Message>(&mut self, request: &R, version: i16) -> R::Response {
        let request = over_the_wire(request, version);
        let now = ClockReading { instant: MonotonicTime(0), wall: Timestamp(0) };
        let decided = request.decide(now, &self.controller, &mut self.sessions);
        self.replay(&decided.records);
        over_the_wire(&decided.response, version)
    }
}

fn over_the_wire<M: Message>(message: &M, version: i16) -> M {
    M::from_bytes(message.to_bytes(version).unwrap(), version).unwrap()
}

fn application(id: i32) -> UncheckedRegistration {
    let endpoint = EndpointImage {
        name: "PLAINTEXT".into(),
        host: "host".into(),
        port: 9092,
        security_protocol: 0,
    };
    let range = |it: &features::FeatureSupport| (it.name.into(), it.min_level, it.max_level);
    UncheckedRegistration {
        registration: BrokerRegistration {
            previous_epoch: Some(BrokerEpoch(3)),
            id: NodeId(id),
            incarnation_id: Uuid::from_u128(500 + id as u128),
            endpoints: vec![endpoint],
            rack: Some("rack".into()),
            log_dirs: vec![Uuid::from_u128(1000 + id as u128)],
        },
        features: features::SUPPORTED.iter().map(range).collect(),
        is_migrating: false,
    }
}

fn controller_registration(id: i32) -> ControllerRegistration {
    ControllerRegistration {
        id: NodeId(id),
        incarnation_id: Uuid::from_u128(44),
        endpoints: application(4).registration.endpoints,
        features: application(4).features,
    }
}

fn first_isr_change(isr: Vec<(NodeId, Option<BrokerEpoch>)>) -> IsrChange {
    IsrChange {
        topic_id: TOPIC,
        partition: PartitionIndex(0),
        leader_epoch: LeaderEpoch(0),
        partition_epoch: 0,
        isr,
        is_recovering: false,
        min_leader_epoch: LeaderEpoch::NONE,
    }
}

#[test]
fn a_registration_arrives_unchanged() {
    for version in 0..=4 {
        let sent = application(7);
        let mut expected = sent.clone();
        let request = over_the_wire(&sent.to_request(&"cluster".into()), version);
        if version < 2 {
            expected.registration.log_dirs = Vec::new();
        }
        if version < 3 {
            expected.registration.previous_epoch = None;
        }
        assert_eq!(format!("{:?}", UncheckedRegistration::of(&request)), format!("{expected:?}"));
        assert_eq!(request.cluster_id, "cluster");
    }
    let mut stage = ControllerFixture::new();
    assert_eq!(stage.epoch(3), BrokerEpoch(11));
    let rejected = stage.ask(&application(8).to_request(&"cluster".into()), 1);
    assert_eq!(wire::broker_epoch(&rejected), Err(ErrorCode::INVALID_REGISTRATION));
}

#[test]
fn a_heartbeat_and_its_response_arrive() {
    let directories = vec![Uuid::from_u128(1)];
    let sent = BrokerHeartbeat {
        metadata_offset: Offset(4),
        wants_fence: true,
        wants_shut_down: true,
        offline_log_dirs: directories.clone(),
        cordoned_log_dirs: Some(directories),
        report: BrokerReport { any_log: Some(ReplicaCondition::Unconfirmed), ..Default::default() },
        ..BrokerHeartbeat::of(NodeId(1), BrokerEpoch(2))
    };
    for version in 0..=2 {
        let mut expected = sent.clone();
        if version < 1 {
            expected.offline_log_dirs.clear();
            expected.report = BrokerReport::default();
        }
        if version < 2 {
            expected.cordoned_log_dirs = None;
        }
        assert_eq!(
            BrokerHeartbeat::in_request(&over_the_wire(&sent.to_request(), version)),
            expected
        );
    }
    let mut stage = ControllerFixture::new();
    for version in 0..=2 {
        let beat = BrokerHeartbeat {
            metadata_offset: Offset(8),
            ..BrokerHeartbeat::of(NodeId(1), stage.epoch(1))
        };
        let response = HeartbeatAnswer::in_response(&stage.ask(&beat.to_request(), version));
        let expected =
            HeartbeatAnswer { is_caught_up: true, is_fenced: false, should_shut_down: false };
        assert_eq!(response, Ok(expected));
        let beat = BrokerHeartbeat { epoch: BrokerEpoch(99), ..beat };
        let response = HeartbeatAnswer::in_response(&stage.ask(&beat.to_request(), version));
        assert_eq!(response, Err(ErrorCode::STALE_BROKER_EPOCH));
    }
}

#[test]
fn isr_proposals_and_their_results_arrive() {
    for version in 2..=3 {
        let mut stage = ControllerFixture::new();
        let known = |id: i32| (NodeId(id), Some(stage.epoch(id)));
        let good = first_isr_change(vec![known(1)]);
        let bad = IsrChange { topic_id: Uuid::from_u128(1), ..good.clone() };
        let unknown = IsrChange { partition: PartitionIndex(5), ..good.clone() };
        let request =
            wire::alter_partition_request(NodeId(1), stage.epoch(1), &[good, unknown, bad]);
        let response = wire::altered(&stage.ask(&request, version)).unwrap();
        let altered = LeaderAndIsr {
            leader: NodeId(1),
            leader_epoch: LeaderEpoch(0),
            isr: vec![NodeId(1)],
            leader_recovery_state: 0,
            partition_epoch: 1,
        };
        assert_eq!(
            response,
            [
                (TOPIC, PartitionIndex(0), Ok(altered)),
                (TOPIC, PartitionIndex(5), Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)),
                (Uuid::from_u128(1), PartitionIndex(0), Err(ErrorCode::UNKNOWN_TOPIC_ID)),
            ]
        );
        let same = request.decide(
            ClockReading { instant: MonotonicTime(0), wall: Timestamp(0) },
            &ControllerFixture::new().controller,
            &mut stage.sessions,
        );
        assert_eq!(wire::altered(&same.response).unwrap(), response, "without encoding");
        let stale = AlterPartitionRequest { broker_epoch: BrokerEpoch(1), ..request };
        let response = wire::altered(&stage.ask(&stale, version));
        assert_eq!(response, Err(ErrorCode::STALE_BROKER_EPOCH));
    }
}

/// Versions below 3 have no broker epochs, by which the controller recognizes a restarted replica.
#[test]
fn a_restarted_replica_is_rejected_if_its_epoch_is_sent() {
    let outcome = |version| {
        let mut stage = ControllerFixture::new();
        let replicas = [(NodeId(1), Some(stage.epoch(1))), (NodeId(2), Some(BrokerEpoch(1)))];
        let proposed = first_isr_change(replicas.to_vec());
        let request = wire::alter_partition_request(NodeId(1), stage.epoch(1), &[proposed]);
        let response = wire::altered(&stage.ask(&request, version)).unwrap();
        response[0].2.as_ref().map(|altered| altered.isr.len()).map_err(|code| *code)
    };
    assert_eq!(outcome(3), Err(ErrorCode::INELIGIBLE_REPLICA));
    assert_eq!(outcome(2), Ok(2));
}

/// Two brokers must never get the same producer ids.
#[test]
fn blocks_of_producer_ids_arrive() {
    let mut stage = ControllerFixture::new();
    let request = wire::producer_ids_request(NodeId(1), stage.epoch(1));
    let mut block = || wire::producer_ids(&stage.ask(&request, 0));
    assert_eq!((block(), block()), (Ok((0, 1000)), Ok((1000, 2000))));
    let stale = wire::producer_ids_request(NodeId(1), BrokerEpoch(1));
    assert_eq!(wire::producer_ids(&stage.ask(&stale, 0)), Err(ErrorCode::STALE_BROKER_EPOCH));
    let mut damaged = stage.ask(&request, 0);
    damaged.producer_id_len = -1;
    assert_eq!(wire::producer_ids(&damaged), Err(ErrorCode::UNKNOWN_SERVER_ERROR));
}

#[test]
fn controllers_register_and_brokers_are_unregistered() {
    let mut stage = ControllerFixture::new();
    let sent = controller_registration(4);
    let request = over_the_wire(&sent.to_request(), 0);
    assert_eq!(format!("{:?}", ControllerRegistration::of(&request)), format!("{sent:?}"));
    assert!(stage.ask(&request, 0).error_code.is_none());
    assert_eq!(stage.controller.image().controllers().count(), 1);
    let forget = UnregisterBrokerRequest { broker_id: NodeId(3) };
    assert!(stage.ask(&forget, 0).error_code.is_none());
    let again = stage.ask(&forget, 0);
    assert_eq!(again.error_code, ErrorCode::BROKER_ID_NOT_REGISTERED);
    assert!(again.error_message.is_some());
}

/// A removed controller can be unregistered, but the active one cannot.
#[test]
fn controllers_are_unregistered() {
    let mut stage = ControllerFixture::new();
    for id in [4, 9] {
        let registered = controller_registration(id);
        assert!(stage.ask(&registered.to_request(), 0).error_code.is_none());
    }
    let forget = |stage: &mut ControllerFixture, id| {
        let request = UnregisterControllerRequest { controller_id: NodeId(id) };
        stage.ask(&request, 0).error_code
    };
    let level = |feature_level| {
        FeatureLevelRecord { name: features::METADATA_VERSION.into(), feature_level }.into()
    };
    stage.replay(&[level(32)]);
    assert_eq!(forget(&mut stage, 4), ErrorCode::UNSUPPORTED_VERSION);
    stage.replay(&[level(33)]);
    assert_eq!(forget(&mut stage, 4), ErrorCode::NONE);
    assert_eq!(forget(&mut stage, 4), ErrorCode::CONTROLLER_ID_NOT_REGISTERED);
    assert_eq!(forget(&mut stage, 9), ErrorCode::INVALID_REQUEST);
    assert_eq!(stage.controller.image().controllers().count(), 1);
}

#[test]
fn elections_are_requested_in_every_version() {
    for version in 0..=2 {
        let mut stage = ControllerFixture::new();
        let named = ElectLeadersTopicPartitions {
            topic: "t".into(),
            partitions: [0, 9].map(PartitionIndex).to_vec(),
        };
        let request =
            ElectLeadersRequest { topic_partitions: Some(vec![named]), ..Default::default() };
        let response = stage.ask(&request, version);
        let [topic] = response.replica_election_results.as_slice() else { panic!("{response:?}") };
        let codes: Vec<(i32, ErrorCode)> =
            topic.partition_result.iter().map(|it| (it.partition_id.0, it.error_code)).collect();
        let expected =
            [(0, ErrorCode::ELECTION_NOT_NEEDED), (9, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)];
        assert_eq!(codes, expected);
        let all = ElectLeadersRequest { topic_partitions: None, ..Default::default() };
        assert!(stage.ask(&all, version).replica_election_results.is_empty());
        if version > 0 {
            let other = ElectLeadersRequest { election_type: 2, ..Default::default() };
            assert_eq!(stage.ask(&other, version).error_code, ErrorCode::INVALID_REQUEST);
        }
    }
}

#[test]
fn reassignments_are_requested_and_listed() {
    let move_to = |replicas: Option<Vec<NodeId>>, allow_replication_factor_change| {
        let partition = |index, replicas| AlterPartitionReassignmentsPartition {
            partition_index: PartitionIndex(index),
            replicas,
        };
        AlterPartitionReassignmentsRequest {
            allow_replication_factor_change,
            topics: vec![AlterPartitionReassignmentsTopic {
                name: "t".into(),
                partitions: vec![partition(7, None), partition(0, replicas)],
            }],
            ..Default::default()
        }
    };
    for version in 0..=1 {
        let mut stage = ControllerFixture::new();
        let mut codes = |request: &AlterPartitionReassignmentsRequest| {
            let response = stage.ask(request, version);
            let codes: Vec<ErrorCode> =
                response.responses[0].partitions.iter().map(|it| it.error_code).collect();
            let unknown = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
            assert_eq!((codes.len(), codes[0]), (2, unknown));
            codes[1]
        };
        let three = Some([3, 1, 2].map(NodeId).to_vec());
        if version > 0 {
            let fixed = codes(&move_to(three.clone(), false));
            assert_eq!(fixed, ErrorCode::INVALID_REPLICATION_FACTOR);
        }
        assert_eq!(codes(&move_to(three, true)), ErrorCode::NONE);
        let named = |topics| ListPartitionReassignmentsRequest { topics, ..Default::default() };
        let topic = |name: &str, index| ListPartitionReassignmentsTopic {
            name: name.into(),
            partition_indexes: vec![PartitionIndex(index)],
        };
        let list = |stage: &ControllerFixture, topics| {
            let request = over_the_wire(&named(topics), 0);
            over_the_wire(
                &wire::list_reassignments(&stage.controller, &stage.sessions, &request),
                0,
            )
        };
        let all = list(&stage, None);
        let [found] = all.topics.as_slice() else { panic!("{all:?}") };
        assert_eq!(found.partitions[0].replicas, [3, 1, 2].map(NodeId));
        assert_eq!(found.partitions[0].adding_replicas, [NodeId(3)]);
        assert!(found.partitions[0].removing_replicas.is_empty());
        assert_eq!(list(&stage, Some(vec![topic("t", 0)])), all);
        assert!(list(&stage, Some(vec![topic("t", 1), topic("u", 0)])).topics.is_empty());
        let mut stage = stage;
        let response = stage.ask(&move_to(None, true), version);
        assert!(response.responses[0].partitions[1].error_code.is_none());
        assert!(list(&stage, None).topics.is_empty());
    }
}

#[test]
fn a_copy_that_waits_for_space_is_listed_with_that_reason() {
    let (mut stage, partition) = (ControllerFixture::new(), PartitionIndex(0));
    let replicas = Some([1, 2, 3].map(NodeId).to_vec());
    let wanted = PartitionReassignment { topic: "t".into(), partition, replicas };
    let records = stage.controller.reassign(&[wanted], true).records;
    stage.replay(&records);
    let mut beat = BrokerHeartbeat::of(NodeId(3), stage.epoch(3));
    beat.report.low.push(Uuid::from_u128(1003));
    beat.report.logs.insert(TopicIdPartition::new(TOPIC, partition), ReplicaCondition::CopyPaused);
    stage.ask(&beat.to_request(), 2);
    let request =
        ListPartitionReassignmentsRequest { include_verdicts: true, ..Default::default() };
    let response = wire::list_reassignments(&stage.controller, &stage.sessions, &request);
    let response = over_the_wire(&response, 0);
    let listed = &response.topics[0].partitions[0];
    assert!(listed.wait_reason.starts_with("broker 3 has too little disk space"), "{listed:?}");
    assert!(listed.is_blocked);
    assert_eq!(response.avoided_brokers, [NodeId(3)]);
}

#[test]
fn directories_of_replicas_arrive() {
    let mut stage = ControllerFixture::new();
    let known = DirectoryAssignment {
        directory: Uuid::from_u128(1001),
        topic_id: TOPIC,
        partition: PartitionIndex(0),
    };
    let unknown = DirectoryAssignment { topic_id: Uuid::from_u128(5), ..known };
    let sent = wire::assign_replicas_request(NodeId(1), stage.epoch(1), &[known, unknown]);
    let response = wire::directory_assignment_results(&stage.ask(&sent, 0)).unwrap();
    assert_eq!(response, [(unknown, ErrorCode::UNKNOWN_TOPIC_ID), (known, ErrorCode::NONE)]);
    let partition = stage.controller.image().partition(TOPIC, PartitionIndex(0)).unwrap();
    assert_eq!(partition.directory_of(NodeId(1)), Some(known.directory));
    let other = wire::assign_replicas_request(NodeId(3), stage.epoch(3), &[known]);
    let response = wire::directory_assignment_results(&stage.ask(&other, 0)).unwrap();
    assert_eq!(response, [(known, ErrorCode::NOT_LEADER_OR_FOLLOWER)]);
}

/// A request to a node that is not the active controller must not appear to succeed.
#[test]
fn a_failure_is_a_response_of_the_api() {
    let failed = BrokerHeartbeatRequest::fail(ErrorCode::NOT_CONTROLLER);
    assert_eq!(HeartbeatAnswer::in_response(&failed), Err(ErrorCode::NOT_CONTROLLER));
    let failed = UnregisterBrokerRequest::fail(ErrorCode::NOT_CONTROLLER);
    assert_eq!((failed.error_code, failed.error_message), (ErrorCode::NOT_CONTROLLER, None));
}
