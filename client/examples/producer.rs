//! Produces eleven records to the topic `greetings`.
//!
//! `cargo run -p milena-client --example producer -- [HOST:PORT]`

use milena_client::Compression;
use milena_client::client::{Client, ClientOptions};
use milena_client::producer::{NewRecord, Producer, ProducerOptions};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    // Prints the client's errors, and more with RUST_LOG=milena_client=debug.
    tracing_subscriber::fmt::init();
    let bootstrap = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:9092".to_owned());
    let client = Client::connect(ClientOptions::new(&bootstrap)).await?;
    let options = ProducerOptions { compression: Compression::Lz4, ..ProducerOptions::default() };
    let producer = Producer::new(client, options);

    // The first await queues the record, and the second waits for the broker.
    let delivered = producer.send(NewRecord::new("greetings").value("hello")).await?.await?;
    println!("partition {}, offset {}", delivered.partition, delivered.offset);

    // Records that are only queued share batches. Closing fails if one of them has failed.
    for number in 1..=10 {
        let record = NewRecord::new("greetings").key(format!("user-{number}"));
        producer.send(record.value(format!("hello {number}"))).await?;
    }
    Ok(producer.close().await?)
}
