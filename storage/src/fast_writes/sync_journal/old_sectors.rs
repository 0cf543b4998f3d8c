//! Tells a write that a power cut has interrupted from one that the disk has destroyed.
//!
//! A write is acknowledged only when all its sectors are durable, so one sector that still has its
//! old bytes proves that it was not. The journal therefore records a fingerprint of each sector
//! that a group's first copy replaces, always before that sector: in the group's first entry, or
//! for its first sector in the previous group or the header. The first sector that a power cut has
//! left out is thus always recognized. Without such a proof, the write counts as lost.

use std::io;

use milena_protocol::ids::{Offset, Uuid};

use crate::disk::file_window::FileWindow;
use crate::fast_writes::segment_address::SegmentAddress;

/// The unit that a disk writes atomically.
pub(super) const SECTOR_BYTES: usize = 512;
/// The content of unused sectors. With zeros, a zeroed write would seem to have never happened.
pub(super) const FILLER: u8 = 0xe5;
/// The directory of the entry with the fingerprints. No log has it.
pub(super) const ENTRY_NAME: &str = "#";
/// The size of that entry's address and length.
pub(super) const ENTRY_HEAD_BYTES: usize = 37 + ENTRY_NAME.len();

/// Identifies the bytes that a generation has found in a sector.
pub(super) type Fingerprint = [u8; 4];

/// The checksums of what the sectors of a journal hold now.
#[derive(Debug)]
pub(super) struct SectorChecksums(Vec<u32>);

impl SectorChecksums {
    /// Those of a file that holds only [`FILLER`].
    pub(super) fn unused(file_bytes: usize) -> Self {
        Self(vec![crc32fast::hash(&[FILLER; SECTOR_BYTES]); file_bytes / SECTOR_BYTES])
    }

    pub(super) fn fingerprint(&self, generation: u64, position: u64) -> Fingerprint {
        let checksum = self.0.get(position as usize / SECTOR_BYTES).copied().unwrap_or(0);
        salted(checksum, generation, position)
    }

    /// Whether the sector at a position holds these bytes.
    pub(super) fn holds(&self, position: u64, sector: &[u8]) -> bool {
        self.0.get(position as usize / SECTOR_BYTES) == Some(&crc32fast::hash(sector))
    }

    pub(super) fn note_write(&mut self, position: u64, bytes: &[u8]) {
        let checksums = self.0.iter_mut().skip(position as usize / SECTOR_BYTES);
        checksums.zip(bytes.chunks(SECTOR_BYTES)).for_each(|(it, new)| *it = crc32fast::hash(new));
    }
}

/// The address of the entry with the fingerprints, in the group before the one at `next_group`.
pub(super) fn entry_address(next_group: u64) -> SegmentAddress<'static> {
    let (topic_id, base_offset) = (Uuid::ZERO, Offset::ZERO);
    SegmentAddress { directory: ENTRY_NAME, topic_id, base_offset, position: next_group }
}

/// Returns the fingerprint of what a file has at a position.
pub(super) fn read_fingerprint(
    file: &mut FileWindow,
    generation: u64,
    position: u64,
) -> io::Result<Fingerprint> {
    Ok(salted(crc32fast::hash(file.bytes(position, SECTOR_BYTES)?), generation, position))
}

/// Makes equal sectors differ between places and generations.
fn salted(checksum: u32, generation: u64, position: u64) -> Fingerprint {
    (checksum ^ (generation as u32).reverse_bits() ^ (position / SECTOR_BYTES as u64) as u32)
        .to_be_bytes()
}
