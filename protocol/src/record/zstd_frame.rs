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

/// Whether the first frame needs a window beyond [`WINDOW_LOG`].
pub(super) fn has_large_window(frame: &[u8]) -> bool {
    let window_bytes = declared_window_bytes(frame).or_else(|| content_bytes(frame));
    window_bytes > Some(1 << WINDOW_LOG)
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
