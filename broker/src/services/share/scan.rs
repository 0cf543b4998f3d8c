//! Reads the keys and delivery times of a share partition's next records, outside of its lock.
//!
//! The scan stops at an unreadable batch, because any later record might overtake one in it.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use milena_coordinators::share::partition::{LogBatch, Scan, ScannedRecord, ShareInput};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::Batch;
use milena_protocol::record::delivery_scan::scan_batch;
use milena_protocol::record::outline::Scratch;
use milena_protocol::record::rebuild::excerpt::Excerpt;
use milena_replication::replicas::partition::Partition;
use milena_replication::replicas::planted::QueueBug;
use tokio::time::Instant;

use super::log_batches::plain_bytes;
use super::partition::{LiveSharePartition, ScanFailure};

const READ_BYTES: usize = 512 << 10;
/// The most records of one scan, which bounds its memory and its time under the lock.
const MAX_RECORDS: usize = 10_000;
/// The fewest records that are worth a read.
const LEAST_RECORDS: i64 = 1_000;
/// The decompressed bytes that a fetch may process on its connection's thread.
const INLINE_BYTES: usize = 1 << 20;
/// The decompressed bytes after which a fetch responds with what it has.
const TURN_BYTES: usize = 16 << 20;
const LARGE_BATCH_RECORDS: usize = 256;
const SPREAD_MS: i64 = 2_000;
/// The pause before a failed scan is repeated.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// A fetch's exclusive access to the log of a share partition.
pub(super) struct Turn {
    /// Seeds the hashes of keys, and identifies the share partition in the cache of excerpts.
    pub(super) seed: u64,
    pub(super) work_bytes: usize,
}

impl Turn {
    /// Runs work that decompresses about `bytes`, on another thread if it takes long.
    pub(super) async fn run<T: Send + 'static>(
        &mut self,
        partition: &Partition,
        bytes: usize,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ErrorCode> {
        self.work_bytes += bytes;
        if self.work_bytes <= INLINE_BYTES && !partition.gate().is_crowded() {
            return Ok(partition.gate().run(work));
        }
        // The task is lost only when the broker stops.
        partition.gate().spawn(work).await.map_err(|_| ErrorCode::NOT_LEADER_OR_FOLLOWER)
    }

    pub(super) fn is_over(&self) -> bool {
        self.work_bytes >= TURN_BYTES
    }
}

impl LiveSharePartition {
    /// Scans further, unless more than `wanted` records are eligible. Returns whether it has.
    pub(super) async fn scan(
        self: &Arc<Self>,
        wanted: i64,
        turn: &mut Turn,
    ) -> Result<bool, ErrorCode> {
        let Some(range) = self.next_scan(self.upper(), wanted) else { return Ok(false) };
        let (from, seed) = (range.offsets.start, turn.seed);
        // Scanning far ahead blocks records in vain, so a fetch begins with what it can use.
        let near = from.plus(wanted.clamp(LEAST_RECORDS, MAX_RECORDS as i64));
        let end =
            if turn.work_bytes == 0 { range.offsets.end.min(near) } else { range.offsets.end };
        // The upper bound is read again, so that it is not older than the settings of the range.
        let read = self.read_batches(from..end, self.upper(), (READ_BYTES, true)).await;
        let read = read.inspect_err(|code| self.fail_scan(from, &code.to_string()))?;
        let Some(read) = read else { return Ok(from < self.log_start()) };
        let (mut count, mut bytes) = (0, 0);
        for (_, view) in read.views() {
            if bytes < TURN_BYTES {
                (count, bytes) = (count + 1, bytes + plain_bytes(&view));
            }
        }
        let live = self.inspect(|it| it.settings().has_delivery_times).then(|| Arc::clone(self));
        let work = move || {
            let offsets = read.list().last().map_or(0, |last| last.end.0 - from.0) as usize;
            let records = Vec::with_capacity(offsets.min(MAX_RECORDS));
            let mut scan = Scan { range, batches: Vec::new(), records };
            let mut scratch = Scratch::default();
            for (batch, view) in read.views().take(count) {
                let (batches, records) = (scan.batches.len(), scan.records.len());
                if records > 0 && records + (batch.end.0 - batch.first.0) as usize > MAX_RECORDS {
                    break;
                }
                if let Err(why) = add_batch(&mut scan, (batch, &view), seed, &mut scratch) {
                    scan.batches.truncate(batches);
                    scan.records.truncate(records);
                    return if batches == 0 { Err((batch.end, why)) } else { Ok(scan) };
                }
                if let Some(live) = live.as_ref().filter(|_| batch.first >= from) {
                    live.prefetch(seed, (batch, &view), &scan.records[records..]);
                }
            }
            Ok(scan)
        };
        let scan = turn.run(&self.partition, bytes, work).await?.map_err(|(end, why)| {
            let advice = format!("to skip them, trim the partition or reset the group to {end}");
            self.fail_scan(from, &format!("{why}; {advice}"));
            ErrorCode::CORRUPT_MESSAGE
        })?;
        *self.scan_failure.lock() = None;
        self.step(ShareInput::Scanned(scan));
        Ok(true)
    }

    /// Caches the first records of a large batch whose times are spread out. All such batches might
    /// otherwise have to be decompressed at the same moment.
    fn prefetch(&self, owner: u64, batch: (LogBatch, &[u8]), records: &[ScannedRecord]) {
        let now = self.context().wall_clock.now();
        let times = records.iter().filter_map(|it| Some((it.deliver_at?, it.offset)));
        let mut times = times.filter(|(time, _)| *time > now);
        if records.len() >= LARGE_BATCH_RECORDS
            && let Some((first, offset)) = times.clone().min()
            && times.any(|(time, _)| time.0 - first.0 > SPREAD_MS)
        {
            self.excerpt(owner, batch, std::slice::from_ref(&(offset..offset.plus(1))));
        }
    }

    /// Decompresses a batch for these records, and caches them with the next ones.
    pub(super) fn excerpt(
        &self,
        owner: u64,
        batch: (LogBatch, &[u8]),
        wanted: &[Range<Offset>],
    ) -> Option<Arc<Excerpt>> {
        let context = self.context();
        let index_bytes = context.index_bytes.load(Ordering::Relaxed);
        context.excerpts.keep(owner, batch, wanted, (context.now(), index_bytes))
    }

    /// Why no further records can be scanned, and so delivered.
    pub fn scan_error(&self) -> Option<String> {
        let start = self.inspect(|it| it.settings().scans().then(|| it.start()))?;
        self.scan_failure.lock().as_ref().filter(|it| it.offset >= start).map(|it| it.why.clone())
    }

    fn fail_scan(&self, offset: Offset, why: &str) {
        let why = format!("the records at offset {offset} cannot be read: {why}");
        let mut failure = self.scan_failure.lock();
        if failure.as_ref().is_none_or(|known| known.why != why) {
            error!(group = %self.key().group, partition = %self.partition, why, "delivery stops");
        }
        *failure = Some(ScanFailure { offset, why, retry_at: Instant::now() + RETRY_AFTER });
    }
}

/// Adds the records of a batch to a scan. A compacted batch is added as its runs of offsets.
fn add_batch(
    Scan { range, batches, records }: &mut Scan,
    (batch, view): (LogBatch, &[u8]),
    seed: u64,
    scratch: &mut Scratch,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let (before, mut is_valid, mut next) = (records.len(), true, batch.first);
    if batch.is_for_consumers {
        let (parsed, _) = Batch::parse(view)?;
        parsed.verify_crc()?;
        scan_batch(&parsed, seed, scratch, |offset_delta, key, time| {
            let offset = batch.first.plus(offset_delta.into());
            is_valid &= (next..batch.end).contains(&offset);
            next = offset.plus(1);
            if offset >= range.offsets.start && records.len() < MAX_RECORDS {
                let key = key.filter(|_| !QueueBug::KeysIgnored.is_planted());
                let time = time.filter(|_| !QueueBug::TimesIgnored.is_planted());
                records.push(ScannedRecord { offset, key, deliver_at: time.map(Timestamp) });
            }
        })?;
    }
    if !is_valid || !milena_storage::is_intact(view) {
        return Err("their batch is damaged".into());
    }
    let mut end = batch.first;
    for run in records[before..].chunk_by(|a, b| a.offset.plus(1) == b.offset) {
        end = run[0].offset.plus(run.len() as i64);
        batches.push(LogBatch { first: run[0].offset, end, ..batch });
    }
    if !batch.is_for_consumers {
        batches.push(batch);
    } else if end < batch.end && records.len() < MAX_RECORDS {
        batches.push(LogBatch { first: batch.end, is_for_consumers: false, ..batch });
    }
    Ok(())
}
