//! Prints the topic `greetings` as a member of a consumer group, until Ctrl-C.
//!
//! `cargo run -p milena-client --example consumer -- [HOST:PORT]`

use std::pin::pin;

use futures_util::{StreamExt, TryStreamExt};
use milena_client::client::{Client, ClientOptions};
use milena_client::consumer::{ConsumerOptions, Reset};
use milena_client::group::{GroupConsumer, GroupOptions, Subscription};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let bootstrap = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:9092".to_owned());
    let client = Client::connect(ClientOptions::new(&bootstrap)).await?;
    let topics = Subscription::topics(["greetings"]);
    let options = ConsumerOptions { reset: Reset::Beginning, ..ConsumerOptions::default() };
    let mut consumer = GroupConsumer::join(&client, topics, GroupOptions::new("greeters"), options);

    let interrupt = pin!(tokio::signal::ctrl_c());
    let mut records = consumer.stream().take_until(interrupt);
    while let Some(record) = records.try_next().await? {
        println!("{}", String::from_utf8_lossy(&record.value.unwrap_or_default()));
    }
    drop(records);
    // The last record is processed too.
    consumer.commit().await?;
    Ok(consumer.close().await?)
}
