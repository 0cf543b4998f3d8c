//! What a merge knows about one replica at the offset that it has reached.

use std::ops::Range;

use bytes::{Buf, Bytes};
use milena_protocol::ids::Offset;
use milena_protocol::record::batch::Batch;
use milena_protocol::record::run::Batches;

use crate::error::{ReadError, StorageError};
use crate::log::reader::{LogReader, ReadLimit};
use crate::log::state::LogState;
use crate::repair::error::RepairError;
use crate::repair::fill;
use crate::repair::rules::RepairRules;
use crate::segment::Segment;
use crate::segment::batch_check::BatchRules;

const LOCAL_READ_BYTES: usize = 1 << 20;

/// What a replica has at an offset.
pub(super) enum ReplicaView<'c> {
    /// It is unknown up to `end`.
    Unreadable {
        end: Offset,
    },
    /// Compaction has removed all batches up to `end`.
    Gap {
        end: Offset,
    },
    Batch(Batch<'c>),
}

#[derive(Clone, Debug, Default)]
pub(super) struct ReplicaCursor {
    unreadable_end: Offset,
    /// The end of a gap that no batch in `batches` shows.
    gap_end: Offset,
    /// The next batches, verified.
    batches: Bytes,
    search: Option<DamageSearch>,
}

/// The search for the end of another replica's damage, which a failed fetch does not report.
#[derive(Clone, Copy, Debug)]
struct DamageSearch {
    last_failed: Offset,
    first_read: Offset,
    /// Doubles with each failure, until it reaches half of the distance.
    step: i64,
}

impl DamageSearch {
    fn next_offset(&self) -> Offset {
        self.last_failed.plus(self.step.min((self.first_read.0 - self.last_failed.0) / 2))
    }
}

impl ReplicaCursor {
    /// Moves to the first of `offsets`. Returns the offset to fetch if [`Self::view`] needs more.
    /// The merged batches end at `batches_end`.
    pub(super) fn next_fetch(
        &mut self,
        offsets: &Range<Offset>,
        batches_end: Offset,
    ) -> Option<Offset> {
        if let Some(search) = self.search {
            return Some(search.next_offset());
        }
        while let Ok((batch, _)) = Batch::parse(&self.batches) {
            // The records of an operator's skip were lost, not compacted.
            let is_reached = batch.base_offset() <= offsets.start;
            let is_unusable = batch.base_offset() < batches_end || fill::is_placeholder(&batch);
            if batch.next_offset() > offsets.start && !(is_reached && is_unusable) {
                break;
            }
            self.unreadable_end = self.unreadable_end.max(batch.next_offset());
            self.batches.advance(batch.total_bytes());
        }
        let is_known = offsets.start < self.unreadable_end.max(self.gap_end);
        (!is_known && self.batches.is_empty()).then_some(offsets.start)
    }

    pub(super) fn view(&self, offset: Offset) -> ReplicaView<'_> {
        match Batch::parse(&self.batches) {
            _ if offset < self.unreadable_end => {
                ReplicaView::Unreadable { end: self.unreadable_end }
            }
            Ok((batch, _)) if batch.base_offset() <= offset => ReplicaView::Batch(batch),
            Ok((batch, _)) => ReplicaView::Gap { end: batch.base_offset() },
            Err(_) => ReplicaView::Gap { end: self.gap_end },
        }
    }

    /// Adds another replica's response to the last [`Self::next_fetch`].
    pub(super) fn accept<R: RepairRules>(
        &mut self,
        records: &[u8],
        offsets: &Range<Offset>,
        rules: &BatchRules,
    ) {
        let fetched = self.search.map_or(offsets.start, |search| search.next_offset());
        let copies = copies_in::<R>(records, fetched, rules);
        let search = match (self.search, copies.is_empty()) {
            (None, false) => return self.batches = Bytes::copy_from_slice(copies),
            (None, true) => DamageSearch { last_failed: fetched, first_read: offsets.end, step: 1 },
            (Some(search), false) => DamageSearch { first_read: fetched, ..search },
            (Some(search), true) => {
                DamageSearch { last_failed: fetched, step: search.step.saturating_mul(2), ..search }
            }
        };
        self.search = Some(search).filter(|it| it.last_failed.plus(1) < it.first_read);
        self.unreadable_end = search.first_read;
    }

    /// Reads this replica's own log from the first of `offsets` on.
    pub(super) fn read_local(
        &mut self,
        log: &LogReader,
        offsets: &Range<Offset>,
    ) -> Result<(), RepairError> {
        let segments = log.state().segments.load_full();
        let index = LogState::segment_index(&segments, offsets.start);
        let damage = segments.iter().skip(index).find_map(|segment| {
            let damage = segment.integrity.damage.lock();
            damage.iter().find(|range| range.offsets.end > offsets.start).cloned()
        });
        if let Some(range) = damage.as_ref().filter(|it| it.offsets.start <= offsets.start) {
            self.unreadable_end = range.offsets.end;
            return Ok(());
        }
        match log.read_blocking(offsets.start, ReadLimit::for_repair(offsets.end, LOCAL_READ_BYTES))
        {
            Ok(slice) if slice.records.is_empty() => self.gap_end = offsets.end,
            Ok(slice) => {
                let len = Batches::new(&slice.records).map(|batch| batch.total_bytes()).sum();
                self.batches = Bytes::copy_from_slice(slice.records.get(..len).unwrap_or_default());
                slice.ensure_intact().map_err(|_| RepairError::Disturbed)?;
            }
            Err(ReadError::Corrupt { segment, position }) => {
                let is_met = |start, at| segment == start && position >= at;
                match (damage, segments.get(index), segments.get(index + 1)) {
                    (Some(range), ..) if is_met(range.segment, range.bytes.start) => {
                        self.gap_end = range.offsets.start;
                    }
                    // The gap after a segment's last batch, which is damaged.
                    (_, Some(own), Some(next)) if ends_in_damage(own, offsets.start) => {
                        match log.state().is_hole(own, &(offsets.start..next.base_offset)) {
                            true => self.unreadable_end = next.base_offset,
                            false => self.gap_end = next.base_offset,
                        }
                    }
                    _ => return Err(RepairError::Disturbed),
                }
            }
            Err(ReadError::Storage(error)) if error != StorageError::Deleted => {
                return Err(error.into());
            }
            Err(_) => return Err(RepairError::Disturbed),
        }
        Ok(())
    }
}

/// Whether a segment's file ends with known damage that is below `offset`.
fn ends_in_damage(segment: &Segment, offset: Offset) -> bool {
    let damage = segment.integrity.damage.lock();
    damage.iter().any(|range| range.bytes.end == segment.size() && range.offsets.end <= offset)
}

/// The first batches of a response to a fetch at `offset` that are intact copies of this log's.
fn copies_in<'r, R: RepairRules>(
    records: &'r [u8],
    offset: Offset,
    rules: &BatchRules,
) -> &'r [u8] {
    let (mut len, mut end) = (0, None);
    for batch in Batches::new(records) {
        // A later batch only shows where a gap ends, and this replica may not have its epoch yet.
        let is_later = batch.base_offset() >= rules.offsets.end
            && Some(batch.leader_epoch()) > rules.epochs.latest();
        if batch.verify_crc().is_err()
            || Some(batch.base_offset()) < end
            || batch.next_offset() <= offset.max(batch.base_offset())
            || !is_later && !R::is_copy(rules.has_expected_epoch(&batch))
        {
            break;
        }
        (len, end) = (len + batch.total_bytes(), Some(batch.next_offset()));
    }
    records.get(..len).unwrap_or_default()
}
