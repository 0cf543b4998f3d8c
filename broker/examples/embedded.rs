//! Embeds a broker in an application: starts it, produces and consumes a record, and stops it.
//!
//! `cargo run -p milena-broker --example embedded`

#![expect(clippy::disallowed_methods, reason = "a client of the node, not one of its own")]

use std::error::Error;
use std::time::{Duration, Instant};

use milena_broker::embedded::EmbeddedNode;
use milena_client::client::{Client, ClientOptions};
use milena_client::consumer::{Consumer, ConsumerOptions, Start};
use milena_client::producer::{NewRecord, Producer, ProducerOptions};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let directory = std::env::temp_dir().join(format!("milena-example-{}", std::process::id()));
    let began = Instant::now();
    let node = EmbeddedNode::start(&directory, &[])?;
    println!("{} serves after {:?}", node.bootstrap_servers(), began.elapsed());

    let client = Client::connect(ClientOptions::new(node.bootstrap_servers())).await?;
    let producer = Producer::new(client.clone(), ProducerOptions::default());
    producer.send(NewRecord::new("greetings").value("hello")).await?.wait().await?;
    let mut consumer = Consumer::new(&client, ConsumerOptions::default());
    consumer.assign("greetings", 0.into(), Start::Beginning);
    for record in consumer.poll(Duration::from_secs(5)).await? {
        println!("{:?}", record.value);
    }

    let began = Instant::now();
    node.stop()?;
    println!("stopped after {:?}", began.elapsed());
    std::fs::remove_dir_all(&directory)?;
    Ok(())
}
