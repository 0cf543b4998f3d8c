//! The scattered records that one response can carry. Only these are offered to the state machine,
//! because clients finish an acquired offset that the response lacks.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use milena_coordinators::share::partition::{AcquiredRange, LogBatch};
use milena_protocol::ids::Offset;
use milena_protocol::record::batch::HEADER_BYTES;
use milena_protocol::record::rebuild::excerpt::Excerpt;

pub(super) struct Selection {
    /// The batches and parts of batches that can be sent, and the offsets that have no record.
    pub(super) offered: Vec<LogBatch>,
    sources: Vec<(LogBatch, BatchSource)>,
    bytes: usize,
    max_bytes: usize,
    /// Whether the next batch or record may exceed `max_bytes`.
    may_exceed: bool,
}

enum BatchSource {
    Whole(Bytes),
    Thinned(Arc<Excerpt>),
}

impl Selection {
    pub(super) fn new(max_bytes: usize, may_exceed: bool) -> Self {
        Self { offered: Vec::new(), sources: Vec::new(), bytes: 0, max_bytes, may_exceed }
    }

    fn reserve(&mut self, bytes: usize) -> bool {
        let fits = std::mem::take(&mut self.may_exceed) || self.bytes + bytes <= self.max_bytes;
        self.bytes += if fits { bytes } else { 0 };
        fits
    }

    /// Notes offsets that have no record for consumers.
    pub(super) fn add_gap(&mut self, Range { start: first, end }: Range<Offset>) {
        let gap = LogBatch { first, end, bytes: 0, appended_at: None, is_for_consumers: false };
        self.offered.extend((first < end).then_some(gap));
    }

    /// Adds a batch if it fits, and returns whether it does.
    pub(super) fn add_whole(&mut self, batch: LogBatch, bytes: Bytes) -> bool {
        let fits = self.reserve(batch.bytes);
        if fits {
            self.offered.push(batch);
            self.sources.push((batch, BatchSource::Whole(bytes)));
        }
        fits
    }

    /// Adds as many wanted records as fit, and returns whether all do. The excerpt must have each
    /// of them that exists.
    pub(super) fn add_thinned(
        &mut self,
        batch: LogBatch,
        excerpt: &Arc<Excerpt>,
        wanted: &[Range<Offset>],
    ) -> bool {
        self.sources.push((batch, BatchSource::Thinned(Arc::clone(excerpt))));
        self.bytes += HEADER_BYTES;
        for span in wanted {
            let mut at = span.start;
            for run in excerpt.within(span).chunk_by(|a, b| a.offset.plus(1) == b.offset) {
                let first = run[0].offset;
                self.add_gap(at..first);
                let fitting = run.iter().take_while(|it| self.reserve(it.bytes as usize)).count();
                at = first.plus(fitting as i64);
                self.offered.extend((fitting > 0).then_some(LogBatch { first, end: at, ..batch }));
                if fitting < run.len() {
                    return false;
                }
            }
            self.add_gap(at..span.end);
        }
        true
    }

    /// The size of the batches if none is thinned.
    pub(super) fn whole_bytes(&self) -> Option<usize> {
        self.sources.iter().all(|it| matches!(it.1, BatchSource::Whole(_))).then_some(self.bytes)
    }

    /// Copies the batches that have acquired records. Returns `None` if the log became unreadable.
    pub(super) fn copy(&self, acquired: &[AcquiredRange]) -> Option<Bytes> {
        let spans: Vec<_> = acquired.iter().map(|it| it.first..it.last.plus(1)).collect();
        let (mut out, mut within) = (Vec::with_capacity(self.bytes), Vec::new());
        for (batch, source) in &self.sources {
            match source {
                _ if spans_within(&spans, batch, &mut within) == 0 => {}
                BatchSource::Thinned(excerpt) => excerpt.write(&within, &mut out),
                BatchSource::Whole(bytes) => {
                    out.extend_from_slice(bytes);
                    milena_storage::is_intact(bytes).then_some(())?;
                }
            }
        }
        Some(out.into())
    }
}

/// Sets `within` to the parts of ascending spans that are in a batch, and counts their offsets.
pub(super) fn spans_within(
    spans: &[Range<Offset>],
    batch: &LogBatch,
    within: &mut Vec<Range<Offset>>,
) -> i64 {
    let from = spans[spans.partition_point(|span| span.end <= batch.first)..].iter();
    let overlapping = from.take_while(|span| span.start < batch.end);
    within.clear();
    within.extend(overlapping.map(|span| span.start.max(batch.first)..span.end.min(batch.end)));
    within.iter().map(|span| span.end.0 - span.start.0).sum()
}
