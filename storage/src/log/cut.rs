//! The state of a log at a batch boundary, from which another replica can continue without the
//! records before it.

use std::sync::Arc;

use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::batch::Batch;
use milena_protocol::record::run::Batches;

use crate::error::{ReadError, StorageError};
use crate::index::AbortedTransaction;
use crate::index::leader_epochs::{EpochEntry, LeaderEpochHistory};
use crate::index::producers::{ActiveProducer, ProducerStateManager, window};
use crate::log::derived::aborted::AbortedSearch;
use crate::log::derived::log_start;
use crate::log::producer_replay;
use crate::log::reader::{LogReader, ReadLimit};
use crate::log::start_change::StartChange;
use crate::log::truncate::{LogSeed, Truncation};
use crate::log::writer::Log;
use crate::producer_budget::ProducerAccount;

const SCAN_BYTES: usize = 1 << 20;

/// The idempotent and transactional producers of a log, as of some offset.
#[derive(Clone, Debug, Default)]
pub struct ProducerSnapshot(ProducerStateManager, ProducerOrigin);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ProducerOrigin {
    /// Not derived from this disk.
    #[default]
    Foreign,
    Local,
    /// Derived from the local batches alone, although the log began before them.
    Partial,
}

impl ProducerSnapshot {
    /// Decodes the result of [`ProducerSnapshot::encode`]; `None` if it is damaged.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let producers = window::decode(bytes, ProducerAccount::default())?;
        Some(Self(producers, ProducerOrigin::Foreign))
    }

    /// Whether it lacks the producers from before the first local segment, because their saved
    /// state is missing or unreadable.
    pub fn is_partial(&self) -> bool {
        self.1 == ProducerOrigin::Partial
    }

    /// Encodes the last five batches and the open transaction of each producer, with a checksum.
    pub fn encode(&self) -> Vec<u8> {
        window::encode(&self.0)
    }

    /// Advances the snapshot past the batches that follow its offset.
    pub fn apply(&mut self, batches: &[u8]) {
        for batch in Batches::new(batches) {
            producer_replay::apply(&mut self.0, &batch);
        }
    }

    /// Treats all transactions as ended, because batches that may have their markers are lost.
    pub fn forget_open_transactions(&mut self) {
        self.0.forget_open_transactions();
    }

    /// Forgets the producers without an open transaction that were idle for `expiration_ms`.
    pub fn expire(&mut self, now: Timestamp, expiration_ms: i64) {
        self.0.expire(now, expiration_ms);
    }

    /// Returns the producers, ordered by id.
    pub fn producers(&self) -> Vec<ActiveProducer> {
        self.0.active()
    }

    /// Returns the first offset of the earliest open transaction.
    pub fn first_open_offset(&self) -> Option<Offset> {
        self.producers().iter().filter_map(|it| it.transaction_start_offset).min()
    }
}

/// The point at which a tiered log continues after the records of the remote tier.
#[derive(Clone, Debug)]
pub struct LogCut {
    /// The first offset of the remote tier.
    pub log_start_offset: Offset,
    /// The end of the remote tier, and the offset of the next local record.
    pub end: Offset,
    /// The leader epochs below `end`, oldest first.
    pub epochs: Vec<EpochEntry>,
    /// The producers as of `end`.
    pub producers: ProducerSnapshot,
}

/// How the transactions that are open at an offset end. An offset is a transaction's first one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OpenOutcomes {
    pub aborted: Vec<AbortedTransaction>,
    pub committed: Vec<Offset>,
    /// The earliest transaction that may have no marker yet.
    pub undecided: Option<Offset>,
}

impl LogReader {
    /// Returns the outcomes of the transactions that are open in `producers`, the state at the
    /// local batch boundary `at`. Those from `stable_end` on count as undecided. Blocks.
    ///
    /// # Errors
    /// If the aborted transactions cannot be read, or only `producers` knows of a transaction that
    /// has no marker yet.
    pub fn outcomes_at(
        &self,
        (at, producers): (Offset, &ProducerSnapshot),
        stable_end: Offset,
    ) -> Result<OpenOutcomes, ReadError> {
        let state = self.state();
        let end = state.tail.first_undecided_offset().map_or(stable_end, |it| it.min(stable_end));
        let open = producers.producers().into_iter().filter_map(|it| it.transaction_start_offset);
        let (mut committed, undecided): (Vec<_>, Vec<_>) = open.partition(|first| *first < end);
        let mut aborted = match producers.1 {
            _ if committed.is_empty() => Vec::new(),
            // The transaction index may have been rebuilt without these transactions.
            ProducerOrigin::Foreign => self.scan_aborts(at, producers.0.clone(), at.min(end))?,
            _ => AbortedSearch { from: at, upper: at, records: None }.run(&state)?,
        };
        aborted.retain(|it| committed.contains(&it.first_offset));
        committed.retain(|first| aborted.iter().all(|it| it.first_offset != *first));
        Ok(OpenOutcomes { aborted, committed, undecided: undecided.into_iter().min() })
    }

    /// Returns the offset of the first committed marker from a batch boundary on. Blocks.
    ///
    /// # Errors
    /// If the records before it cannot be read.
    pub fn next_marker(&self, from: Offset) -> Result<Option<Offset>, ReadError> {
        self.find_batch(from, |batch| batch.attributes().is_control())
    }

    /// Reads the log from `from` on, until the transactions that began below `below` have ended.
    fn scan_aborts(
        &self,
        from: Offset,
        mut producers: ProducerStateManager,
        below: Offset,
    ) -> Result<Vec<AbortedTransaction>, ReadError> {
        let mut aborted = Vec::new();
        let last_marker = self.find_batch(from, |batch| {
            aborted.extend(producer_replay::apply(&mut producers, batch));
            producers.first_open_offset().is_none_or(|first| first >= below)
        })?;
        if last_marker.is_none() {
            let reason = format!("one that began before offset {from} has no marker yet");
            return Err(
                StorageError::Exhausted { operation: "look up a transaction", reason }.into()
            );
        }
        aborted.retain(|it| it.first_offset < below);
        Ok(aborted)
    }

    /// Returns the base offset of the first match between `from` and the high watermark.
    fn find_batch(
        &self,
        mut from: Offset,
        mut matches: impl FnMut(&Batch<'_>) -> bool,
    ) -> Result<Option<Offset>, ReadError> {
        let (end, mut found) = (self.offsets().high_watermark, None);
        while from < end && found.is_none() {
            let slice = self.read_blocking(from, ReadLimit::new(end, SCAN_BYTES))?;
            found = Batches::new(&slice.records).find(&mut matches).map(|it| it.base_offset());
            from = Batches::new(&slice.records).last().map_or(end, |last| last.next_offset());
            slice.ensure_intact()?;
        }
        Ok(found)
    }

    /// Returns the producers as of a batch boundary in the local log. Blocks, and may read the
    /// batch headers of a whole segment.
    pub fn producers_at(&self, end: Offset) -> Result<ProducerSnapshot, StorageError> {
        let state = self.state();
        // Retention must not remove the saved state or the batches that follow it.
        let _alone = state.segments.lock();
        state.ensure_available()?;
        // An earlier state has transactions whose markers have left the disk.
        let first = state.segments.load().first().map_or(Offset::ZERO, |it| it.base_offset);
        let (producers, is_saved) = producer_replay::saved_since(&state, first, end)?;
        let is_complete = is_saved || first == Offset::ZERO;
        match producers.doubt() {
            Some(doubt) => Err(state.doubt_error(doubt)),
            None if is_complete => Ok(ProducerSnapshot(producers, ProducerOrigin::Local)),
            None => Ok(ProducerSnapshot(producers, ProducerOrigin::Partial)),
        }
    }
}

impl Log {
    /// Empties the local log and continues it at a cut. Blocks.
    pub fn start_at_cut(&mut self, cut: &LogCut, now: Timestamp) -> Result<(), StorageError> {
        let mut epochs = LeaderEpochHistory::default();
        for entry in cut.epochs.iter().filter(|entry| entry.start_offset < cut.end) {
            epochs.assign(entry.epoch, entry.start_offset);
        }
        let seed = LogSeed { epochs, producers: &cut.producers.0 };
        let state = Arc::clone(&self.state);
        let start = cut.log_start_offset.min(cut.end);
        if state.remote.is_tiered() {
            // First, or after a crash the log would start at the cut, and consumers would be reset.
            let _change = StartChange::begin(&state)?;
            state.persist_tier_start(start)?;
        }
        Truncation::begin(&state)?.restart_at(cut.end, Some(seed), now)?;
        self.note_truncation();
        if !state.remote.is_tiered() {
            return Ok(());
        }
        let _alone = state.log_start_lock.lock();
        state.remote.reset(Some(start));
        state.remote.set_uploaded_end(cut.end);
        if log_start::read_tier_start(&state.environment, &state.directory, state.topic_id)
            == Some(start)
        {
            return Ok(());
        }
        state.persist_tier_start(start)
    }
}
