//! What the clients of a flood share.

use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use milena_client::admin::Admin;
use milena_client::client::Client;
use milena_client::error::Refused;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{PartitionIndex, Timestamp};
use milena_protocol::record::{BatchBuilder, BatchOptions};
use tokio::runtime::Builder;
use tokio::time::{Instant, sleep_until};

use crate::cluster::access::ClusterAccess;
use crate::error::RunResult;
use crate::history::flood::Tally;
use crate::operator::produce_request;

/// The client ids. A node tells anonymous clients apart by them.
pub(super) const FLOODER: &str = "nemesis-flooder";
pub(super) const BYSTANDER: &str = "nemesis-bystander";
pub(super) const NEWCOMER: &str = "nemesis-newcomer";
pub(super) const TIMEOUT_MS: i32 = 30_000;
/// How much of a delay a paced client makes up for.
const MAX_CATCH_UP: Duration = Duration::from_millis(10);

/// Spreads the steps of a client evenly.
pub(super) struct Pace {
    period: Duration,
    next: Instant,
}

impl Pace {
    pub fn new(period: Duration) -> Self {
        Self { period, next: Instant::now() }
    }

    pub async fn wait(&mut self) {
        let late = self.next.elapsed().saturating_sub(MAX_CATCH_UP);
        if self.next > Instant::now() {
            sleep_until(self.next).await;
        }
        self.next += self.period + late;
    }
}

/// Runs a client on this thread alone, so that no other client of the run delays it.
pub(super) fn run_alone<T>(client: impl Future<Output = RunResult<T>>) -> RunResult<T> {
    Builder::new_current_thread().enable_all().build()?.block_on(client)
}

pub(super) async fn connect(cluster: &ClusterAccess, client_id: &str) -> RunResult<Admin> {
    let mut options = cluster.client_options();
    options.connection.client_id = client_id.into();
    Ok(Admin::new(Client::connect_over(options, cluster.transport()).await?))
}

pub(super) fn count(tally: &mut Tally, code: ErrorCode, units: u32) {
    match code.is_none() {
        true => tally.admitted += units,
        false => *tally.rejected.entry(code.to_string()).or_default() += units,
    }
}

pub(super) fn require_success(code: ErrorCode) -> RunResult {
    Ok(Refused::check(code, None)?)
}

/// Builds a batch of one record.
pub(super) fn build_batch(options: BatchOptions, value: &[u8]) -> RunResult<Bytes> {
    let mut builder = BatchBuilder::new(options);
    builder.append(
        Timestamp(UNIX_EPOCH.elapsed()?.as_millis().try_into()?),
        None,
        Some(value),
        &[],
    );
    Ok(builder.build()?)
}

pub(super) async fn produce(
    client: &Client,
    (topic, partition): (&str, PartitionIndex),
    batch: Bytes,
) -> RunResult<ErrorCode> {
    let id = client.topic(topic, false).await?.id;
    let request = produce_request((topic, id), partition, batch, None, TIMEOUT_MS);
    let response = client.leader(topic, partition).await?.connection.ask(&request).await?;
    let result = response.responses.first().and_then(|it| it.partition_responses.first());
    Ok(result.ok_or("a produce response is empty")?.error_code)
}
