//! Reads a partition by offset, from whichever tier has it.
//!
//! A request for several partitions must not wait for the store on behalf of one. It therefore
//! polls: records that are not in memory are loaded in the background, and the partition's waiters
//! are woken when they have arrived.
//!
//! What is on the disk is never served from the bucket, where a second writer may have put other
//! records at those offsets.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use milena_base::backoff::Backoff;
use milena_cluster::configs::broker_keys;
use milena_cluster::tier::{AbortedRange, Manifest};
use milena_protocol::ids::Offset;
use milena_protocol::record::run::Batches;
use milena_replication::replicas::partition::Partition;
use milena_runtime::system::tasks;
use milena_storage::{
    AbortedTransaction, ReadError, ReadLimit, ReadSlice, StorageError, remote_batches,
};

use super::cut;
use super::error::TieringError;
use super::planted::TieringBug;
use super::remote_log::RemoteLog;
use super::state::Tiering;

/// The pause before a failed remote read is tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The longest pause between two repetitions of a failed read for which no client waits.
const MAX_RECHECK_PAUSE: Duration = Duration::from_secs(8);
/// The most offsets of one partition that are being loaded. Further readers wait for one of them.
const MAX_LOADS: usize = 64;

#[derive(Clone, Debug)]
pub struct TieredSlice {
    pub slice: ReadSlice,
    /// The aborted transactions among remote batches; `None` for local ones.
    pub aborted: Option<Vec<AbortedTransaction>>,
}

#[derive(Clone, Debug)]
pub enum RemoteRead {
    Ready(TieredSlice),
    /// Compaction has left no record before this offset, which is on the disk.
    OnDisk(Offset),
    /// The records are being loaded, or the quota is exhausted.
    Pending {
        /// Whether the store has failed the last read.
        is_failing: bool,
    },
}

/// What happens to the records that a read finds.
#[derive(Clone, Copy)]
enum Purpose {
    Serve,
    /// They stay in memory for the fetch that is woken.
    Preload,
}

impl Tiering {
    /// Reads below the local start, without waiting. The partition's `progress` is woken when a
    /// pending read is worth repeating.
    ///
    /// # Errors
    /// If the records are damaged or lost.
    pub fn poll_remote(
        self: &Arc<Self>,
        partition: &Partition,
        from: Offset,
        limit: ReadLimit,
    ) -> Result<RemoteRead, ReadError> {
        let Some(log) = self.find(partition) else {
            return Ok(RemoteRead::Pending { is_failing: false });
        };
        let rate = self.setting(broker_keys::REMOTE_LOG_MANAGER_FETCH_MAX_BYTES_PER_SECOND);
        let wait = self.fetch_quota.wait(rate);
        if wait.is_zero()
            && let Some(found) = self.read_cached(&log, from, limit)
        {
            let found = match before_disk(partition, found.slice, limit) {
                Ok(slice) => TieredSlice { slice, ..found },
                Err(local_start) => return Ok(RemoteRead::OnDisk(local_start)),
            };
            let bytes = found.slice.records.len() as u64;
            self.fetch_quota.charge(bytes, rate);
            log.fetch.count(Some(bytes));
            return Ok(RemoteRead::Ready(found));
        }
        self.load_in_background(&log, from, limit, wait);
        let state = log.state.lock();
        match &state.damage {
            Some((offset, error)) if *offset == from => Err(error.to_read_error(from)),
            _ => Ok(RemoteRead::Pending { is_failing: state.read_error.is_some() }),
        }
    }

    /// Reads from either tier like [`milena_storage::LogReader::read_blocking`], but waits for
    /// neither the disk nor the store on this thread. Returns `None` where
    /// [`Tiering::poll_remote`] is pending.
    ///
    /// # Errors
    /// `OutOfRange` outside both tiers, or why the records cannot be read.
    pub async fn try_read(
        self: &Arc<Self>,
        partition: &Partition,
        mut from: Offset,
        limit: ReadLimit,
    ) -> Result<Option<TieredSlice>, ReadError> {
        loop {
            match read_local(partition, from, limit).await {
                Err(ReadError::OutOfRange { .. }) if partition.is_only_remote(from) => {}
                read => return read.map(|slice| Some(TieredSlice { slice, aborted: None })),
            }
            match self.poll_remote(partition, from, limit)? {
                RemoteRead::Ready(found) => return Ok(Some(found)),
                RemoteRead::OnDisk(local_start) => from = local_start,
                RemoteRead::Pending { .. } => return Ok(None),
            }
        }
    }

    /// Reads from either tier, and waits for the store if necessary.
    ///
    /// # Errors
    /// As [`Tiering::try_read`], and if the store fails.
    pub async fn read(
        &self,
        partition: &Partition,
        mut from: Offset,
        limit: ReadLimit,
    ) -> Result<ReadSlice, ReadError> {
        loop {
            match read_local(partition, from, limit).await {
                Err(ReadError::OutOfRange { .. }) if partition.is_only_remote(from) => {}
                read => return read,
            }
            let log = self.find(partition).ok_or(StorageError::Deleted)?;
            let found = self.read_remote(&log, from, limit).await;
            let found = found.map_err(|error| error.to_read_error(from))?;
            match before_disk(partition, found, limit) {
                Ok(slice) => return Ok(slice),
                Err(local_start) => from = local_start,
            }
        }
    }

    /// Whether a read of this offset is pending.
    pub fn is_loading(&self, partition: &Partition, offset: Offset) -> bool {
        let is_pending = |log: Arc<RemoteLog>| {
            let loading = &log.state.lock().loading;
            loading.contains(&offset) || loading.len() >= MAX_LOADS
        };
        partition.is_only_remote(offset) && self.find(partition).is_none_or(is_pending)
    }

    /// Reads what needs no request.
    pub(super) fn read_cached(
        &self,
        log: &RemoteLog,
        from: Offset,
        limit: ReadLimit,
    ) -> Option<TieredSlice> {
        let manifest = log.manifest().filter(|manifest| covers(manifest, from))?;
        let read = self.read_listed(&manifest, from, limit, Purpose::Serve);
        let (slice, mut aborted) = read.now_or_never()?.ok()?;
        if !log.outcomes.correct(&log.partition, || log.manifest(), &slice.records, &mut aborted) {
            return None;
        }
        Some(TieredSlice {
            slice,
            aborted: Some(aborted.iter().map(aborted_transaction).collect()),
        })
    }

    /// Loads the records at an offset after a delay, and then wakes the partition's waiters.
    pub(super) fn load_in_background(
        self: &Arc<Self>,
        log: &Arc<RemoteLog>,
        from: Offset,
        limit: ReadLimit,
        delay: Duration,
    ) {
        let mut state = log.state.lock();
        if state.loading.len() >= MAX_LOADS || !state.loading.insert(from) {
            return;
        }
        drop(state);
        let (tiering, log) = (Arc::clone(self), Arc::clone(log));
        tasks::spawn(async move {
            if !delay.is_zero() {
                tokio::time::sleep(delay).await;
            } else if tiering.read_and_note(&log, from, limit, Purpose::Preload).await.is_err() {
                // Waiters learn of damage at once, and of anything else when a retry is due.
                log.partition.progress().wake();
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            log.state.lock().loading.remove(&from);
            log.partition.progress().wake();
        });
    }

    /// Repeats a partition's failed read while it is reported, because its client may have left,
    /// or been served from the cache. Never returns.
    pub(super) async fn recheck_failed_reads(&self, log: &RemoteLog) {
        loop {
            log.read_failed.notified().await;
            let mut backoff = Backoff::new(RETRY_PAUSE, MAX_RECHECK_PAUSE);
            loop {
                tokio::time::sleep(backoff.next_delay()).await;
                let Some(from) = log.failed_offset() else { break };
                let limit = ReadLimit::new(from.plus(1), 1);
                // Boxed, so that the task of each partition stays small.
                let read = Box::pin(self.read_current(log, from, limit, Purpose::Preload));
                if !log.partition.is_only_remote(from) || read.await.is_ok() {
                    log.note_read(from, None);
                }
            }
        }
    }

    pub(super) async fn read_remote(
        &self,
        log: &RemoteLog,
        from: Offset,
        limit: ReadLimit,
    ) -> Result<ReadSlice, TieringError> {
        self.read_and_note(log, from, limit, Purpose::Serve).await
    }

    async fn read_and_note(
        &self,
        log: &RemoteLog,
        from: Offset,
        limit: ReadLimit,
        purpose: Purpose,
    ) -> Result<ReadSlice, TieringError> {
        let read = self.read_current(log, from, limit, purpose).await;
        log.note_read(from, read.as_ref().err());
        read
    }

    async fn read_current(
        &self,
        log: &RemoteLog,
        from: Offset,
        limit: ReadLimit,
        purpose: Purpose,
    ) -> Result<ReadSlice, TieringError> {
        let mut manifest = self.manifest_covering(log, from).await?;
        let (slice, _) = loop {
            match self.read_listed(&manifest, from, limit, purpose).await {
                // Retention or compaction may have replaced the object.
                Err(TieringError::Bucket(error)) if error.is_not_found() => {
                    let newer = log.reload(&*self.bucket()?.store).await?;
                    if newer.sequence == manifest.sequence {
                        return Err(error.into());
                    }
                    manifest = self.manifest_covering(log, from).await?;
                }
                read => break read?,
            }
        };
        if let Purpose::Preload = purpose {
            let producers_at = |at| cut::producers_at(self, log, at);
            log.outcomes.load(&log.partition, &slice.records, producers_at).await?;
        }
        Ok(slice)
    }

    /// Returns a manifest that lists an offset below the local start.
    pub(super) async fn manifest_covering(
        &self,
        log: &RemoteLog,
        offset: Offset,
    ) -> Result<Arc<Manifest>, TieringError> {
        if let Some(known) = log.manifest().filter(|manifest| covers(manifest, offset)) {
            return Ok(known);
        }
        let manifest = log.reload(&*self.bucket()?.store).await?;
        if offset < manifest.log_start {
            let reason = format!("offset {offset} is deleted, and the log start has yet to follow");
            return Err(TieringError::Log(reason));
        }
        let offsets = log.partition.reader().offsets();
        let missing = manifest.end_offset.max(offsets.log_start_offset)..offsets.local_start_offset;
        if covers(&manifest, offset) { Ok(manifest) } else { Err(TieringError::Missing(missing)) }
    }

    async fn read_listed(
        &self,
        manifest: &Manifest,
        mut from: Offset,
        limit: ReadLimit,
        purpose: Purpose,
    ) -> Result<(ReadSlice, Vec<AbortedRange>), TieringError> {
        let reader = &self.bucket()?.reader;
        let accepted_bytes = match purpose {
            Purpose::Serve if limit.at_least_one_batch => usize::MAX,
            Purpose::Serve => limit.max_bytes,
            Purpose::Preload => 0,
        };
        let upper = limit.upper.min(manifest.end_offset);
        loop {
            let found = reader.offer(manifest, from, limit.max_bytes, accepted_bytes).await?;
            let found = found.ok_or(TieringError::Missing(from..manifest.end_offset))?;
            let mut records = found.records;
            if limit.skips_empty {
                match remote_batches::skip_empty(&records, from) {
                    Some(rest) => records = rest,
                    None if found.end_offset < upper => {
                        from = found.end_offset;
                        continue;
                    }
                    None => {}
                }
            }
            return Ok((within(records, from, limit), found.aborted));
        }
    }
}

fn covers(manifest: &Manifest, offset: Offset) -> bool {
    (manifest.log_start..manifest.end_offset).contains(&offset)
}

/// Keeps the remote batches below the local start. Returns that offset if they all follow it.
fn before_disk(
    partition: &Partition,
    slice: ReadSlice,
    limit: ReadLimit,
) -> Result<ReadSlice, Offset> {
    let upper = partition.reader().offsets().local_start_offset;
    if upper >= limit.upper || TieringBug::CompactionHidesCopy.is_planted() {
        Ok(slice)
    } else if slice.first_offset >= upper {
        Err(upper)
    } else {
        Ok(within(slice.records, slice.first_offset, ReadLimit { upper, ..limit }))
    }
}

/// The batches that a limit allows.
fn within(records: Bytes, from: Offset, limit: ReadLimit) -> ReadSlice {
    let first_offset = Batches::new(&records).next().map_or(from, |batch| batch.base_offset());
    let allowed = Batches::new(&records).take_while(|batch| batch.base_offset() < limit.upper);
    let bytes: usize = allowed.map(|batch| batch.total_bytes()).sum();
    let fits = bytes <= limit.max_bytes || limit.at_least_one_batch;
    ReadSlice { records: records.slice(..if fits { bytes } else { 0 }), first_offset }
}

pub(super) fn aborted_transaction(range: &AbortedRange) -> AbortedTransaction {
    let AbortedRange { producer_id, first_offset, last_offset } = *range;
    AbortedTransaction { producer_id, first_offset, last_offset, last_stable_offset: first_offset }
}

async fn read_local(
    partition: &Partition,
    from: Offset,
    limit: ReadLimit,
) -> Result<ReadSlice, ReadError> {
    if let Some(slice) = partition.read_in_memory(from, limit, None)? {
        return Ok(slice);
    }
    let reader = partition.reader().clone();
    let read = partition.gate().spawn(move || reader.read_blocking(from, limit)).await;
    // The broker is shutting down.
    read.unwrap_or(Ok(ReadSlice { records: Bytes::new(), first_offset: from }))
}
