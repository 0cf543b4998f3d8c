//! `.txncheck`: the checksum of a segment's aborted transactions, also if there are none. It saves
//! the scan that `.txnindex` needs otherwise.
//!
//! One line: `1 POSITION END_OFFSET ENTRIES_CRC LOG_CRC`. The first `POSITION` bytes of the segment
//! hold the abort markers below `END_OFFSET`, whose index entries have the CRC-32 `ENTRIES_CRC`.
//! `LOG_CRC` covers the last bytes before `POSITION`, so the file does not match a segment that a
//! broker without knowledge of it has truncated or compacted. It is never synced.

use std::fs::File;
use std::io;
use std::ops::Range;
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

/// Returns the offset below which a segment's index is known to list exactly its aborted
/// transactions, although it may be damaged. Entries from `doubted` on were derived around damage.
pub(crate) fn recorded_end(segment: &Segment, doubted: Offset) -> Offset {
    let checked = read_file(segment).filter(|(text, position, end)| {
        let hits = |bytes: &Range<u64>| {
            bytes.start < *position && *position < bytes.end + FINGERPRINT_BYTES
        };
        let is_fingerprint_damaged =
            segment.integrity.damage.lock().iter().any(|it| hits(&it.bytes));
        let fields = if is_fingerprint_damaged { 4 } else { 5 };
        render(segment, *position, *end)
            .is_ok_and(|it| it.split(' ').take(fields).eq(text.split(' ').take(fields)))
    });
    let verification = &segment.verification;
    let is_verified = verification.are_transactions_verified()
        || checked
            .as_ref()
            .is_some_and(|(_, position, _)| *position >= verification.inherited_bytes());
    let ends = [
        checked.map(|(.., end)| end),
        is_verified.then_some(doubted),
        verification.recorded_before_repair.get().copied(),
    ];
    ends.into_iter().flatten().fold(segment.base_offset, Offset::max)
}

/// Returns the text of the check file, with its position and end offset.
fn read_file(segment: &Segment) -> Option<(String, u64, Offset)> {
    let text = std::fs::read_to_string(segment.path(SegmentFileKind::TransactionCheck)).ok()?;
    let mut fields = text.split(' ').skip(1);
    let position: u64 = fields.next()?.parse().ok()?;
    let end = Offset(fields.next()?.parse().ok()?);
    Some((text, position, end))
}

fn matches_file(segment: &Segment) -> Option<bool> {
    let (text, position, end) = read_file(segment)?;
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
