//! The requests of the operator and the workload. Every topic has one partition.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use milena_admin::brokers::query_all_brokers;
use milena_client::admin::{Admin, ConfigChange, OffsetSpec, Resource};
use milena_client::client::{Client, ClientOptions, Topics};
use milena_client::consumer::Isolation;
use milena_protocol::api::fetch::{FetchPartition, FetchPartitionResponse};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, ProducerId};
use milena_reports::status;
use milena_reports::tier::FlushQuery;
use tokio::time::{Instant, sleep};

use super::model::{Reading, Record};
use super::requests::{fetch_request, produce_request};
use super::responses::{batches_of, succeeded, visible_records};
use super::site::Failure;

pub(super) const PARTITION: PartitionIndex = PartitionIndex(0);
/// The time within which everything must succeed. Every fault ends much earlier.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
/// How long something is tried that may fail.
pub(super) const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);

/// Repeats an attempt until it succeeds, or returns its last error.
pub async fn retry<T>(
    timeout: Duration,
    mut attempt: impl AsyncFnMut() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let (deadline, mut pause) = (Instant::now() + timeout, Duration::from_millis(40));
    loop {
        match attempt().await {
            Err(_) if Instant::now() < deadline => sleep(pause).await,
            result => return result,
        }
        pause = (pause * 2).min(Duration::from_millis(500));
    }
}

pub(super) struct Session {
    pub(super) admin: Admin,
}

impl Session {
    pub(super) fn new(bootstrap: &str) -> Self {
        let mut options = ClientOptions::new(bootstrap);
        options.patience = Duration::from_secs(1);
        options.connection.connect_timeout = Duration::from_secs(1);
        options.connection.request_timeout = Duration::from_secs(4);
        Self { admin: Admin::new(Client::unconnected(options)) }
    }

    /// Waits until the cluster has this many brokers.
    pub(super) async fn wait_for_brokers(&self, count: usize) -> Result<(), Failure> {
        retry(TIMEOUT, async || {
            let found = self.admin.client().refresh(Topics::None, false).await?.brokers.len();
            if found >= count { Ok(()) } else { Err(format!("{found} brokers serve").into()) }
        })
        .await
    }

    /// Sets settings, and deletes those without a value.
    pub(super) async fn alter(
        &self,
        resource: Resource,
        settings: &[(&str, Option<String>)],
    ) -> Result<(), Failure> {
        let change = |(name, value): &(&str, Option<String>)| match value {
            Some(value) => ConfigChange::Set((*name).to_owned(), value.clone()),
            None => ConfigChange::Delete((*name).to_owned()),
        };
        let changes: Vec<ConfigChange> = settings.iter().map(change).collect();
        retry(TIMEOUT, async || Ok(self.admin.alter_configs(&resource, &changes, false).await?))
            .await
    }

    /// Sends a batch once, and returns its base offset.
    pub(super) async fn produce(
        &self,
        topic: &str,
        transactional_id: Option<&str>,
        batch: Bytes,
    ) -> Result<i64, Failure> {
        let client = self.admin.client();
        let produce = async {
            let id = client.topic(topic, false).await?.id;
            let request = produce_request((topic, id), PARTITION, batch, transactional_id, 1_000);
            let response = client.leader(topic, PARTITION).await?.connection.ask(&request).await?;
            let mut results = response.responses.iter().flat_map(|it| &it.partition_responses);
            let result = results.next().ok_or("Produce returns no partition")?;
            succeeded("Produce", result.error_code).map(|()| result.base_offset.0)
        };
        produce.await.inspect_err(|_| client.forget(&[topic]))
    }

    async fn fetch(
        &self,
        topic: &str,
        offset: i64,
        isolation: Isolation,
    ) -> Result<FetchPartitionResponse, Failure> {
        let client = self.admin.client();
        let wanted = FetchPartition {
            partition: PARTITION,
            fetch_offset: Offset(offset),
            partition_max_bytes: 1 << 20,
            ..FetchPartition::default()
        };
        let topic_id = client.topic(topic, false).await?.id;
        let request = fetch_request((topic, topic_id), vec![wanted], isolation, 100);
        let response = client.leader(topic, PARTITION).await?.connection.ask(&request).await?;
        let found = response.responses.into_iter().flat_map(|it| it.partitions).next();
        Ok(found.ok_or("Fetch returns no partition")?)
    }

    /// Returns the offset of a producer's next marker, if it appears soon.
    pub(super) async fn find_marker(
        &self,
        topic: &str,
        mut from: i64,
        producer: ProducerId,
    ) -> Option<i64> {
        loop {
            let response = self.fetch(topic, from, Isolation::ReadUncommitted).await.ok()?;
            let last = batches_of(&response).last()?;
            let marker = batches_of(&response)
                .find(|it| it.attributes().is_control() && it.producer_id() == producer);
            if let Some(marker) = marker {
                return Some(marker.base_offset().0);
            }
            from = last.next_offset().0;
        }
    }

    /// Reads the committed records from `start` on, once the log has reached `end`. With
    /// `is_settled`, also waits until no transaction is open below it.
    pub(super) async fn read(
        &self,
        topic: &str,
        Range { start, end }: Range<i64>,
        is_settled: bool,
    ) -> Result<Reading, Failure> {
        let mut reading = Reading { end: start, ..Reading::default() };
        let read = async || {
            self.admin.client().forget(&[topic]);
            loop {
                let from = reading.end;
                let response = self.fetch(topic, from, Isolation::ReadCommitted).await?;
                if response.error_code == ErrorCode::OFFSET_OUT_OF_RANGE {
                    let (spec, isolation) = (OffsetSpec::Earliest, Isolation::ReadUncommitted);
                    let starts = self.admin.list_offsets(topic, spec, isolation).await?;
                    reading.end = starts.iter().map(|it| it.offset.0).fold(from, i64::max);
                } else {
                    succeeded(&format!("Fetch at offset {from}"), response.error_code)?;
                    add_committed(&mut reading, &response)?;
                    let (stable, committed) =
                        (response.last_stable_offset, response.high_watermark);
                    if reading.end >= stable.0
                        && end <= if is_settled { stable } else { committed }.0
                    {
                        return Ok(());
                    }
                }
                if reading.end == from {
                    return Err(format!("nothing is readable from offset {from} to {end}").into());
                }
            }
        };
        retry(TIMEOUT, read).await?;
        Ok(reading)
    }

    /// Does what `milena tier flush` does, for a cluster with these tiered topics.
    pub(super) async fn flush(&self, topics: &[&str], timeout: Duration) -> Result<(), Failure> {
        let (mut targets, mut done) = (BTreeMap::new(), BTreeSet::new());
        retry(timeout, async || {
            let query = async |node| status::query(&self.admin, node, &FlushQuery(None)).await;
            let reports = query_all_brokers(&self.admin, query).await?;
            let mut reasons: Vec<String> = reports.failures.into_iter().map(|it| it.1).collect();
            for (_, report) in reports.responses {
                let report = report.ok_or("a broker cannot flush")?;
                reasons.extend(report.unsaved);
                for (name, topic) in report.topics {
                    let Some(led) = topic.led.get(&PARTITION.0) else { continue };
                    let target = *targets.entry(name.clone()).or_insert(led.committed_end);
                    if led.uploaded_end >= target {
                        done.insert(name);
                    } else if !done.contains(&name) {
                        reasons.push(format!("{name}: {led:?}"));
                    }
                }
            }
            if reasons.is_empty() && topics.iter().all(|topic| done.contains(*topic)) {
                return Ok(());
            }
            Err(format!("the flush ends only for {done:?}: {}", reasons.join("; ")).into())
        })
        .await
    }
}

/// Skips markers and aborted transactions, as a consumer does.
fn add_committed(reading: &mut Reading, response: &FetchPartitionResponse) -> Result<(), Failure> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    for (batch, records) in visible_records(response)? {
        for record in records {
            let record = record?;
            let offset = batch.base_offset().0 + i64::from(record.offset_delta);
            let read = Record {
                key: text(record.key.unwrap_or_default()),
                value: record.value.map(text),
                timestamp: batch.base_timestamp().0 + record.timestamp_delta,
            };
            reading.records.extend((offset >= reading.end).then_some((offset, read)));
        }
        reading.end = reading.end.max(batch.next_offset().0);
    }
    Ok(())
}
