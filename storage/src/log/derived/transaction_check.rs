//! `.txncheck`: the checksum of a segment's aborted transactions, also if there are none. It saves
//! the scan that `.txnindex` needs otherwise.
//!
//! One line: `1 POSITION END_OFFSET ENTRIES_CRC LOG_CRC`. The first `POSITION` bytes of the segment
//! hold the abort markers below `END_OFFSET`, whose index entries have the CRC-32 `ENTRIES_CRC`.
//! `LOG_CRC` covers the last bytes before `POSITION`, so the file does not match a segment that a
//! broker without knowledge of it has truncated or compacted. It is never synced.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use milena_protocol::ids::Offset;

use crate::disk::Disk;
use crate::disk::checkpoint::{self, DurabilityLevel};
use crate::segment::{Segment, SegmentFileKind};

/// Bytes of the segment that `LOG_CRC` covers.
const FINGERPRINT_BYTES: u64 = 512;

/// Marks a segment's aborted transactions as verified if its check file matches them. Returns
/// whether they are verified.
pub(super) fn verify(segment: &Segment) -> bool {
    if segment.verification.are_transactions_verified() {
        return true;
    }
    let is_valid = matches_file(segment) == Some(true) && !segment.is_replaced();
    if is_valid {
        segment.verification.set_transactions_verified();
    }
    is_valid
}

fn matches_file(segment: &Segment) -> Option<bool> {
    let text = std::fs::read_to_string(segment.path(SegmentFileKind::TransactionCheck)).ok()?;
    let mut fields = text.split(' ').skip(1);
    let position: u64 = fields.next()?.parse().ok()?;
    let end = Offset(fields.next()?.parse().ok()?);
    let covers = (segment.verification.inherited_bytes()..=segment.size()).contains(&position);
    Some(covers && render(segment, position, end).ok()? == text)
}

/// Writes the check file for the first `position` bytes of a segment, which end at offset `end`.
/// Writes nothing if the aborted transactions are not verified.
pub(crate) fn write(
    disk: &dyn Disk,
    segment: &Segment,
    position: u64,
    end: Offset,
) -> io::Result<()> {
    if position == 0 || !verify(segment) {
        return Ok(());
    }
    let text = render(segment, position, end)?;
    let path = segment.path(SegmentFileKind::TransactionCheck);
    checkpoint::replace_atomically(disk, &path, text.as_bytes(), DurabilityLevel::ProcessCrash)
}

/// Writes the check file for all of a sealed segment.
pub(crate) fn write_sealed(disk: &dyn Disk, segment: &Segment) -> io::Result<()> {
    write(disk, segment, segment.size(), Offset(i64::MAX))
}

fn render(segment: &Segment, position: u64, end: Offset) -> io::Result<String> {
    let start = position.saturating_sub(FINGERPRINT_BYTES);
    let mut last_bytes = vec![0; (position - start) as usize];
    File::open(segment.path(SegmentFileKind::Log))?.read_exact_at(&mut last_bytes, start)?;
    let entries_crc = segment.with_transactions(|index| index.checksum_below(end));
    let log_crc = crc32fast::hash(&last_bytes);
    Ok(format!("1 {position} {end} {entries_crc:08x} {log_crc:08x}\n"))
}
