//! What the header of a zstd frame declares (RFC 8878, 3.1.1.1), and which clients can read it.

use std::ops::RangeInclusive;

/// log₂ of the largest window that is accepted for contents of any size, and that is written.
pub(super) const WINDOW_LOG: u32 = 23;
/// The highest level whose window is at most that.
pub(super) const LAST_SMALL_WINDOW_LEVEL: i32 = 19;
/// The contents that librdkafka reads only if their size is declared, in bytes. It otherwise
/// triples a guess until that exceeds `receive.message.max.bytes`, whose default ends this range.
const MUST_BE_DECLARED: RangeInclusive<u64> = 33_333_333..=100_000_000;
const IS_ONE_SEGMENT: u8 = 1 << 5;
/// The maximum decompressed size of a block, in bytes.
pub(super) const BLOCK_BYTES: usize = 128 * 1024;
const MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

/// Whether the first frame needs a window beyond [`WINDOW_LOG`].
pub(super) fn has_large_window(frame: &[u8]) -> bool {
    window_bytes(frame) > Some(1 << WINDOW_LOG)
}

/// Returns the window that the first frame needs, or `None` if its header is invalid.
pub(super) fn window_bytes(frame: &[u8]) -> Option<u64> {
    declared_window_bytes(frame).or_else(|| content_bytes(frame))
}

/// Returns an upper bound of the decompressed size, or `None` unless the bytes are exactly one
/// frame.
pub(super) fn zstd_bound(frame: &[u8]) -> Option<usize> {
    let (descriptor, rest) = frame.strip_prefix(&MAGIC)?.split_first()?;
    let is_one_segment = descriptor & 0x20 != 0;
    let size_bytes = match descriptor >> 6 {
        0 => usize::from(is_one_segment),
        flag => 1 << flag,
    };
    let dictionary_bytes = (1_usize << (descriptor & 3)) / 2;
    let mut rest = rest.get(usize::from(!is_one_segment) + dictionary_bytes + size_bytes..)?;
    let mut bound = 0_usize;
    loop {
        let ([low, middle, high], body) = rest.split_first_chunk::<3>()?;
        let header = u32::from_le_bytes([*low, *middle, *high, 0]);
        let size = (header >> 3) as usize;
        let (stored_bytes, plain_bytes) = match (header >> 1) & 3 {
            0 => (size, size),
            1 => (1, size),
            _ => (size, BLOCK_BYTES),
        };
        rest = body.get(stored_bytes..)?;
        bound = bound.saturating_add(plain_bytes);
        if header & 1 == 1 {
            let checksum_bytes = if descriptor & 4 == 0 { 0 } else { 4 };
            return (rest.len() == checksum_bytes).then_some(bound);
        }
    }
}

/// Whether contents of this size lack a declaration that a client needs.
pub(super) fn lacks_size(frame: &[u8], plain_bytes: u64) -> bool {
    MUST_BE_DECLARED.contains(&plain_bytes) && content_bytes(frame) != Some(plain_bytes)
}

/// `None` for a single segment, whose window is as large as its contents.
fn declared_window_bytes(frame: &[u8]) -> Option<u64> {
    let [_, _, _, _, descriptor, window, ..] = *frame else { return None };
    let eighths = 8 + u64::from(window & 7);
    (descriptor & IS_ONE_SEGMENT == 0).then_some(eighths << (7 + (window >> 3)))
}

fn content_bytes(frame: &[u8]) -> Option<u64> {
    zstd::zstd_safe::get_frame_content_size(frame).ok().flatten()
}
