//! Produces ten records to the topic `greetings`.
//!
//! `cargo run -p milena-client --example producer -- [HOST:PORT]`

use milena_client::client::{Client, ClientOptions};
use milena_client::producer::{NewRecord, Producer, ProducerOptions};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let bootstrap = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:9092".to_owned());
    let client = Client::connect(ClientOptions::new(&bootstrap)).await?;
    let producer = Producer::new(client, ProducerOptions::default());

    // Send all records before waiting for any, so that they can share a batch.
    let mut deliveries = Vec::new();
    for number in 1..=10 {
        let record = NewRecord::new("greetings")
            .key(format!("user-{number}"))
            .value(format!("hello {number}"));
        deliveries.push(producer.send(record).await?);
    }
    for delivery in deliveries {
        let delivered = delivery.wait().await?;
        println!("partition {}, offset {}", delivered.partition, delivered.offset);
    }

    producer.close().await;
    Ok(())
}
