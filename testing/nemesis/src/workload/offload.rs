//! Tiers the topics of a run, and waits until their records are only in the bucket.

use std::io;
use std::time::{Duration, Instant};

use milena_client::ClientError;
use milena_client::admin::{Admin, OffsetSpec};
use milena_client::client::{Client, ClientOptions};
use milena_client::consumer::Isolation;

use super::settings::{COMPACTED_TOPIC, TOPIC};
use crate::cluster::members::NodeProcesses;

/// Shorter than most faults, so that returning replicas and consumers need the bucket.
const LOCAL_RETENTION: &str = "local.retention.ms=2s";
/// Longer than a transaction that a client has left open holds back the uploads.
const TIMEOUT: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(200);

/// Enables tiered storage for the main and the compacted topic.
pub fn enable(members: &NodeProcesses) -> io::Result<()> {
    members.administer(&["cluster", "features", "upgrade", "milena.version=3"])?;
    let settings = ["--set", "remote.storage.enable=true", "--set", LOCAL_RETENTION];
    members.administer(&[["topic", "alter", TOPIC, COMPACTED_TOPIC], settings].concat())
}

/// Waits until the leaders of the main topic have no record on their disks.
///
/// # Errors
/// After a timeout, with what the last attempt has found.
pub async fn wait(bootstrap: &str) -> Result<(), String> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let obstacle = match count_local_offsets(bootstrap).await {
            Ok(0) => return Ok(()),
            Ok(count) => format!("{count} offsets have not left the disks"),
            Err(error) => error.to_string(),
        };
        if Instant::now() > deadline {
            return Err(obstacle);
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn count_local_offsets(bootstrap: &str) -> Result<i64, ClientError> {
    let admin = Admin::new(Client::connect(ClientOptions::new(bootstrap)).await?);
    let sum = async |spec| -> Result<i64, ClientError> {
        let found = admin.list_offsets(TOPIC, spec, Isolation::ReadUncommitted).await?;
        Ok(found.iter().map(|found| found.offset.0).sum())
    };
    let local_start = sum(OffsetSpec::EarliestLocal).await?;
    Ok(sum(OffsetSpec::Latest).await? - local_start)
}
