//! Bounds how far the batches of one request may expand when they are decompressed.
//!
//! Snappy, LZ4 and gzip cannot expand by more than [`MAX_PLAIN_RATIO`]. Zstandard can expand 30
//! times more, so a request shares one allowance for the excess. The block headers of a batch give
//! an upper bound of its size; only a batch whose bound is above the ratio is measured.

use std::io;

use super::batch::Batch;
use super::compression::{Compression, Decoder};
use super::validate::MAX_PLAIN_BYTES;
use super::zstd_frame::zstd_bound;
use super::{lz4, snappy};

/// The decompressed bytes allowed per byte of a batch without charging the budget.
pub const MAX_PLAIN_RATIO: usize = 1_100;
/// The ratio assumed for gzip, whose declared size cannot be trusted. Ordinary data stays below it.
const GZIP_RATIO: usize = 32;

/// A request's remaining budget for decompressed bytes beyond [`MAX_PLAIN_RATIO`].
#[derive(Debug)]
pub struct ExpansionBudget {
    left_bytes: usize,
}

impl Default for ExpansionBudget {
    /// Enough for one batch of any valid size.
    fn default() -> Self {
        Self { left_bytes: MAX_PLAIN_BYTES }
    }
}

impl ExpansionBudget {
    /// Whether a batch may expand by more than [`MAX_PLAIN_RATIO`]. Decompresses nothing.
    #[inline]
    pub fn must_measure(batch: &Batch<'_>) -> bool {
        batch.attributes().codec() == Some(Compression::Zstd)
            && zstd_bound(batch.records_bytes()).is_none_or(|bound| bound > paid_bytes(batch))
    }

    /// Decompresses a batch and charges its excess. Returns false if that exceeds the remaining
    /// budget. An invalid batch passes, so that validation reports the real cause.
    #[must_use]
    pub fn charge(&mut self, batch: &Batch<'_>) -> bool {
        let allowed_bytes = paid_bytes(batch).saturating_add(self.left_bytes);
        let plain_bytes = measure(batch, allowed_bytes.min(MAX_PLAIN_BYTES));
        let excess_bytes = plain_bytes.saturating_sub(paid_bytes(batch));
        self.left_bytes = self.left_bytes.saturating_sub(excess_bytes);
        plain_bytes <= allowed_bytes
    }
}

/// Estimates the bytes that validating a batch decompresses, from its headers. It is an upper
/// bound, except for a gzip stream that understates its size.
pub fn estimate_plain_bytes(batch: &Batch<'_>) -> usize {
    let records = batch.records_bytes();
    let estimate = match batch.attributes().codec().unwrap_or_default() {
        Compression::None => Some(0),
        Compression::Gzip => records.last_chunk().map(|declared| {
            (u32::from_le_bytes(*declared) as usize).max(records.len().saturating_mul(GZIP_RATIO))
        }),
        Compression::Snappy => Some(records.len().saturating_mul(snappy::MAX_EXPANSION)),
        Compression::Lz4 => lz4::Frame::open(records).ok().and_then(lz4::Frame::plain_bound),
        Compression::Zstd => zstd_bound(records),
    };
    estimate.unwrap_or(MAX_PLAIN_BYTES).min(MAX_PLAIN_BYTES)
}

fn paid_bytes(batch: &Batch<'_>) -> usize {
    batch.total_bytes().saturating_mul(MAX_PLAIN_RATIO)
}

/// Returns the number of bytes that a batch decompresses to before its end or an error, up to
/// `limit_bytes` + 1.
fn measure(batch: &Batch<'_>, limit_bytes: usize) -> usize {
    let codec = batch.attributes().codec().unwrap_or_default();
    let Ok(decoder) = Decoder::begin(codec, batch.records_bytes(), usize::MAX) else { return 0 };
    let mut limited = io::Read::take(decoder, limit_bytes as u64 + 1);
    // Bytes decompressed before an error count too.
    let _ = io::copy(&mut limited, &mut io::sink());
    limit_bytes + 1 - limited.limit() as usize
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::ids::Timestamp;
    use crate::record::compression::compress;
    use crate::record::{BatchBuilder, BatchOptions};

    fn zstd_batch(value: &[u8]) -> Bytes {
        let options = BatchOptions { compression: Compression::Zstd, ..Default::default() };
        let mut builder = BatchBuilder::new(options);
        builder.append(Timestamp(1), None, Some(value), &[]);
        builder.build().unwrap()
    }

    fn text(lines: usize) -> Vec<u8> {
        (0..lines).flat_map(|line| format!("order {}\n", line * 7919).into_bytes()).collect()
    }

    #[test]
    fn the_bound_is_never_below_the_size() {
        for plain in [Vec::new(), text(1), text(100), text(50_000), vec![0; 1 << 20]] {
            let frame = compress(Compression::Zstd, None, &plain).unwrap();
            assert!(zstd_bound(&frame).unwrap() >= plain.len());
            assert_eq!(zstd_bound(&frame.repeat(2)), None);
        }
    }

    #[test]
    fn ordinary_batches_are_not_decompressed_twice() {
        for lines in [1, 100, 50_000] {
            let bytes = zstd_batch(&text(lines));
            assert!(!ExpansionBudget::must_measure(&Batch::parse(&bytes).unwrap().0), "{lines}");
        }
    }

    #[test]
    fn batches_share_the_allowance() {
        let bytes = zstd_batch(&vec![0; 4 << 20]);
        let (batch, _) = Batch::parse(&bytes).unwrap();
        assert!(ExpansionBudget::must_measure(&batch));
        let mut budget = ExpansionBudget { left_bytes: 9 << 20 };
        assert_eq!([(); 3].map(|()| budget.charge(&batch)), [true, true, false]);
    }
}
