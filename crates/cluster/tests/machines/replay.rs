//! Metadata that is decided, written, read back and replayed stays the same, whatever happens in
//! between.

use milena_cluster::configs::StaticValues;
use milena_cluster::controller::BrokerSessions;
use milena_cluster::controller::alter_configs::{ConfigAlteration, ConfigOperation};
use milena_cluster::controller::brokers::BrokerRegistration;
use milena_cluster::controller::features::{bootstrap, ranges};
use milena_cluster::controller::heartbeats::BrokerHeartbeat;
use milena_cluster::controller::topics::{MorePartitions, NewTopic, TopicRef};
use milena_cluster::metadata::image::{ConfigResource, MetadataImage};
use milena_cluster::metadata::{batch, snapshot};
use milena_cluster::quorum::{
    BatchContent, LeaderBatch, MembershipRecord, QuorumEndpoint, QuorumMembership, ReplicaKey,
    Voter, VoterSet,
};
use milena_cluster::time::MonotonicTime;
use milena_protocol::codec::Text;
use milena_protocol::ids::{
    BrokerEpoch, LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp, Uuid,
};
use milena_protocol::metadata_record::{
    AbortTransactionRecord, AccessControlEntryRecord, BeginTransactionRecord, ClearElrRecord,
    ClientQuotaEntity, ClientQuotaRecord, DelegationTokenRecord, EndTransactionRecord,
    FeatureLevelRecord, MetadataRecord, NoOpRecord, RegisterControllerRecord, TopicRecord,
    UserScramCredentialRecord,
};
use milena_protocol::record::batch::Batch;
use milena_seeds::quick_or_long;
use proptest::prelude::*;

use crate::node::{Node, OWN};

#[derive(Clone, Debug)]
enum ClusterAction {
    Create { topic: u8, partitions: i32, factor: i16 },
    Delete { topic: u8 },
    Grow { topic: u8, by: i32 },
    Configure { topic: u8, value: Option<i64> },
    ConfigureBrokers { value: Option<u8> },
    Register { broker: i32, incarnation: u8 },
    Heartbeat { broker: i32, stops: bool },
    Fence { broker: i32 },
    Unregister { broker: i32 },
    Elect { unclean: bool },
    ProducerIds,
    EligibleLeaders { on: bool },
    Snapshot,
    Restart,
}

fn ask() -> impl Strategy<Value = ClusterAction> {
    let (topic, broker) = (0..6u8, 1..5i32);
    prop_oneof![
        4 => (topic.clone(), 1..5i32, 1..4i16).prop_map(|(topic, partitions, factor)| {
            ClusterAction::Create { topic, partitions, factor }
        }),
        2 => topic.clone().prop_map(|topic| ClusterAction::Delete { topic }),
        2 => (topic.clone(), 0..4i32).prop_map(|(topic, by)| ClusterAction::Grow { topic, by }),
        2 => (topic, prop::option::of(1..100i64)).prop_map(|(topic, value)| {
            ClusterAction::Configure { topic, value }
        }),
        1 => prop::option::of(1..3u8).prop_map(|value| ClusterAction::ConfigureBrokers { value }),
        2 => (broker.clone(), any::<u8>()).prop_map(|(broker, incarnation)| {
            ClusterAction::Register { broker, incarnation }
        }),
        4 => (broker.clone(), prop::bool::weighted(0.2)).prop_map(|(broker, stops)| {
            ClusterAction::Heartbeat { broker, stops }
        }),
        2 => broker.clone().prop_map(|broker| ClusterAction::Fence { broker }),
        1 => broker.prop_map(|broker| ClusterAction::Unregister { broker }),
        1 => any::<bool>().prop_map(|unclean| ClusterAction::Elect { unclean }),
        1 => Just(ClusterAction::ProducerIds),
        1 => any::<bool>().prop_map(|on| ClusterAction::EligibleLeaders { on }),
        1 => Just(ClusterAction::Snapshot),
        1 => Just(ClusterAction::Restart),
    ]
}

fn name(topic: u8) -> Text {
    format!("topic-{topic}").into()
}

fn handle(node: &mut Node, ask: &ClusterAction, step: usize) {
    let dir = |broker: i32| Uuid::from_u128(2000 + broker as u128);
    match ask {
        ClusterAction::Create { topic, partitions, factor } => {
            let id = Uuid::from_u128(10_000 + step as u128);
            let topics = [NewTopic::new(name(*topic), id, *partitions, *factor)];
            node.decide(|controller| controller.create_topics(&topics, false));
        }
        ClusterAction::Delete { topic } => {
            let topics = [TopicRef::Name(name(*topic))];
            node.decide(|controller| controller.delete_topics(&topics));
        }
        ClusterAction::Grow { topic, by } => {
            let current = node.image.topic(&name(*topic)).map_or(0, |it| it.partition_count());
            let more =
                [MorePartitions { name: name(*topic), count: current + by, assignments: None }];
            node.decide(|controller| controller.create_partitions(&more, false));
        }
        ClusterAction::Configure { topic, value } => {
            alter(node, ConfigResource::topic(name(*topic)), "retention.ms", *value);
        }
        ClusterAction::ConfigureBrokers { value } => {
            let all = ConfigResource::broker(Text::default());
            alter(node, all, "min.insync.replicas", value.map(i64::from));
        }
        ClusterAction::Register { broker, incarnation } => {
            let known = node.image.broker(NodeId(*broker)).map(|broker| broker.epoch);
            let registration = BrokerRegistration {
                id: NodeId(*broker),
                previous_epoch: known.filter(|_| incarnation % 2 == 0),
                incarnation_id: Uuid::from_u128(500 + u128::from(*incarnation)),
                endpoints: Vec::new(),
                rack: None,
                log_dirs: vec![dir(*broker)],
            };
            // A broker that returns as a new incarnation was fenced before.
            node.decide(|controller| controller.fence_broker(NodeId(*broker)));
            node.decide(|controller| controller.register_broker(&registration, &ranges()));
        }
        ClusterAction::Heartbeat { broker, stops } => {
            let id = NodeId(*broker);
            let epoch = node.image.broker(id).map_or(BrokerEpoch(-1), |broker| broker.epoch);
            let beat = BrokerHeartbeat {
                metadata_offset: node.image.offset(),
                wants_shut_down: *stops,
                ..BrokerHeartbeat::of(id, epoch)
            };
            let timeout = node.controller.session_timeout();
            let sessions = BrokerSessions::begin(MonotonicTime(0), timeout, &node.image);
            node.decide(|controller| controller.heartbeat(&beat, &sessions));
        }
        ClusterAction::Fence { broker } => {
            node.decide(|controller| controller.fence_broker(NodeId(*broker)));
        }
        ClusterAction::Unregister { broker } => {
            node.decide(|controller| controller.unregister_broker(NodeId(*broker)));
        }
        ClusterAction::Elect { unclean } => {
            node.decide(|controller| controller.elect_leaders(None, *unclean));
        }
        ClusterAction::ProducerIds => {
            let before = node.image.next_producer_id().0;
            let decision = node.decide(|controller| controller.allocate_producer_ids(OWN));
            if let Ok((first, end)) = decision.response {
                assert!(first == before && end == node.image.next_producer_id().0);
            }
        }
        ClusterAction::EligibleLeaders { on } => {
            let updates = [milena_cluster::controller::features::FeatureUpdate {
                name: "eligible.leader.replicas.version".into(),
                level: i16::from(*on),
                upgrade_type: if *on { 1 } else { 2 },
            }];
            node.decide(|controller| controller.update_features(&updates, false));
        }
        ClusterAction::Snapshot => {
            node.take_snapshot();
        }
        ClusterAction::Restart => node.restart(),
    }
}

fn alter(node: &mut Node, resource: ConfigResource, key: &str, value: Option<i64>) {
    let operation = if value.is_some() { ConfigOperation::Set } else { ConfigOperation::Delete };
    let value = value.map(|value| value.to_string().into());
    let all = [ConfigAlteration { resource, changes: vec![(key.into(), Some(operation), value)] }];
    node.decide(|controller| controller.incremental_alter_configs(&all, false));
}

fn check_leaders(image: &MetadataImage) {
    for topic in image.topics() {
        for (index, partition) in topic.partitions() {
            let leader = partition.leader;
            assert!(
                leader == NodeId::NONE || image.broker(leader).is_some_and(|it| it.is_active()),
                "{}-{index} is led by {leader}",
                topic.name()
            );
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: quick_or_long(16, 64),
        failure_persistence: None,
        ..Default::default()
    })]

    /// After a restart, a node has the same state that clients saw.
    #[test]
    fn any_history_survives_restarts_and_snapshots(asks in prop::collection::vec(ask(), 1..80)) {
        let mut node = Node::new(StaticValues::new());
        node.append(bootstrap(&StaticValues::new()));
        let mut epochs = std::collections::BTreeMap::new();
        for (step, ask) in asks.iter().enumerate() {
            handle(&mut node, ask, step);
            check_leaders(&node.image);
            for topic in node.image.topics() {
                for (index, partition) in topic.partitions() {
                    let epoch: (LeaderEpoch, i32) =
                        (partition.leader_epoch, partition.partition_epoch);
                    let before = epochs.insert((topic.id(), index), epoch);
                    prop_assert!(before.is_none_or(|before| before <= epoch));
                }
            }
            prop_assert_eq!(&again(&node.image), &*node.image);
        }
        node.restart();
    }
}

/// Rebuilds an image from the bytes of its snapshot.
fn again(image: &MetadataImage) -> MetadataImage {
    let end = image.offset().plus(1);
    let bytes = snapshot::write(image, &QuorumMembership::default(), Timestamp(7)).unwrap();
    snapshot::read(&bytes, end, image.epoch()).unwrap().image
}

fn replayed(records: &[MetadataRecord]) -> MetadataImage {
    let mut image = MetadataImage::default();
    for (offset, record) in records.iter().enumerate() {
        image.replay(Offset(offset as i64), LeaderEpoch(1), record).unwrap();
    }
    image.check_invariants();
    image
}

fn level(name: &str, feature_level: i16) -> MetadataRecord {
    FeatureLevelRecord { name: name.into(), feature_level }.into()
}

fn quota(key: &str, remove: bool) -> MetadataRecord {
    let part = |entity_type: &str, name: Option<&str>| ClientQuotaEntity {
        entity_type: entity_type.into(),
        entity_name: name.map(Text::from),
    };
    let entity = vec![part("user", Some("alice")), part("client-id", None)];
    ClientQuotaRecord { entity, key: key.into(), value: 5.5, remove }.into()
}

#[test]
fn snapshots_keep_credentials_acls_and_quotas() {
    let image = replayed(&[
        level("metadata.version", 30),
        AccessControlEntryRecord { id: Uuid::from_u128(200), ..Default::default() }.into(),
        UserScramCredentialRecord { name: "alice".into(), mechanism: 1, ..Default::default() }
            .into(),
        DelegationTokenRecord { token_id: "token".into(), ..Default::default() }.into(),
        RegisterControllerRecord { controller_id: NodeId(3), ..Default::default() }.into(),
        quota("consumer_byte_rate", false),
        quota("producer_byte_rate", false),
        quota("producer_byte_rate", true),
        NoOpRecord {}.into(),
    ]);
    assert_eq!(image.acls().len(), 1);
    assert!(image.credential(1, "alice").is_some());
    assert_eq!((image.tokens().count(), image.controllers().count()), (1, 1));
    assert_eq!(image.quotas().map(|(_, keys)| keys.len()).sum::<usize>(), 1);
    assert_eq!(again(&image), image);
    assert!(replayed(&[quota("k", false), quota("k", true)]).quotas().next().is_none());
}

/// A partial metadata transaction is never visible (KIP-868).
#[test]
fn a_metadata_transaction_is_atomic() {
    let begin = || MetadataRecord::from(BeginTransactionRecord::default());
    let end = || MetadataRecord::from(EndTransactionRecord {});
    let abort = || MetadataRecord::from(AbortTransactionRecord::default());
    let open = replayed(&[begin(), level("group.version", 1)]);
    assert!(open.is_in_transaction() && open.feature("group.version") == 0);
    let ended = replayed(&[begin(), level("group.version", 1), end()]);
    assert!(!ended.is_in_transaction() && ended.feature("group.version") == 1);
    let aborted = replayed(&[begin(), level("group.version", 1), abort()]);
    assert!(!aborted.is_in_transaction() && aborted.feature("group.version") == 0);
    let mut image = MetadataImage::default();
    assert!(image.replay(Offset(0), LeaderEpoch(1), &end()).is_err());
}

/// A damaged log must be rejected.
#[test]
fn contradictions_are_rejected() {
    let topic = |name: &str, id| {
        MetadataRecord::from(TopicRecord { name: name.into(), topic_id: Uuid::from_u128(id) })
    };
    let mut image = replayed(&[topic("a", 200)]);
    let mut rejects = |record| image.replay(Offset(9), LeaderEpoch(1), &record).is_err();
    assert!(rejects(topic("a", 201)) && rejects(topic("b", 200)));
    let unknown = Uuid::from_u128(999);
    assert!(rejects(
        milena_protocol::metadata_record::RemoveTopicRecord { topic_id: unknown }.into()
    ));
    let partition_id = PartitionIndex(0);
    let change = milena_protocol::metadata_record::PartitionChangeRecord {
        topic_id: Uuid::from_u128(200),
        partition_id,
        ..Default::default()
    };
    assert!(rejects(change.into()));
    let fence = milena_protocol::metadata_record::FenceBrokerRecord { id: 1, ..Default::default() };
    assert!(rejects(fence.into()));
    assert!(!rejects(ClearElrRecord { topic_name: "gone".into() }.into()));
}

/// Loading a truncated or corrupted snapshot could lose topics.
#[test]
fn only_complete_snapshots_are_read() {
    let topic = TopicRecord { name: "a".into(), topic_id: Uuid::from_u128(200) };
    let image = replayed(&[level("metadata.version", 30), topic.into()]);
    let bytes = snapshot::write(&image, &QuorumMembership::default(), Timestamp(7)).unwrap();
    let read = |bytes: &[u8]| snapshot::read(bytes, Offset(2), LeaderEpoch(1));
    assert_eq!(read(&bytes).unwrap().image, image);
    for cut in 0..bytes.len() {
        assert!(read(&bytes[..cut]).is_err(), "cut at {cut}");
    }
    for at in 0..bytes.len() {
        let mut corrupted = bytes.to_vec();
        corrupted[at] ^= 0x10;
        // The checksum does not cover the offset and epoch of a batch, which have no meaning here.
        if let Ok(other) = read(&corrupted) {
            assert_eq!(other.image, image, "corrupted at {at}");
        }
    }
    let name = snapshot::file_name(Offset(2), LeaderEpoch(1));
    assert_eq!(name, "00000000000000000002-0000000001.checkpoint");
    assert_eq!(snapshot::parse_file_name(&name), Some((Offset(2), LeaderEpoch(1))));
    assert_eq!(snapshot::parse_file_name("2-1.checkpoint"), None);
    assert_eq!(snapshot::parse_file_name(&format!("{name}.part")), None);
}

/// Older members of the cluster must be able to read the records of newer ones.
#[test]
fn records_are_written_in_the_version_of_the_level() {
    use milena_protocol::metadata_record::{PartitionRecord, RegisterBrokerRecord};
    let partition = MetadataRecord::from(PartitionRecord::default());
    let broker = MetadataRecord::from(RegisterBrokerRecord::default());
    let versions =
        |level| (batch::record_version(&broker, level), batch::record_version(&partition, level));
    assert_eq!(
        [7, 8, 16, 17, 23, 29, 30].map(versions),
        [(1, 0), (2, 0), (2, 0), (3, 1), (3, 2), (3, 2), (4, 2)]
    );
}

/// An image must not cost as much memory as all topics.
#[test]
fn ten_thousand_partitions_are_shared_between_images() {
    let mut node = Node::new(StaticValues::new());
    node.append(bootstrap(&StaticValues::new()));
    handle(&mut node, &ClusterAction::Register { broker: 1, incarnation: 0 }, 0);
    handle(&mut node, &ClusterAction::Heartbeat { broker: 1, stops: false }, 0);
    let topics: Vec<NewTopic> = (0..10_000u32)
        .map(|number| {
            let id = Uuid::from_u128(100_000 + u128::from(number));
            NewTopic::new(format!("t{number}").into(), id, 1, 1)
        })
        .collect();
    let decision = node.decide(|controller| controller.create_topics(&topics, false));
    assert!(decision.response.iter().all(Result::is_ok));
    let before = node.image.clone();
    handle(&mut node, &ClusterAction::Create { topic: 0, partitions: 1, factor: 1 }, 1);
    let unshared = node
        .image
        .topics()
        .filter(|topic| {
            let old = before.topic_by_id(topic.id());
            !old.is_some_and(|old| std::sync::Arc::ptr_eq(old, topic))
        })
        .count();
    assert_eq!((before.topic_count(), node.image.topic_count(), unshared), (10_000, 10_001, 1));
    node.restart();
}

fn two_voters() -> VoterSet {
    let voter = |id: i32| Voter {
        key: ReplicaKey { id: NodeId(id), directory_id: Uuid::from_u128(500 + id as u128) },
        endpoints: vec![QuorumEndpoint {
            name: "CONTROLLER".into(),
            host: "host".into(),
            port: 9093,
        }],
        kraft_versions: (0, 1),
    };
    [voter(1), voter(2)].into_iter().collect()
}

#[test]
fn voters_are_in_the_log_and_in_snapshots() {
    let membership = QuorumMembership { kraft_version: 1, voters: two_voters() };
    let (version, voters) =
        (MembershipRecord::KraftVersion(1), MembershipRecord::Voters(two_voters()));
    for (content, expected) in [
        (BatchContent::Voters(two_voters()), vec![(Offset(9), voters.clone())]),
        (
            BatchContent::Membership(membership.clone()),
            vec![(Offset(9), version), (Offset(10), voters.clone())],
        ),
    ] {
        let append = LeaderBatch {
            base_offset: Offset(9),
            epoch: LeaderEpoch(3),
            timestamp: Timestamp(7),
            content,
        };
        let bytes = batch::encode_batch(&append).unwrap();
        let (found, _) = Batch::parse(&bytes).unwrap();
        assert_eq!(found.next_offset(), append.end_offset());
        assert_eq!(batch::decode_control_records(&found).unwrap(), expected);
        assert_eq!(batch::decode_records(&found).unwrap(), []);
    }
    let mut image = MetadataImage::default();
    image.advance(Offset(9), LeaderEpoch(3));
    let bytes = snapshot::write(&image, &membership, Timestamp(7)).unwrap();
    let read = snapshot::read(&bytes, Offset(10), LeaderEpoch(3)).unwrap();
    assert_eq!((read.image, read.membership), (image, Some(membership)));
}
