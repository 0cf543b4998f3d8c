//! A test with a broker of its own, in the test's process.
//!
//! `cargo test -p milena-broker --example embedded`

#![cfg(test)]
#![expect(clippy::disallowed_methods, reason = "a client of the node, not one of its own")]

use milena_broker::embedded::EmbeddedNode;
use milena_client::client::{Client, ClientOptions};
use milena_client::consumer::{Consumer, ConsumerOptions, Start};
use milena_client::producer::{NewRecord, Producer, ProducerOptions};

#[tokio::test]
async fn an_order_can_be_read_back() -> Result<(), Box<dyn std::error::Error>> {
    let directory = tempfile::tempdir()?;
    let node = EmbeddedNode::start(directory.path(), &[])?;
    let client = Client::connect(ClientOptions::new(node.bootstrap_servers())).await?;

    let producer = Producer::new(client.clone(), ProducerOptions::default());
    let delivered = producer.send(NewRecord::new("orders").value("tea")).await?.await?;

    let mut consumer = Consumer::new(&client, ConsumerOptions::default());
    consumer.assign("orders", delivered.partition, Start::Beginning);
    assert_eq!(consumer.recv().await?.value, Some("tea".into()));
    Ok(node.stop()?)
}
