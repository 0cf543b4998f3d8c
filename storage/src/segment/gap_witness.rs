//! `.gaps`: a second copy of the base offsets that nothing else confirms.
//!
//! A batch's checksum does not cover its base offset. Between two direct neighbours a changed one
//! overlaps either of them, but beside a gap that compaction has left it may move unnoticed. Each
//! batch beside a gap therefore has a witness. A segment without gaps has no such file.
//!
//! | bytes | field |
//! |---|---|
//! | 4 | the batch's position; it rises from entry to entry |
//! | 4 | its size |
//! | 4 | its CRC-32C |
//! | 8 | its base offset |
//! | 4 | its last offset delta |
//! | 4 | CRC-32 of the version (1 byte), the segment's base offset and the fields above |
//!
//! A witness counts only for a batch with its CRC-32C, so it says nothing about what Apache Kafka
//! has since written at its position. A damaged or missing one says nothing either.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use bytes::Bytes;
use milena_protocol::ids::Offset;
use milena_protocol::record::batch::{Batch, CRC_POSITION, LENGTH_POSITION, LOG_OVERHEAD_BYTES};

use crate::disk::map::SegmentMap;
use crate::health;
use crate::segment::batch_check::{
    BatchCursor, BatchRules, DamageKind, LAST_OFFSET_DELTA_POSITION,
};

pub(crate) const WITNESS_BYTES: usize = 28;
const CHECKED_BYTES: usize = WITNESS_BYTES - 4;
const VERSION: u8 = 1;
/// A longer file is mapped instead of read, so that its memory can be reclaimed.
const MAX_READ_BYTES: usize = 64 << 10;

/// The offsets of the batch at a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct GapWitness {
    pub(crate) position: u64,
    pub(crate) bytes: u32,
    pub(crate) crc: u32,
    pub(crate) base_offset: Offset,
    pub(crate) last_offset_delta: i32,
}

impl GapWitness {
    pub(crate) fn of(position: u64, batch: &Batch<'_>) -> Self {
        let (crc, base_offset) = (batch.crc(), batch.base_offset());
        let (bytes, last_offset_delta) = (batch.total_bytes() as u32, batch.last_offset_delta());
        Self { position, bytes, crc, base_offset, last_offset_delta }
    }

    /// The witness of a batch of which only the header is given.
    pub(crate) fn of_header(position: u64, header: &[u8]) -> Option<Self> {
        let length = u32::from_be_bytes(field(header, LENGTH_POSITION)?);
        Some(Self {
            position,
            bytes: length.saturating_add(LOG_OVERHEAD_BYTES as u32),
            crc: u32::from_be_bytes(field(header, CRC_POSITION)?),
            base_offset: Offset(i64::from_be_bytes(field(header, 0)?)),
            last_offset_delta: i32::from_be_bytes(field(header, LAST_OFFSET_DELTA_POSITION)?),
        })
    }

    pub(crate) fn next_offset(&self) -> Offset {
        Offset(self.base_offset.0.saturating_add(i64::from(self.last_offset_delta) + 1))
    }

    /// Appends the entry for the segment at `segment`.
    pub(crate) fn encode(&self, segment: Offset, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend(u32::try_from(self.position).unwrap_or(u32::MAX).to_be_bytes());
        out.extend(self.bytes.to_be_bytes());
        out.extend(self.crc.to_be_bytes());
        out.extend(self.base_offset.0.to_be_bytes());
        out.extend(self.last_offset_delta.to_be_bytes());
        let checksum = checksum(segment, out.get(start..).unwrap_or_default());
        out.extend(checksum.to_be_bytes());
    }

    fn decode(segment: Offset, entry: &[u8; WITNESS_BYTES]) -> Option<Self> {
        let witness = Self {
            position: position_of(entry),
            bytes: u32::from_be_bytes(field(entry, 4)?),
            crc: u32::from_be_bytes(field(entry, 8)?),
            base_offset: Offset(i64::from_be_bytes(field(entry, 12)?)),
            last_offset_delta: i32::from_be_bytes(field(entry, 20)?),
        };
        let stored = u32::from_be_bytes(field(entry, CHECKED_BYTES)?);
        (stored == checksum(segment, entry.get(..CHECKED_BYTES)?)).then_some(witness)
    }
}

/// The witnesses of one segment. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct GapWitnesses {
    segment: Offset,
    bytes: Bytes,
}

impl GapWitnesses {
    /// Reads the file of the segment at `segment`. One that is missing or unreadable is empty.
    ///
    /// # Errors
    /// Only if the process lacks descriptors or memory.
    pub(crate) fn read(path: &Path, segment: Offset) -> io::Result<Self> {
        match read_or_map(path) {
            Err(error) if health::is_exhaustion(&error) => Err(error),
            read => Ok(Self { segment, bytes: read.unwrap_or_default() }),
        }
    }

    /// Encodes witnesses, which are in the order of their positions.
    pub(crate) fn from_sorted(segment: Offset, sorted: impl Iterator<Item = GapWitness>) -> Self {
        let mut bytes = Vec::new();
        sorted.for_each(|witness| witness.encode(segment, &mut bytes));
        Self { segment, bytes: bytes.into() }
    }

    /// The content of the file.
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    fn entries(&self) -> &[[u8; WITNESS_BYTES]] {
        self.bytes.as_chunks().0
    }

    /// The witnesses that are not damaged.
    pub(crate) fn iter(&self) -> impl Iterator<Item = GapWitness> {
        self.entries().iter().filter_map(|entry| GapWitness::decode(self.segment, entry))
    }

    /// The last witness below a position, and the size of the file up to its end.
    pub(crate) fn last_below(&self, position: u64) -> Option<(GapWitness, u64)> {
        self.entries().iter().enumerate().rev().find_map(|(index, entry)| {
            let witness = GapWitness::decode(self.segment, entry)?;
            (witness.position < position).then(|| (witness, ((index + 1) * WITNESS_BYTES) as u64))
        })
    }

    pub(crate) fn at(&self, position: u64) -> Option<GapWitness> {
        let index = self.entries().binary_search_by_key(&position, position_of).ok()?;
        GapWitness::decode(self.segment, self.entries().get(index)?)
    }

    /// The witnessed base offset of a batch whose checksum matches.
    pub(crate) fn base_offset_of(&self, position: u64, batch: &Batch<'_>) -> Option<Offset> {
        self.at(position).filter(|it| it.crc == batch.crc()).map(|it| it.base_offset)
    }

    /// Whether a batch whose checksum matches has another base offset than its witness.
    pub(crate) fn has_moved(&self, position: u64, batch: &Batch<'_>) -> bool {
        self.base_offset_of(position, batch).is_some_and(|base| base != batch.base_offset())
    }

    /// Whether enough of a damaged batch's header is left to show that it has a witness.
    pub(crate) fn recognizes(&self, position: u64, header: &[u8]) -> bool {
        let found = self.at(position).zip(GapWitness::of_header(position, header));
        found.is_some_and(|(witness, left)| {
            witness.crc == left.crc
                || witness.base_offset == left.base_offset
                    && witness.next_offset() == left.next_offset()
        })
    }

    /// The witness of the batch that ends at a position.
    pub(crate) fn ending_at(&self, position: u64) -> Option<GapWitness> {
        let count = self.entries().partition_point(|entry| position_of(entry) < position);
        let witness = GapWitness::decode(self.segment, self.entries().get(count.checked_sub(1)?)?)?;
        (witness.position + u64::from(witness.bytes) == position).then_some(witness)
    }

    /// As [`BatchRules::check`], and compares the batch at `position` with its witness.
    pub(crate) fn check(
        &self,
        rules: &BatchRules,
        cursor: BatchCursor,
        (position, batch): (u64, &Batch<'_>),
        following: &[u8],
    ) -> Result<BatchCursor, DamageKind> {
        match rules.check(cursor, batch, following) {
            Err(DamageKind::Checksum) => Err(DamageKind::Checksum),
            _ if self.has_moved(position, batch) => Err(DamageKind::BaseOffset),
            checked => checked,
        }
    }

    pub(crate) fn contains(&self, witness: &GapWitness) -> bool {
        self.at(witness.position) == Some(*witness)
    }

    /// Adds witnesses. For the same batch the older one stays, because the batch may have moved.
    pub(crate) fn with(&self, added: &[GapWitness]) -> Self {
        let mut all: Vec<GapWitness> = self.iter().chain(added.iter().copied()).collect();
        all.sort_by_key(|witness| witness.position);
        all.dedup_by(|newer, older| {
            let is_same_position = newer.position == older.position;
            if is_same_position && newer.crc != older.crc {
                *older = *newer;
            }
            is_same_position
        });
        Self::from_sorted(self.segment, all.into_iter())
    }
}

/// Picks the batches beside gaps from the consecutive batches of a segment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct GapFinder {
    next_offset: Offset,
    /// The last batch, unless it has been picked.
    previous: Option<GapWitness>,
}

impl GapFinder {
    /// Starts where a batch without a gap before it has the base offset `next_offset`.
    pub(crate) fn new(next_offset: Offset) -> Self {
        Self { next_offset, previous: None }
    }

    /// Returns the witnesses that the next batch calls for.
    pub(crate) fn observe(
        &mut self,
        batch: GapWitness,
    ) -> impl Iterator<Item = GapWitness> + use<> {
        let has_gap = batch.base_offset > self.next_offset;
        let picked = if has_gap { [self.previous, Some(batch)] } else { [None; 2] };
        *self = Self { next_offset: batch.next_offset(), previous: (!has_gap).then_some(batch) };
        picked.into_iter().flatten()
    }

    /// Returns the witness of the last batch, if the segment's offsets end later than it does.
    pub(crate) fn finish(&self, end: Offset) -> Option<GapWitness> {
        self.previous.filter(|_| self.next_offset < end)
    }
}

fn read_or_map(path: &Path) -> io::Result<Bytes> {
    let file = File::open(path)?;
    let len = usize::try_from(file.metadata()?.len()).unwrap_or(usize::MAX);
    if len > MAX_READ_BYTES {
        // A page that faults reads as zeros, which are no valid witness.
        return Ok(SegmentMap::read_only(&file, len)?.view(0..len).unwrap_or_default());
    }
    let mut bytes = Vec::with_capacity(len);
    file.take(len as u64).read_to_end(&mut bytes)?;
    Ok(bytes.into())
}

fn position_of(entry: &[u8; WITNESS_BYTES]) -> u64 {
    field(entry, 0).map_or(0, u32::from_be_bytes).into()
}

fn field<const N: usize>(bytes: &[u8], position: usize) -> Option<[u8; N]> {
    bytes.get(position..)?.first_chunk().copied()
}

fn checksum(segment: Offset, fields: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&[VERSION]);
    hasher.update(&segment.0.to_be_bytes());
    hasher.update(fields);
    hasher.finalize()
}
