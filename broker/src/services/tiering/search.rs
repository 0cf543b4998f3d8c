//! Finds records of a partition by timestamp, and timestamps by offset, in both tiers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use milena_cluster::configs::broker_keys;
use milena_cluster::tier::{Manifest, TierObject};
use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use milena_protocol::record::Batch;
use milena_protocol::record::run::Batches;
use milena_replication::replicas::partition::Partition;
use milena_storage::{
    AbortedTransaction, FoundOffset, LogReader, ReadError, ReadLimit, StorageError, remote_batches,
};

use super::error::TieringError;
use super::remote_log::RemoteLog;
use super::state::Tiering;

/// The size of the batches that are searched for the first record that a consumer would see.
const AGE_SEARCH_BYTES: usize = 1 << 20;
/// How many partitions of one request are searched in the bucket at a time.
const CONCURRENT_REMOTE_SEARCHES: usize = 64;

#[derive(Clone, Copy, Debug)]
pub enum Wanted {
    /// The first record at or after a timestamp.
    AtLeast(Timestamp),
    /// The first record with the largest timestamp.
    Largest,
}

/// A search of one partition, among the records before `upper`.
pub struct TimestampSearch {
    pub partition: Arc<Partition>,
    pub wanted: Wanted,
    pub upper: Offset,
}

impl Tiering {
    /// Finds the first record at or after a timestamp and before `upper`.
    ///
    /// # Errors
    /// If a tier cannot be read within `remote.list.offsets.request.timeout.ms`.
    pub async fn offset_for_timestamp(
        &self,
        partition: &Partition,
        timestamp: Timestamp,
        upper: Offset,
    ) -> Result<Option<FoundOffset>, ReadError> {
        let found = self.search(partition, Wanted::AtLeast(timestamp), upper).await?;
        Ok(found.filter(|found| found.offset < upper))
    }

    /// Runs searches in both tiers, and returns their results in order.
    pub async fn search_all(
        &self,
        searches: Vec<TimestampSearch>,
    ) -> Vec<Result<Option<FoundOffset>, ReadError>> {
        let mut results = Vec::with_capacity(searches.len());
        if searches.is_empty() {
            return results;
        }
        let mut locals = search_disks(&searches).await.into_iter();
        let mut in_bucket = Vec::new();
        for TimestampSearch { partition, wanted, upper } in searches {
            let below = move |found: Option<FoundOffset>| found.filter(|it| it.offset < upper);
            let found = locals.next().flatten().unwrap_or(Err(StorageError::Deleted.into()));
            if let Ok(local) = found
                && partition.is_only_remote(partition.reader().offsets().log_start_offset)
            {
                let position = results.len();
                in_bucket.push(async move {
                    (position, self.add_remote(&partition, wanted, local).await.map(below))
                });
            }
            results.push(found.map(below));
        }
        // Round trips to the store, and its timeouts, must not add up over the partitions.
        let mut remote = stream::iter(in_bucket).buffer_unordered(CONCURRENT_REMOTE_SEARCHES);
        while let Some((position, found)) = remote.next().await {
            results[position] = found;
        }
        results
    }

    /// Returns the end of the records in the bucket, with the leader epoch of the last one; `None`
    /// if it has none, or its manifest has not been read yet.
    pub fn tiered_end(&self, partition: &Partition) -> Option<(Offset, LeaderEpoch)> {
        partition.reader().uploaded_end()?;
        let manifest = self.find(partition)?.manifest().filter(|it| !it.objects.is_empty())?;
        Some((manifest.end_offset, manifest.epoch_at(manifest.end_offset.plus(-1))))
    }

    /// Returns the timestamp of the first record from `from` on and before `upper` that a consumer
    /// sees. It never waits for the store: until the record is in memory, the result is the largest
    /// timestamp of its object, which is later by at most the time that the object spans. May
    /// block on the disk.
    ///
    /// # Errors
    /// If the log cannot be read, or the manifest has not been read yet.
    pub fn first_timestamp_from(
        self: &Arc<Self>,
        partition: &Partition,
        (from, upper): (Offset, Offset),
        hides_aborted: bool,
    ) -> Result<Option<Timestamp>, ReadError> {
        let reader = partition.reader();
        let from = from.max(reader.offsets().log_start_offset);
        let Some(log) = self.find(partition).filter(|_| partition.is_only_remote(from)) else {
            let is_hidden = |batch: &Batch<'_>| {
                let aborted =
                    || reader.aborted_transactions(batch.base_offset(), batch.next_offset());
                hides_aborted
                    && batch.attributes().is_transactional()
                    && is_among(batch, &aborted())
            };
            return Ok(reader.first_record_from(from, upper, is_hidden)?.map(|it| it.timestamp));
        };
        let limit = ReadLimit::new(upper, AGE_SEARCH_BYTES);
        if let Some(found) = self.read_cached(&log, from, limit) {
            let aborted = found.aborted.filter(|_| hides_aborted).unwrap_or_default();
            let first = Batches::new(&found.slice.records)
                .filter(|batch| !batch.attributes().is_control() && !is_among(batch, &aborted))
                .find_map(|batch| remote_batches::find_record(&batch, from, Timestamp(i64::MIN)));
            if let Some((_, timestamp)) = first {
                return Ok(Some(timestamp));
            }
            if Batches::new(&found.slice.records).any(|batch| batch.next_offset() >= upper) {
                return Ok(None);
            }
        } else {
            self.load_in_background(&log, from, limit, Duration::ZERO);
        }
        let manifest = log.manifest().unwrap_or_default();
        let object = manifest.objects_from(from).iter().find(|it| it.records_bytes > 0);
        let unknown =
            || TieringError::Log("the manifest is being read".to_owned()).to_read_error(from);
        object.map(|object| Some(object.max_timestamp)).ok_or_else(unknown)
    }

    async fn search(
        &self,
        partition: &Partition,
        wanted: Wanted,
        upper: Offset,
    ) -> Result<Option<FoundOffset>, ReadError> {
        // The disk comes first, so that records that leave it meanwhile are found in the bucket.
        let reader = partition.reader().clone();
        let local = partition.gate().spawn(move || search_local(&reader, wanted, upper)).await;
        // The task is lost only when the broker stops.
        let local = local.unwrap_or(Err(StorageError::Deleted.into()))?;
        self.add_remote(partition, wanted, local).await
    }

    /// Completes a search of the disk with the records that are only in the bucket.
    async fn add_remote(
        &self,
        partition: &Partition,
        wanted: Wanted,
        local: Option<FoundOffset>,
    ) -> Result<Option<FoundOffset>, ReadError> {
        let start = partition.reader().offsets().log_start_offset;
        if !partition.is_only_remote(start) {
            return Ok(local);
        }
        let timeout = self.setting(broker_keys::REMOTE_LIST_OFFSETS_REQUEST_TIMEOUT_MS);
        let unavailable = |reason: &str| TieringError::Log(reason.to_owned()).to_read_error(start);
        let log = self.find(partition).ok_or_else(|| unavailable("tiering is starting"))?;
        let least = match wanted {
            Wanted::AtLeast(timestamp) => timestamp,
            Wanted::Largest => local.map_or(Timestamp(0), |found| found.timestamp),
        };
        let remote = tokio::time::timeout(timeout, self.search_remote(&log, wanted, least)).await;
        let remote = remote.map_err(|_| unavailable("the store has not responded in time"))?;
        log.note_read(start, remote.as_ref().err());
        let remote = remote.map_err(|error| error.to_read_error(start))?;
        // The search of the disk has covered every later offset.
        let local_start = partition.reader().offsets().local_start_offset;
        Ok(remote.filter(|found| found.offset < local_start).or(local))
    }

    /// Searches the objects that start below the local log for a timestamp of at least `least`.
    async fn search_remote(
        &self,
        log: &RemoteLog,
        wanted: Wanted,
        least: Timestamp,
    ) -> Result<Option<FoundOffset>, TieringError> {
        let offsets = log.partition.reader().offsets();
        let (start, end) = (offsets.log_start_offset, offsets.local_start_offset);
        let mut manifest = self.manifest_covering(log, end.plus(-1)).await?;
        loop {
            let objects = manifest.objects_from(start).iter().take_while(|it| it.base_offset < end);
            let candidates: Vec<&TierObject> =
                objects.filter(|object| object.max_timestamp >= least).collect();
            let found = match wanted {
                _ if candidates.is_empty() => Ok(None),
                Wanted::AtLeast(_) => self.first_at_least(&manifest, start, least).await,
                Wanted::Largest => self.largest(&manifest, &candidates, start, least).await,
            };
            match found {
                // Retention or compaction may have replaced an object.
                Err(TieringError::Bucket(error)) if error.is_not_found() => {
                    let newer = log.reload(&*self.bucket()?.store).await?;
                    if newer.sequence == std::mem::replace(&mut manifest, newer.clone()).sequence {
                        return Err(error.into());
                    }
                }
                found => return found,
            }
        }
    }

    async fn largest(
        &self,
        manifest: &Manifest,
        candidates: &[&TierObject],
        start: Offset,
        least: Timestamp,
    ) -> Result<Option<FoundOffset>, TieringError> {
        let largest = candidates.iter().map(|object| object.max_timestamp).max().unwrap_or(least);
        if let Some(found) = self.first_at_least(manifest, start, largest).await? {
            return Ok(Some(found));
        }
        // That record is deleted, or the time is that of an upload.
        let (mut best, mut beyond) = (self.first_at_least(manifest, start, least).await?, largest);
        while let Some(FoundOffset { offset, timestamp, .. }) = best
            && timestamp.0.saturating_add(1) < beyond.0
        {
            let middle = Timestamp(timestamp.0.midpoint(beyond.0));
            match self.first_at_least(manifest, offset.plus(1), middle).await? {
                Some(found) => best = Some(found),
                None => beyond = middle,
            }
        }
        Ok(best)
    }

    async fn first_at_least(
        &self,
        manifest: &Manifest,
        mut from: Offset,
        least: Timestamp,
    ) -> Result<Option<FoundOffset>, TieringError> {
        let reader = &self.bucket()?.reader;
        while let Some(bytes) = reader.batch_for_timestamp(manifest, from, least).await? {
            let Ok((batch, _)) = Batch::parse(&bytes) else { break };
            if let Some((offset, timestamp)) = remote_batches::find_record(&batch, from, least) {
                return Ok(Some(FoundOffset {
                    offset,
                    timestamp,
                    leader_epoch: batch.leader_epoch(),
                }));
            }
            from = batch.next_offset();
        }
        Ok(None)
    }
}

/// Searches each data directory in one task, because handing a search to a thread takes longer than
/// most searches. A result is missing only when the broker stops.
async fn search_disks(
    searches: &[TimestampSearch],
) -> Vec<Option<Result<Option<FoundOffset>, ReadError>>> {
    let mut results: Vec<_> = searches.iter().map(|_| None).collect();
    let mut directories = BTreeMap::new();
    for (position, TimestampSearch { partition, wanted, upper }) in searches.iter().enumerate() {
        let (_, listed) =
            directories.entry(partition.directory_id()).or_insert((partition.gate(), Vec::new()));
        listed.push((position, partition.reader().clone(), *wanted, *upper));
    }
    for (_, (gate, listed)) in directories {
        let found = gate.spawn(move || {
            let found = listed.into_iter().map(|it| (it.0, search_local(&it.1, it.2, it.3)));
            found.collect::<Vec<_>>()
        });
        for (position, found) in found.await.unwrap_or_default() {
            results[position] = Some(found);
        }
    }
    results
}

fn search_local(
    reader: &LogReader,
    wanted: Wanted,
    upper: Offset,
) -> Result<Option<FoundOffset>, ReadError> {
    match wanted {
        Wanted::AtLeast(timestamp) => reader.offset_for_timestamp(timestamp, upper),
        Wanted::Largest => reader.max_timestamp_offset(),
    }
}

/// Whether a batch belongs to one of these transactions.
fn is_among(batch: &Batch<'_>, aborted: &[AbortedTransaction]) -> bool {
    batch.attributes().is_transactional()
        && aborted.iter().any(|it| {
            it.producer_id == batch.producer_id()
                && (it.first_offset..=it.last_offset).contains(&batch.base_offset())
        })
}
