//! Works on the topic `jobs` as a member of the share group `workers`, until Ctrl-C. A new group
//! gets the jobs that are produced after it has started.
//!
//! `cargo run -p milena-client --example queue_worker -- [HOST:PORT]`

use std::time::Duration;

use milena_client::client::{Client, ClientOptions};
use milena_client::share::{Acknowledgement, ShareConsumer, ShareOptions};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let bootstrap = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:9092".to_owned());
    let client = Client::connect(ClientOptions::new(&bootstrap)).await?;
    let mut worker = ShareConsumer::join(&client, ["jobs"], ShareOptions::new("workers"));

    let interrupt = tokio::spawn(tokio::signal::ctrl_c());
    while !interrupt.is_finished() {
        for job in worker.poll(Duration::from_secs(1)).await? {
            let outcome = match str::from_utf8(job.value.as_deref().unwrap_or_default()) {
                Ok(text) => {
                    println!("{text} (attempt {})", job.delivery_count);
                    Acknowledgement::Accept
                }
                // For a failure that a retry can fix, use `Release`.
                Err(_) => Acknowledgement::Reject,
            };
            worker.acknowledge(&job, outcome);
        }
    }
    // Closing sends the last acknowledgements.
    Ok(worker.close().await?)
}
