//! A node embedded in another application.

#![expect(clippy::disallowed_methods, reason = "a client of the node, not one of its own")]

use std::time::Duration;

use milena_broker::embedded::EmbeddedNode;
use milena_client::admin::{Admin, ScramMechanism, UserChange};
use milena_client::client::{Client, ClientOptions};
use milena_client::connection::Transport;
use milena_client::consumer::{Consumer, ConsumerOptions, Start};
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_client::security::Security;
use milena_protocol::api::metadata::MetadataRequest;

/// A program could not start a node again on the data of one that it has stopped, or would read
/// other records than it wrote.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_starts_stops_and_keeps_its_records() {
    let directory = tempfile::tempdir().unwrap();
    let node = EmbeddedNode::start(directory.path(), &["num.partitions=1"]).unwrap();
    let client = Client::connect(ClientOptions::new(node.bootstrap_servers())).await.unwrap();
    let producer = Producer::new(client, ProducerOptions::default());
    let delivery = producer.send(NewRecord::new("kept").value("one")).await.unwrap();
    delivery.wait().await.unwrap();
    node.stop().unwrap();

    let node = EmbeddedNode::start(directory.path(), &[]).unwrap();
    let client = Client::connect(ClientOptions::new(node.bootstrap_servers())).await.unwrap();
    let mut consumer = Consumer::new(&client, ConsumerOptions::default());
    consumer.assign("kept", 0.into(), Start::Beginning);
    let records = consumer.poll(Duration::from_secs(30)).await.unwrap();
    let values: Vec<_> = records.iter().map(|record| record.value.as_deref()).collect();
    assert_eq!(values, [Some(&b"one"[..])]);
}

#[tokio::test(flavor = "multi_thread")]
async fn sessions_end_with_their_own_password_only() {
    let directory = tempfile::tempdir().unwrap();
    let users = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(users.path(), "admin:secret\nalice:old\n").unwrap();
    let login = |user: &str, password: &str| {
        format!(
            "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"{user}\" \
             password=\"{password}\";"
        )
    };
    let of_node = login("admin", "secret");
    let settings = [
        "listeners=SASL_PLAINTEXT://127.0.0.1:0",
        "sasl.enabled.mechanisms=SCRAM-SHA-256",
        "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256",
        &format!("listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config={of_node}"),
        &format!("initial.users.file={}", users.path().display()),
    ];
    let node = EmbeddedNode::start(directory.path(), &settings).unwrap();
    let client = async |user: &str, password: &str| {
        let properties = [
            ("security.protocol", "SASL_PLAINTEXT".to_owned()),
            ("sasl.mechanism", "SCRAM-SHA-256".to_owned()),
            ("sasl.jaas.config", login(user, password)),
        ];
        let properties = properties.into_iter().map(|(key, value)| (key.to_owned(), value));
        let security = Security::from_properties(&properties.collect()).unwrap();
        let transport = Transport { security, ..Transport::default() };
        let options = ClientOptions::new(node.bootstrap_servers());
        Client::connect_over(options, transport).await.unwrap()
    };
    let admin = Admin::new(client("admin", "secret").await);
    let alter = async |change| {
        let changed = admin.alter_users(&[change]).await.unwrap();
        assert!(changed.iter().all(|(_, result)| result.is_ok()), "{changed:?}");
    };
    let remove = |mechanism| UserChange::Remove { user: "alice".to_owned(), mechanism };

    let alice = client("alice", "old").await.any().await.unwrap();
    let request = MetadataRequest::default();
    alter(UserChange::set_password("alice", ScramMechanism::Sha512, "new")).await;
    alter(remove(ScramMechanism::Sha512)).await;
    alice.ask(&request).await.unwrap();
    alter(remove(ScramMechanism::Sha256)).await;
    // The old session must not carry over to a new user with the same name.
    alter(UserChange::set_password("alice", ScramMechanism::Sha256, "other")).await;
    alice.ask(&request).await.unwrap_err();
    client("alice", "other").await.any().await.unwrap().ask(&request).await.unwrap();
}

/// A program that misspells a setting would run with another configuration than it asked for.
#[test]
fn a_wrong_setting_is_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let error = EmbeddedNode::start(directory.path(), &["num.partitions=none"]).unwrap_err();
    assert!(error.to_string().contains("num.partitions"), "{error}");
}
