//! Decides whether a stored batch is intact.
//!
//! The checksum does not cover the base offset and the leader epoch, so these are checked against
//! the batch's neighbours and the bounds of its segment. Gaps between batches are valid, because
//! compaction leaves them and followers copy them. In a log without gaps every changed base offset
//! overlaps a neighbour or leaves the segment; beside a gap, `gap_witness` exposes it.

use std::fmt;
use std::ops::Range;
use std::path::PathBuf;

use milena_protocol::ids::{LeaderEpoch, Offset};
use milena_protocol::record::batch::{ATTRIBUTES_POSITION, Batch, MAGIC_POSITION};

use crate::index::leader_epochs::LeaderEpochHistory;

/// The start of a header: base offset, length, leader epoch and magic.
pub(crate) const PREFIX_BYTES: usize = MAGIC_POSITION + 1;
pub(crate) const LAST_OFFSET_DELTA_POSITION: usize = ATTRIBUTES_POSITION + 2;

/// The kind of damage at the start of a damaged range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DamageKind {
    /// There is no valid batch header, or the disk cannot read it.
    Header,
    /// The checksum of a batch does not match.
    Checksum,
    /// The base offset of a batch contradicts its neighbours.
    BaseOffset,
    /// The leader epoch of a batch contradicts its neighbours and the log's epochs.
    LeaderEpoch,
    /// A segment file is missing, empty or too short.
    Missing,
}

impl fmt::Display for DamageKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Header => "unreadable batch header",
            Self::Checksum => "checksum mismatch",
            Self::BaseOffset => "wrong base offset",
            Self::LeaderEpoch => "wrong leader epoch",
            Self::Missing => "missing or truncated segment",
        })
    }
}

/// A part of a segment that cannot be served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedRange {
    /// The segment's file.
    pub path: PathBuf,
    pub segment: Offset,
    /// The damaged bytes; empty where the file ends too early.
    pub bytes: Range<u64>,
    /// The offsets between the intact batches on both sides, without gaps that are known.
    pub offsets: Range<Offset>,
    pub kind: DamageKind,
    /// The offsets of the valid batches after it that may be the end of a damaged record. Only
    /// repairs read them while the range exists.
    pub unconfirmed: Range<Offset>,
    /// The end of those batches, or of `bytes` if there are none.
    pub confirmed_position: u64,
}

impl DamagedRange {
    /// Describes the damage for an operator, with the unconfirmed offsets if there are any.
    pub fn cause(&self) -> String {
        let Self { kind, unconfirmed: Range { start, end }, .. } = self;
        match start < end {
            true => format!("{kind}; unconfirmed offsets {start} to {}", end.plus(-1)),
            false => kind.to_string(),
        }
    }

    pub(crate) fn is_unconfirmed(&self, position: u64) -> bool {
        (self.bytes.end..self.confirmed_position).contains(&position)
    }
}

/// The fields of a header that the checksum does not cover.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchPrefix {
    pub(crate) base_offset: Offset,
    pub(crate) epoch: LeaderEpoch,
}

impl BatchPrefix {
    /// Decodes the start of `bytes`; `None` if it is too short or has the wrong magic.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (base, rest) = bytes.split_first_chunk()?;
        let (_length, rest) = rest.split_first_chunk::<4>()?;
        let (epoch, rest) = rest.split_first_chunk()?;
        (rest.first() == Some(&2)).then(|| Self {
            base_offset: Offset(i64::from_be_bytes(*base)),
            epoch: LeaderEpoch(i32::from_be_bytes(*epoch)),
        })
    }
}

/// The expectations for the next batch, derived from the intact batches so far.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchCursor {
    pub(crate) next_offset: Offset,
    epoch: Option<LeaderEpoch>,
}

/// The constraints on the batches of one segment.
#[derive(Clone, Debug)]
pub(crate) struct BatchRules {
    /// From the segment's base offset to that of the next one.
    pub(crate) offsets: Range<Offset>,
    pub(crate) epochs: LeaderEpochHistory,
}

impl BatchRules {
    /// Returns the cursor for a batch whose predecessor is unknown.
    pub(crate) fn start(&self) -> BatchCursor {
        BatchCursor { next_offset: self.offsets.start, epoch: None }
    }

    /// Checks a batch and returns the cursor after it. `following` holds the bytes after the batch.
    pub(crate) fn check(
        &self,
        cursor: BatchCursor,
        batch: &Batch<'_>,
        following: &[u8],
    ) -> Result<BatchCursor, DamageKind> {
        batch.verify_crc().map_err(|_| DamageKind::Checksum)?;
        let (base, epoch) = (batch.base_offset(), batch.leader_epoch());
        let end = base.0.checked_add(i64::from(batch.last_offset_delta()) + 1).map(Offset);
        let end = end.filter(|end| base < *end && *end <= self.offsets.end);
        let end = end.filter(|_| base >= cursor.next_offset).ok_or(DamageKind::BaseOffset)?;
        let next = BatchPrefix::decode(following);
        // With no gap before it, this batch's offset is correct and an overlap is the next batch's
        // fault.
        if base > cursor.next_offset && next.is_some_and(|next| next.base_offset < end) {
            return Err(DamageKind::BaseOffset);
        }
        if !self.has_expected_epoch(batch) {
            // The epoch file may itself be damaged, so both neighbours must agree with it. Even
            // then it may have moved the start of an epoch by this one batch.
            let is_start_known = !self.epochs.is_unverified && epoch.0 >= 0;
            let previous = cursor.epoch.map(|epoch| (cursor.next_offset.plus(-1), epoch));
            let next = next.map(|next| (next.base_offset, next.epoch));
            let mut neighbours = previous.into_iter().chain(next);
            let contradicts =
                |(offset, other)| (is_start_known || other != epoch) && self.expects(offset, other);
            if neighbours.all(contradicts) {
                return Err(DamageKind::LeaderEpoch);
            }
        }
        Ok(BatchCursor { next_offset: end, epoch: Some(epoch) })
    }

    /// Whether the log's epochs agree with the batch, or do not cover its offset.
    pub(crate) fn has_expected_epoch(&self, batch: &Batch<'_>) -> bool {
        self.expects(batch.base_offset(), batch.leader_epoch())
    }

    fn expects(&self, offset: Offset, epoch: LeaderEpoch) -> bool {
        let expected = self.epochs.epoch_at(offset);
        expected == LeaderEpoch::NONE || expected == epoch
    }
}
