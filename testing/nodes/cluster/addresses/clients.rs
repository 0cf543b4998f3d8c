//! The client when an address leads to another broker or cluster.

use milena_client::ClientError;
use milena_client::client::Topics;
use milena_harness::client::connect;
use milena_harness::command::CommandLine;
use milena_protocol::ids::NodeId;

use super::name::Name;
use super::node::Node;

#[tokio::test]
async fn a_connection_to_another_broker_is_dropped() {
    let (mut first, mut second) = (Node::new(), Node::new());
    let name = Name::of(second.port);
    first.start(&[]);
    second.join_as(&first, &name.address);
    first.until_success("cluster health --brokers 2");
    let client = connect(&first.address()).await;
    name.resolve_to(first.port);
    let error = client.broker(NodeId(2)).await.unwrap_err();
    assert!(error.is_retriable() && error.to_string().contains("not broker 2"), "{error}");
    name.resolve_to(second.port);
    client.broker(NodeId(2)).await.unwrap();
}

#[tokio::test]
async fn a_client_stays_with_its_cluster() {
    let (mut own, mut foreign) = (Node::new(), Node::new());
    let name = Name::of(own.port);
    own.start(&[format!("advertised.listeners=PLAINTEXT://{}", name.address)]);
    foreign.start(&[]);
    let connected = connect(&name.address).await;
    let client = connected.apart();
    name.resolve_to(foreign.port);
    let refreshed = client.refresh(Topics::None, false).await;
    assert!(matches!(refreshed, Err(ClientError::Unreachable { .. })), "{refreshed:?}");
    name.resolve_to(own.port);
    let metadata = client.refresh(Topics::None, false).await.unwrap();
    assert_eq!(metadata.cluster_id, connected.metadata().cluster_id);
}
