//! Finding aborted transactions in verified indexes.
//!
//! A missing `.txnindex` is normal, so nothing in Kafka's files shows that one was lost. The index
//! of a segment is used only if this process built it, if it matches its check file, or after it
//! was rebuilt from the batches. Only segments that a caller depends on are verified: those in
//! which a transaction of the requested records can end.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use milena_protocol::ids::Offset;
use milena_protocol::record::batch::Batch;
use milena_protocol::record::run::Batches;

use super::scan::{scan_batches, with_files_locked};
use super::transaction_check;
use crate::disk::Disk;
use crate::disk::checkpoint::{self, DurabilityLevel};
use crate::error::{ReadError, StorageError};
use crate::index::producers::{ProducerChange, ProducerStateManager};
use crate::index::{AbortedTransaction, OpenTransactions};
use crate::log::admission;
use crate::log::state::{LogState, SegmentList};
use crate::segment::{Segment, SegmentFileKind};

/// Seconds before a segment with a damaged batch is scanned again.
const RESCAN_SECONDS: u32 = 10;
/// The maximum number of times a search restarts because segments were replaced during it.
const MAX_RESTARTS: usize = 8;

/// A search for the aborted transactions with records in `from..upper`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AbortedSearch<'a> {
    pub(crate) from: Offset,
    pub(crate) upper: Offset,
    /// If given, only the transactions of these batches must be found.
    pub(crate) records: Option<&'a [u8]>,
}

impl AbortedSearch<'_> {
    /// Runs the search, unless it needs an index that is not verified yet.
    pub(crate) fn run_in_memory(&self, state: &LogState) -> Option<Vec<AbortedTransaction>> {
        self.collect(&state.segments.load_full(), |_| Err(())).ok()
    }

    /// Runs the search. Blocks while indexes are verified or rebuilt.
    pub(crate) fn run(&self, state: &LogState) -> Result<Vec<AbortedTransaction>, ReadError> {
        let attempt = || {
            let segments = state.segments.load_full();
            self.collect(&segments, |index| verify(state, &segments, index))
        };
        for _ in 0..MAX_RESTARTS {
            match attempt() {
                Err(ReadError::Storage(StorageError::Deleted)) if !state.is_deleted() => {
                    drop(state.segments.lock());
                }
                result => return result,
            }
        }
        attempt()
    }

    /// Runs the search without verifying the index files.
    pub(crate) fn run_unverified(&self, state: &LogState) -> Vec<AbortedTransaction> {
        self.collect(&state.segments.load_full(), |_| Ok::<(), ()>(())).unwrap_or_default()
    }

    fn collect<E>(
        &self,
        segments: &SegmentList,
        mut verify: impl FnMut(usize) -> Result<(), E>,
    ) -> Result<Vec<AbortedTransaction>, E> {
        let mut found = Vec::new();
        let mut needed_below = None;
        let first = LogState::segment_index(segments, self.from);
        for (index, segment) in segments.iter().enumerate().skip(first) {
            // An abort marker may be among records that are missing after the segment.
            let may_have_hole = index + 1 < segments.len() && !segment.is_end_checked();
            if may_have_hole || !segment.verification.are_transactions_verified() {
                let Some(end) = *needed_below.get_or_insert_with(|| self.needed_below()) else {
                    break;
                };
                let have_ended = |open: &OpenTransactions| open.values().all(|first| *first >= end);
                if segment.base_offset >= end
                    && open_before(segments, index).is_some_and(have_ended)
                {
                    break;
                }
                verify(index)?;
            }
            if segment.with_transactions(|index| index.collect(self.from, self.upper, &mut found)) {
                break;
            }
        }
        Ok(found)
    }

    /// Returns the offset below which all transactions must be found, or `None` if none are needed.
    fn needed_below(&self) -> Option<Offset> {
        let Some(records) = self.records else { return Some(self.upper) };
        let transactional = Batches::new(records).filter(|it| it.attributes().is_transactional());
        transactional.last().map(|batch| batch.next_offset())
    }
}

/// The transactions that are open where a segment begins, if the previous one was scanned.
fn open_before(segments: &SegmentList, index: usize) -> Option<&OpenTransactions> {
    segments.get(index.checked_sub(1)?)?.verification.open_at_end.get()
}

fn verify(state: &LogState, segments: &SegmentList, index: usize) -> Result<(), ReadError> {
    let Some(segment) = segments.get(index) else { return Ok(()) };
    state.check_sealed_end(segment)?;
    let mut last_failure = segment.verification.last_failure.lock();
    if transaction_check::verify(segment) {
        return Ok(());
    }
    if let Some((failed_at, error)) = &*last_failure
        && state.environment.seconds().saturating_sub(*failed_at) < RESCAN_SECONDS
    {
        return Err(error.clone());
    }
    let rebuilt = state.suspect_after(rebuild(state, segments, index, segment));
    if let Err(error @ ReadError::Corrupt { .. }) = &rebuilt {
        *last_failure = Some((state.environment.seconds(), error.clone()));
    }
    rebuilt
}

fn rebuild(
    state: &LogState,
    segments: &SegmentList,
    index: usize,
    segment: &Arc<Segment>,
) -> Result<(), ReadError> {
    let mut open = open_at_base(state, segments, index)?;
    let bytes = segment.verification.inherited_bytes();
    let aborted = scan(state, segment, bytes, &mut open)?;
    with_files_locked(state, segment, || {
        segment.with_transactions(|index| index.replace_loaded(aborted));
        segment.verification.set_transactions_verified();
        // The index in memory serves readers also on a full disk. The next start rebuilds it then.
        let written = write_files(&*state.environment.disk, segment);
        let _ = state.environment.check_io("rebuild a transaction index", written);
    })?;
    Ok(())
}

/// The transactions that are open where a segment begins: from the nearest earlier scan or
/// producer snapshot, and the batches since.
fn open_at_base(
    state: &LogState,
    segments: &SegmentList,
    index: usize,
) -> Result<OpenTransactions, ReadError> {
    let known_at = |first: usize| {
        let scanned = open_before(segments, first).cloned();
        Some((first, scanned.or_else(|| open_in_snapshot(segments.get(first)?))?))
    };
    let (first, mut open) = (0..=index).rev().find_map(known_at).unwrap_or_default();
    for segment in segments.get(first..index).unwrap_or_default() {
        scan(state, segment, segment.size(), &mut open)?;
    }
    Ok(open)
}

fn open_in_snapshot(segment: &Segment) -> Option<OpenTransactions> {
    let bytes = std::fs::read(segment.path(SegmentFileKind::Snapshot)).ok()?;
    let producers = ProducerStateManager::decode(&bytes)?.active().into_iter();
    Some(producers.filter_map(|it| Some((it.producer_id, it.transaction_start_offset?))).collect())
}

/// The transactions that are aborted in the first `bytes` of a segment.
fn scan(
    state: &LogState,
    segment: &Segment,
    bytes: u64,
    open: &mut OpenTransactions,
) -> Result<Vec<AbortedTransaction>, ReadError> {
    state.check_sealed_end(segment)?;
    let mut aborted = Vec::new();
    scan_batches(state, segment, 0..bytes, |_, batch| {
        aborted.extend(track(batch, open));
    })?;
    if segment.sealed.load(Ordering::Acquire) && bytes == segment.size() {
        segment.verification.open_at_end.get_or_init(|| open.clone());
    }
    Ok(aborted)
}

/// Applies a batch to the open transactions. Returns the one that it aborts.
fn track(batch: &Batch<'_>, open: &mut OpenTransactions) -> Option<AbortedTransaction> {
    match admission::producer_change(batch, batch.base_offset()) {
        ProducerChange::Write(write) if write.is_transactional => {
            open.entry(write.producer_id).or_insert(write.base_offset);
            None
        }
        ProducerChange::Marker { marker, aborts } => {
            let first_offset = open.remove(&marker.producer_id)?;
            aborts.then(|| AbortedTransaction {
                producer_id: marker.producer_id,
                first_offset,
                last_offset: marker.offset,
                last_stable_offset: open.values().copied().fold(marker.offset.plus(1), Offset::min),
            })
        }
        ProducerChange::Write(_) | ProducerChange::Nothing => None,
    }
}

/// Makes the index file match the entries in memory, and writes the check file of a sealed segment.
fn write_files(disk: &dyn Disk, segment: &Segment) -> io::Result<()> {
    let is_sealed = segment.finished.load(Ordering::Acquire);
    let path = segment.path(SegmentFileKind::TransactionIndex);
    let (_, bytes) = segment.with_transactions(|index| index.unwritten());
    if std::fs::read(&path).unwrap_or_default() != bytes {
        checkpoint::replace_atomically(disk, &path, &bytes, DurabilityLevel::PowerLoss)?;
    }
    segment.with_transactions(|index| index.written(bytes.len() as u64));
    if is_sealed {
        return transaction_check::write_sealed(disk, segment);
    }
    Ok(())
}
