//! Copies the topic `greetings` to `shouts` in upper case, exactly once, until Ctrl-C.
//!
//! `cargo run -p milena-client --example exactly_once -- [HOST:PORT]`

use std::time::Duration;

use milena_client::client::{Client, ClientOptions};
use milena_client::group::Subscription;
use milena_client::pipeline::{Pipeline, PipelineOptions};
use milena_client::producer::NewRecord;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let bootstrap = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:9092".to_owned());
    let client = Client::connect(ClientOptions::new(&bootstrap)).await?;
    let topics = Subscription::topics(["greetings"]);
    let mut pipeline = Pipeline::start(&client, topics, PipelineOptions::new("shouters")).await?;

    let interrupt = tokio::spawn(tokio::signal::ctrl_c());
    while !interrupt.is_finished() {
        let mut shouts = Vec::new();
        for greeting in pipeline.poll(Duration::from_secs(1)).await? {
            let text = greeting.value.unwrap_or_default().to_ascii_uppercase();
            shouts.push(NewRecord::new("shouts").value(text));
        }
        // If the transaction is aborted, the next poll returns the same greetings.
        pipeline.commit(shouts).await?;
    }
    Ok(pipeline.close().await?)
}
