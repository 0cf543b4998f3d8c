//! The topic of a cycle, with the outcome of every write to it. Each record is sent only once.

use std::time::{Duration, Instant, SystemTime};

use milena_client::ClientError;
use milena_client::Refused;
use milena_client::admin::{Admin, NewTopic};
use milena_client::consumer::Isolation;
use milena_protocol::api::fetch::{FetchPartition, FetchPartitionResponse};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, Timestamp};
use milena_protocol::record::builder::{BatchBuilder, BatchOptions};

use super::owner::{Owner, only, tolerate};
use crate::error::RunResult;
use crate::history::writes::{PartitionWrites, WriteOutcome};
use crate::operator::{fetch_request, produce_request, visible_records};

pub(super) const PARTITIONS: usize = 2;
const PRODUCE_TIMEOUT_MS: i32 = 5_000;
const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// An offset in each partition.
pub(super) type Offsets = [i64; PARTITIONS];

pub(super) struct CheckedTopic<'a> {
    owner: &'a Owner<'a>,
    pub(super) name: String,
    writes: [PartitionWrites; PARTITIONS],
    next_number: u64,
    /// Up to where trims have been requested.
    pub(super) starts: Offsets,
}

impl<'a> CheckedTopic<'a> {
    /// Creates it in place of the topics of earlier cycles.
    pub(super) fn create(owner: &'a Owner<'a>, topic: NewTopic) -> RunResult<Self> {
        owner.step("creations", async || {
            owner.delete_others(&topic.name).await?;
            let created = owner.admin.create_topics(std::slice::from_ref(&topic), false).await;
            tolerate(ErrorCode::TOPIC_ALREADY_EXISTS, created.and_then(only))
        })?;
        let (writes, next_number, starts) = Default::default();
        Ok(Self { owner, name: topic.name, writes, next_number, starts })
    }

    pub(super) fn ends(&self) -> Offsets {
        self.writes.each_ref().map(PartitionWrites::end)
    }

    /// Writes this many records to each partition, and fails unless all are acknowledged.
    pub(super) async fn write(&mut self, count: usize) -> RunResult {
        for index in (0..PARTITIONS).cycle().take(count * PARTITIONS) {
            if !self.offer(index, 0).await? {
                return Err("the namespace is full".into());
            }
        }
        Ok(())
    }

    /// Sends one record, and returns whether the namespace had room for it.
    pub(super) async fn offer(&mut self, index: usize, padding_bytes: usize) -> RunResult<bool> {
        let (client, partition) = (self.owner.admin.client(), PartitionIndex(index as i32));
        let (name, number) = (self.name.as_str(), self.next_number);
        self.next_number += 1;
        let now = Timestamp(SystemTime::UNIX_EPOCH.elapsed()?.as_millis().try_into()?);
        let value = format!("{number}{}", " ".repeat(padding_bytes));
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.append(now, None, Some(value.as_bytes()), &[]);
        let send = async || -> RunResult<WriteOutcome> {
            let topic = (name, client.topic(name, false).await?.id);
            let request =
                produce_request(topic, partition, batch.build()?, None, PRODUCE_TIMEOUT_MS);
            let response = client.leader(name, partition).await?.connection.ask(&request).await?;
            let mut results = response.responses.iter().flat_map(|it| &it.partition_responses);
            let result = results.next().ok_or("Produce returns no partition")?;
            if result.error_code == ErrorCode::POLICY_VIOLATION {
                return Ok(WriteOutcome::Rejected);
            }
            Refused::check(result.error_code, None)?;
            Ok(WriteOutcome::Stored(result.base_offset.0))
        };
        let outcome = send().await.inspect_err(|_| client.forget(&[name]));
        self.writes[index].note(number, *outcome.as_ref().unwrap_or(&WriteOutcome::Unknown));
        Ok(outcome? != WriteOutcome::Rejected)
    }

    pub(super) async fn trim(&mut self, before: Offsets) -> RunResult {
        self.starts = before;
        for (index, offset) in (0..).map(PartitionIndex).zip(before) {
            self.owner.admin.delete_records(&self.name, index, Some(Offset(offset))).await?;
        }
        Ok(())
    }

    /// Checks the records that have not been trimmed.
    pub(super) async fn verify(&mut self, reader: &Admin) -> RunResult {
        self.verify_as(reader, &self.name.clone(), self.starts).await
    }

    /// Checks the records of this topic or its copy, from `starts` on.
    ///
    /// # Errors
    /// When a partition ends too early, as that of a deposed leader may.
    pub(super) async fn verify_as(
        &mut self,
        reader: &Admin,
        name: &str,
        starts: Offsets,
    ) -> RunResult {
        for (index, (writes, start)) in (0..).zip(self.writes.iter_mut().zip(starts)) {
            let read = read(reader, name, PartitionIndex(index), start, writes.end()).await;
            let read = read.inspect_err(|_| reader.client().forget(&[name]))?;
            for violation in writes.check(start, &read) {
                self.owner.report(format!("{name}-{index}: {violation}"));
            }
        }
        Ok(())
    }
}

/// Returns the offset and the number of each committed record, which must reach `end`.
async fn read(
    reader: &Admin,
    name: &str,
    partition: PartitionIndex,
    start: i64,
    end: i64,
) -> RunResult<Vec<(i64, u64)>> {
    let (mut read, mut next, began) = (Vec::new(), start, Instant::now());
    loop {
        let (from, response) = (next, fetch(reader, name, partition, next).await?);
        for (batch, records) in visible_records(&response).map_err(|error| error.to_string())? {
            for record in records {
                let record = record?;
                let value = String::from_utf8_lossy(record.value.unwrap_or_default());
                let offset = batch.base_offset().0 + i64::from(record.offset_delta);
                read.push((offset, value.trim_end().parse().unwrap_or(u64::MAX)));
            }
            next = batch.next_offset().0;
        }
        if next >= end.max(response.high_watermark.0) {
            return Ok(read);
        }
        // A fetch also returns nothing if the bucket responds later than its wait ends.
        if next <= from && (next >= response.high_watermark.0 || began.elapsed() > READ_TIMEOUT) {
            return Err(format!("{name}-{partition} ends at offset {next}, not at {end}").into());
        }
    }
}

/// Sends one fetch to the leader.
pub(super) async fn fetch(
    reader: &Admin,
    name: &str,
    partition: PartitionIndex,
    offset: i64,
) -> Result<FetchPartitionResponse, ClientError> {
    let client = reader.client();
    let send = async {
        let wanted = FetchPartition {
            partition,
            fetch_offset: Offset(offset),
            partition_max_bytes: 1 << 20,
            ..FetchPartition::default()
        };
        let topic = (name, client.topic(name, false).await?.id);
        let request = fetch_request(topic, vec![wanted], Isolation::ReadCommitted, 200);
        let response = client.leader(name, partition).await?.connection.ask(&request).await?;
        let found = response.responses.into_iter().flat_map(|it| it.partitions).next();
        let code = found.as_ref().map_or(ErrorCode::UNKNOWN_SERVER_ERROR, |it| it.error_code);
        let what = format!("a fetch of {name}-{partition} at offset {offset}");
        found.filter(|_| code.is_none()).ok_or_else(|| Refused { code, message: None }.of(what))
    };
    send.await.inspect_err(|_| client.forget(&[name]))
}
