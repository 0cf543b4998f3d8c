use std::net::Ipv4Addr;
use std::sync::Arc;

use milena_cluster::metadata::delta::MetadataDelta;
use milena_cluster::metadata::image::{ConfigResource, MetadataImage};
use milena_protocol::acl::AclOperation;
use milena_protocol::api::ApiKey;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp, Uuid};
use milena_protocol::metadata_record::{
    ClientQuotaEntity, ClientQuotaRecord, ConfigRecord, DelegationTokenRecord, FeatureLevelRecord,
    MetadataRecord, PartitionChangeRecord, PartitionRecord, RemoveDelegationTokenRecord,
    RemoveTopicRecord, TopicRecord, UserScramCredentialRecord,
};
use serde_json::json;

use super::*;
use crate::security::{Principal, Requester};

const ORDERS: Uuid = Uuid::from_u128(1);
const NEW: Uuid = Uuid::from_u128(2);

fn partition(topic_id: Uuid, index: i32) -> MetadataRecord {
    let partition_id = PartitionIndex(index);
    PartitionRecord { topic_id, partition_id, ..Default::default() }.into()
}

/// Metadata with the topic `orders` and a token.
fn image() -> MetadataImage {
    let mut delta = MetadataDelta::new(&Arc::new(MetadataImage::default()));
    let token = DelegationTokenRecord { token_id: "t1".into(), ..Default::default() };
    let topic = TopicRecord { name: "orders".into(), topic_id: ORDERS };
    let records = [topic.into(), partition(ORDERS, 0), token.into()];
    for (offset, record) in (0..).zip(&records) {
        delta.replay(Offset(offset), LeaderEpoch(1), record).unwrap();
    }
    delta.finish().0
}

fn reported(records: &[MetadataRecord]) -> Vec<(String, String)> {
    let changes = changes_in(&image(), records).into_iter();
    changes.map(|AuditedChange { resource, change }| (resource, change)).collect()
}

fn pair(resource: &str, change: &str) -> (String, String) {
    (resource.to_owned(), change.to_owned())
}

/// The audit log names the changed topic, without a line for each of thousands of partitions.
#[test]
fn partitions_are_summed_up_by_topic() {
    let moved = |index| {
        let partition_id = PartitionIndex(index);
        PartitionChangeRecord { topic_id: ORDERS, partition_id, ..Default::default() }.into()
    };
    let new = TopicRecord { name: "new".into(), topic_id: NEW };
    let records =
        [partition(ORDERS, 1), new.into(), partition(NEW, 0), partition(NEW, 1), moved(0)];
    assert_eq!(
        reported(&records),
        [
            pair("TOPIC:LITERAL:new", "created with 2 partitions"),
            pair("TOPIC:LITERAL:orders", "1 partition added"),
            pair("TOPIC:LITERAL:orders", "leaders or replicas changed in partitions 0"),
        ]
    );
    let deleted = RemoveTopicRecord { topic_id: ORDERS };
    assert_eq!(reported(&[deleted.into()]), [pair("TOPIC:LITERAL:orders", "deleted")]);
}

#[test]
fn changes_have_no_secrets() {
    let config = |resource_type, resource_name: &str, name: &str| {
        let (resource_name, name) = (resource_name.into(), name.into());
        ConfigRecord { resource_type, resource_name, name, value: Some("5".into()) }.into()
    };
    let credential = UserScramCredentialRecord {
        name: "alice".into(),
        mechanism: 2,
        salt: b"5".to_vec().into(),
        stored_key: b"5".to_vec().into(),
        server_key: b"5".to_vec().into(),
        iterations: 5,
    };
    let records = [
        config(ConfigResource::TOPIC, "orders", "retention.ms"),
        config(ConfigResource::BROKER, "", "ssl.key.password"),
        config(ConfigResource::BROKER, "1", "listener.name.a.plain.sasl.jaas.config"),
        config(ConfigResource::BROKER, "1", "unknown.key"),
        credential.into(),
    ];
    assert_eq!(
        reported(&records),
        [
            pair("TOPIC:LITERAL:orders", "retention.ms=5"),
            pair("BROKER:*", "ssl.key.password=[hidden]"),
            pair("BROKER:1", "listener.name.a.plain.sasl.jaas.config=[hidden]"),
            pair("BROKER:1", "unknown.key=[hidden]"),
            pair("USER:LITERAL:User:alice", "SCRAM-SHA-512 password set"),
        ]
    );
}

#[test]
fn quotas_features_and_tokens_are_reported() {
    let entity = |kind: &str, name: Option<&str>| ClientQuotaEntity {
        entity_type: kind.into(),
        entity_name: name.map(Into::into),
    };
    let quota = ClientQuotaRecord {
        entity: vec![entity("user", Some("alice")), entity("client-id", None)],
        key: "producer_byte_rate".into(),
        value: 1024.0,
        remove: false,
    };
    let token = |id: &str| DelegationTokenRecord {
        token_id: id.into(),
        owner: "User:alice".into(),
        expiration_timestamp: Timestamp(0),
        ..Default::default()
    };
    let feature = FeatureLevelRecord { name: "group.version".into(), feature_level: 1 };
    let records = [
        quota.into(),
        feature.into(),
        token("t1").into(),
        token("t2").into(),
        RemoveDelegationTokenRecord { token_id: "t1".into() }.into(),
    ];
    assert_eq!(
        reported(&records),
        [
            pair("QUOTA:user=alice,client-id=<default>", "producer_byte_rate=1024"),
            pair("CLUSTER:LITERAL:kafka-cluster", "group.version=1"),
            pair("DELEGATION_TOKEN:LITERAL:t1", "expires at 1970-01-01T00:00:00Z"),
            pair(
                "DELEGATION_TOKEN:LITERAL:t2",
                "created for User:alice, expires at 1970-01-01T00:00:00Z"
            ),
            pair("DELEGATION_TOKEN:LITERAL:t1", "removed"),
        ]
    );
}

fn event(principal: &str, deed: AuditedDeed) -> AuditEvent {
    let requester =
        Requester { principal: Principal::user(principal), address: Ipv4Addr::LOCALHOST.into() };
    let origin = RequestOrigin { requester: &requester, api: ApiKey::Produce.into() };
    AuditEvent::new(Timestamp(0), origin, deed)
}

/// Consumers of the audit topic rely on these fields.
#[test]
fn an_event_is_a_json_object() {
    let denied = AuditedDeed::Denied {
        operation: AclOperation::Write,
        resource: "TOPIC:LITERAL:orders".to_owned(),
        rule: "no entry allows it".to_owned(),
        repeated: 3,
    };
    let written = event("bob", denied).to_json(NodeId(7));
    assert_eq!(
        serde_json::from_str::<serde_json::Value>(&written).unwrap(),
        json!({
            "time": "1970-01-01T00:00:00Z", "node": 7, "event": "denied", "principal": "User:bob",
            "host": "127.0.0.1", "api": "Produce", "operation": "WRITE",
            "resource": "TOPIC:LITERAL:orders", "rule": "no entry allows it", "repeated": 3,
        })
    );
    let changed = AuditedDeed::Changed(AuditedChange::new("BROKER:1".to_owned(), "unregistered"));
    let written = event("bob", changed).to_json(NodeId(7));
    assert!(written.ends_with(r#""resource":"BROKER:1","change":"unregistered"}"#), "{written}");
}

/// A name must not be able to control a reader's terminal, forge a line, or fill the topic.
#[test]
fn texts_of_clients_stay_texts() {
    let name = "ä\n\"\u{1b}[2J\u{9b}2J\u{202e}\u{10ffff}";
    let changed = AuditedDeed::Changed(AuditedChange::new("x".repeat(5000), "deleted"));
    let written = event(name, changed).to_json(NodeId(1));
    assert!(written.chars().all(|letter| letter == 'ä' || letter == '…' || letter.is_ascii()));
    assert!(!written.contains(char::is_control), "{written}");
    assert!(written.len() < 2000);
    let read: serde_json::Value = serde_json::from_str(&written).unwrap();
    assert_eq!(read["principal"], format!("User:{name}"));
}

#[test]
fn a_collector_gets_the_fields_of_the_topic_escaped() {
    let record = event("bob\n\u{1b}", AuditedDeed::Suppressed { count: 3 }).to_log_record();
    let message = record.to_message();
    assert_eq!(message["eventName"], "milena.audit.suppressed");
    assert_eq!(message["severityText"], "WARN");
    let attributes = message["attributes"].as_array().unwrap();
    assert_eq!(attributes.len(), 5, "{message}");
    for expected in [
        json!({ "key": "principal", "value": { "stringValue": "User:bob\\u000a\\u001b" } }),
        json!({ "key": "count", "value": { "intValue": "3" } }),
    ] {
        assert!(attributes.contains(&expected), "{message}");
    }
}

/// An unwritable topic must neither block requests nor exhaust memory.
#[test]
fn events_beyond_the_queue_are_counted() {
    let metrics = Metrics::new();
    let audit = AuditLog::with_queue(metrics.clone(), usize::MAX);
    let requester = Requester::anonymous(Ipv4Addr::LOCALHOST.into());
    let origin = RequestOrigin { requester: &requester, api: ApiKey::DeleteTopics.into() };
    for _ in 0..MAX_WAITING + 2 {
        audit.changed(origin, AuditedChange::of_cluster("changed"));
    }
    assert_eq!(metrics.lost_audit_events(), 2);
    assert_eq!(audit.take_events().unwrap().len(), MAX_WAITING);
}
