//! The producer and the consumer of one partition.
//!
//! Like any client, each stays with its leader until a request fails or is overdue. A former leader
//! that goes on returning empty fetches therefore causes an outage.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use milena_client::connection::Connection;
use milena_client::consumer::Isolation::ReadUncommitted;
use milena_protocol::api::fetch::FetchPartition;
use milena_protocol::ids::{Offset, PartitionIndex, Timestamp};
use milena_protocol::record::builder::{BatchBuilder, BatchOptions};
use tokio::time::sleep;

use super::leaders::{Leader, LeaderTable, PERIOD, TIMEOUT};
use super::log::OutageLog;
use super::topic::TOPIC;
use crate::error::RunResult;
use crate::history::outages::Operation;
use crate::operator::{fetch_request, produce_request};

/// It needs a packet of full size.
const VALUE: [u8; 1_500] = [b'x'; 1_500];
const FETCH_WAIT_MS: i32 = 500;
/// How long a request is awaited although another leader is known.
const OVERDUE: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(super) struct Probe {
    pub partition: PartitionIndex,
    pub leaders: Arc<LeaderTable>,
    pub log: Arc<OutageLog>,
    /// The offset after the last acknowledged record, at which the consumer resumes after an error.
    pub end_offset: Arc<AtomicI64>,
}

impl Probe {
    pub async fn run(self, operation: Operation) {
        loop {
            if let Some(leader) = self.leaders.leader(self.partition) {
                // An error matters only by the time until the next success.
                let _ = self.use_leader(leader, operation).await;
            }
            sleep(PERIOD).await;
        }
    }

    /// Repeats an operation on one connection, until that fails or the leader is elsewhere.
    async fn use_leader(&self, mut leader: Leader, operation: Operation) -> RunResult {
        let connection = self.unless_moved(&leader, self.leaders.open(&leader.address)).await??;
        loop {
            match operation {
                Operation::Write => self.produce(&connection, &leader).await?,
                Operation::Read => self.consume(&connection, &leader).await?,
            }
            sleep(PERIOD).await;
            let latest = self.leaders.leader(self.partition);
            leader = latest.filter(|it| it.address == leader.address).ok_or("the leader moved")?;
        }
    }

    /// Produces until the broker returns an error code.
    async fn produce(&self, connection: &Connection, leader: &Leader) -> RunResult {
        loop {
            let mut batch = BatchBuilder::new(BatchOptions::default());
            let now = Timestamp(UNIX_EPOCH.elapsed()?.as_millis().try_into()?);
            batch.append(now, None, Some(&VALUE), &[]);
            let (topic, timeout_ms) = ((TOPIC, leader.topic_id), TIMEOUT.as_millis().try_into()?);
            let request = produce_request(topic, self.partition, batch.build()?, None, timeout_ms);
            let response = self.unless_moved(leader, connection.ask(&request)).await??;
            let result = response.responses.first().and_then(|it| it.partition_responses.first());
            let Some(result) = result.filter(|it| it.error_code.is_none()) else { return Ok(()) };
            self.end_offset.store(result.base_offset.0 + 1, Ordering::Relaxed);
            self.log.record_success(self.partition.0, Operation::Write);
            sleep(PERIOD).await;
        }
    }

    /// Consumes until the broker returns an error code.
    async fn consume(&self, connection: &Connection, leader: &Leader) -> RunResult {
        let mut fetch_offset = Offset(self.end_offset.load(Ordering::Relaxed));
        loop {
            let partitions = vec![FetchPartition {
                partition: self.partition,
                current_leader_epoch: leader.epoch,
                fetch_offset,
                partition_max_bytes: 1 << 14,
                ..Default::default()
            }];
            let request =
                fetch_request((TOPIC, leader.topic_id), partitions, ReadUncommitted, FETCH_WAIT_MS);
            let response = self.unless_moved(leader, connection.ask(&request)).await??;
            let result = response.responses.first().and_then(|it| it.partitions.first());
            let Some(result) = result.filter(|it| it.error_code.is_none()) else { return Ok(()) };
            if result.records.as_ref().is_some_and(|records| !records.0.is_empty()) {
                fetch_offset = result.high_watermark;
                self.log.record_success(self.partition.0, Operation::Read);
            }
        }
    }

    /// Awaits a request, unless it is overdue and another broker has become the leader.
    async fn unless_moved<T>(
        &self,
        leader: &Leader,
        request: impl Future<Output = T>,
    ) -> RunResult<T> {
        let moved = async {
            sleep(OVERDUE).await;
            while self.leaders.leader(self.partition).is_none_or(|it| it.address == leader.address)
            {
                sleep(PERIOD).await;
            }
        };
        tokio::select! {
            biased;
            response = request => Ok(response),
            () = moved => Err("the leader moved".into()),
        }
    }
}
