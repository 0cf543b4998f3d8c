//! Acquires records of a share partition with key order or delivery times: scans ahead, and then
//! reads the eligible records, wherever they are in the log.

use std::ops::Range;
use std::sync::Arc;

use milena_coordinators::share::partition::{AcquireRequest, Acquisition, ShareInput};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Offset;
use milena_replication::replicas::planted::QueueBug;
use milena_runtime::system::entropy::random_u64;

use super::log_batches::{LogBatches, plain_bytes};
use super::partition::{AcquiredRecords, LiveSharePartition, ShareFetchLimits};
use super::scan::Turn;
use super::selection::{Selection, spans_within};

/// The most scans before a fetch attends to its deadline and its other partitions.
const MAX_ROUNDS: usize = 16;
/// The most bytes of one partition in a response, which may have to be copied.
const MAX_BYTES: usize = 4 << 20;
/// The most reads from the remote tier that a fetch starts at once.
const MAX_LOADS: usize = 16;
/// The most offsets between two spans of one read.
const MAX_GAP: i64 = 2;

impl LiveSharePartition {
    /// As [`Self::acquire`]. Returns `None` if the settings do not require a scan any more.
    pub(super) async fn acquire_eligible(
        self: &Arc<Self>,
        request: &AcquireRequest,
        limits: ShareFetchLimits,
    ) -> Result<Option<AcquiredRecords>, ErrorCode> {
        // Concurrent fetches would all read the same records, and all but one in vain.
        let mut seed = self.turn.lock().await;
        let mut turn = Turn { seed: *seed.get_or_insert_with(random_u64), work_bytes: 0 };
        for _ in 0..MAX_ROUNDS {
            self.step(ShareInput::Tick);
            self.check()?;
            if !self.inspect(|machine| machine.settings().scans()) {
                return Ok(None);
            }
            let scanned = self.scan(request.max_records, &mut turn).await;
            match self.acquire_scanned(request, limits, &mut turn).await? {
                Some(acquired) if !acquired.ranges.is_empty() => return Ok(Some(acquired)),
                None if !scanned? => return Ok(Some(AcquiredRecords::default())),
                _ => {}
            }
        }
        drop(seed);
        self.waiters.wake_for_news();
        tokio::task::yield_now().await;
        Ok(Some(AcquiredRecords::default()))
    }

    /// Returns `None` if no record is eligible, or none can be read or sent at the moment.
    async fn acquire_scanned(
        self: &Arc<Self>,
        request: &AcquireRequest,
        limits: ShareFetchLimits,
        turn: &mut Turn,
    ) -> Result<Option<AcquiredRecords>, ErrorCode> {
        let (upper, now) = (self.upper(), self.context().clock.now());
        let eligible = self.inspect(|machine| {
            let range = machine.next_range(now, upper, request)?;
            Some((machine.eligible(now, &range, request), range))
        });
        let Some((spans, range)) = eligible else { return Ok(None) };
        let max_bytes = limits.max_bytes.min(MAX_BYTES);
        let mut selection = Selection::new(max_bytes, limits.at_least_one_batch);
        let reads = self.select(&spans, max_bytes, &mut selection, turn).await;
        if selection.offered.is_empty() {
            return reads.map(|_| None);
        }
        let ranges = self.step(ShareInput::AcquireEligible(Acquisition {
            request: request.clone(),
            range,
            batches: std::mem::take(&mut selection.offered),
            batch_size: limits.batch_size,
            mode: limits.mode,
        }));
        if let (Ok([read]), Some(bytes)) = (reads.as_deref(), selection.whole_bytes())
            && let records = read.cut(&ranges)
            && records.len() <= bytes
        {
            return Ok(Some(AcquiredRecords { records, ranges, is_copy: read.is_remote() }));
        }
        let sent = ranges.len().saturating_sub(QueueBug::ResponseCut.is_planted().into());
        let records = self.partition.gate().run(|| selection.copy(&ranges[..sent]));
        let records = records.ok_or(ErrorCode::KAFKA_STORAGE_ERROR)?;
        Ok(Some(AcquiredRecords { records, ranges, is_copy: true }))
    }

    /// Selects the records of these spans until the response is full, and returns what it has read.
    async fn select(
        self: &Arc<Self>,
        spans: &[Range<Offset>],
        max_bytes: usize,
        selection: &mut Selection,
        turn: &mut Turn,
    ) -> Result<Vec<LogBatches>, ErrorCode> {
        let (owner, now) = (turn.seed, self.context().clock.now());
        // Batches are sent whole while at least half of the response is for the member.
        let mut spare: i64 = spans.iter().map(|span| span.end.0 - span.start.0).sum();
        let (mut at, mut wanted, mut reads) = (Offset::ZERO, Vec::new(), Vec::new());
        let (mut has_room, mut loads) = (true, 0);
        while has_room && let Some(span) = spans.get(spans.partition_point(|it| it.end <= at)) {
            at = at.max(span.start);
            if let Some((batch, kept)) = self.context().excerpts.find(owner, at, now)
                && spans_within(spans, &batch, &mut wanted)
                    == wanted.iter().map(|span| kept.within(span).len() as i64).sum::<i64>()
            {
                (at, has_room) = (batch.end, selection.add_thinned(batch, &kept, &wanted));
                continue;
            }
            if turn.is_over() && !selection.offered.is_empty() {
                break;
            }
            // Spans that nearly touch are read together, so that the response needs no copy.
            let near = |end: Offset, it: &Range<Offset>| {
                if it.start <= end.plus(MAX_GAP) { Ok(it.end) } else { Err(end) }
            };
            let mut later = spans[spans.partition_point(|it| it.end <= span.end)..].iter();
            let (Ok(end) | Err(end)) = later.try_fold(span.end, near);
            let read = self.read_batches(at..end, self.upper(), (max_bytes, true)).await?;
            let Some(read) = read else {
                loads += 1;
                (at, has_room) = (end, loads < MAX_LOADS);
                continue;
            };
            for (batch, bytes) in read.views() {
                selection.add_gap(at..if batch.is_for_consumers { batch.first } else { batch.end });
                at = batch.end;
                let count = spans_within(spans, &batch, &mut wanted);
                if count == 0 || !batch.is_for_consumers {
                    continue;
                }
                let others = batch.end.0 - batch.first.0 - count;
                let excerpt = if others <= spare.max(count) {
                    spare -= others;
                    None
                } else {
                    let (live, view, wanted) = (Arc::clone(self), bytes.clone(), wanted.clone());
                    let thin = move || live.excerpt(owner, (batch, &view), &wanted);
                    turn.run(&self.partition, plain_bytes(&bytes), thin).await?
                };
                has_room = match excerpt {
                    Some(excerpt) => selection.add_thinned(batch, &excerpt, &wanted),
                    None => selection.add_whole(batch, bytes),
                };
                if !has_room {
                    break;
                }
            }
            reads.push(read);
        }
        Ok(reads)
    }
}
