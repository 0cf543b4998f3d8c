//! Works on the queue `jobs` as a member of the share group `workers`, until Ctrl-C. Create the
//! queue first, with `milena queue create jobs --group workers`.
//!
//! `cargo run -p milena-client --example queue_worker -- [HOST:PORT]`

use std::time::Duration;

use milena_client::client::{Client, ClientOptions};
use milena_client::share::{Acknowledgement, ShareConsumer, ShareOptions, SharedRecord};
use tokio::time::{Instant, timeout_at};

/// A third of the default lock.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let bootstrap = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:9092".to_owned());
    let client = Client::connect(ClientOptions::new(&bootstrap)).await?;
    // A flush waits for the fetches from idle brokers, so they must be short.
    let max_wait = Duration::from_millis(100);
    let options = ShareOptions { max_wait, ..ShareOptions::new("workers") };
    let mut worker = ShareConsumer::join(&client, ["jobs"], options).limit_fetches(1);

    let interrupt = tokio::spawn(tokio::signal::ctrl_c());
    let mut renew_at = Instant::now() + RENEWAL_INTERVAL;
    while !interrupt.is_finished() {
        let jobs = worker.poll(Duration::from_secs(1)).await?;
        for (index, job) in jobs.iter().enumerate() {
            let mut running = tokio::spawn(run(job.clone()));
            let outcome = loop {
                if let Ok(ended) = timeout_at(renew_at, &mut running).await {
                    // A panic counts as a failed attempt.
                    break ended.unwrap_or(Acknowledgement::Release);
                }
                renew_at = Instant::now() + RENEWAL_INTERVAL;
                if let Err(error) = worker.renew(&jobs[index..]).await {
                    eprintln!("a job will run again: {error}");
                }
            };
            worker.acknowledge(job, outcome);
            if let Err(error) = worker.flush().await {
                eprintln!("a job will run again: {error}");
            }
        }
    }
    // Closing returns the jobs that were fetched but not started.
    Ok(worker.close().await?)
}

async fn run(job: SharedRecord) -> Acknowledgement {
    let Ok(text) = str::from_utf8(job.value.as_deref().unwrap_or_default()) else {
        return Acknowledgement::Reject;
    };
    println!("{text} (attempt {})", job.delivery_count);
    match (text, job.delivery_count) {
        ("flaky", 1) => Acknowledgement::Release,
        _ => Acknowledgement::Accept,
    }
}
