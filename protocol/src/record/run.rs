//! Consecutive batches, as in a segment or a fetch response.

use crate::record::batch::{Batch, BatchError};

/// How a sequence of batches ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tail {
    /// Exactly at the end of the bytes.
    Clean,
    /// Within a batch: the rest is cut off or not written yet.
    Partial,
    /// With zeros: the rest of the file was allocated and not written yet.
    Zero,
    /// With bytes that are not a batch.
    Corrupt(BatchError),
}

/// Iterates over complete batches. Does not verify checksums.
#[derive(Clone, Debug)]
pub struct Batches<'a> {
    rest: &'a [u8],
    position: usize,
}

impl<'a> Batches<'a> {
    /// Starts iterating at the beginning of `bytes`.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes, position: 0 }
    }

    /// Returns the total size of the batches returned so far, in bytes.
    pub fn position(&self) -> usize {
        self.position
    }

    /// Returns how the sequence ended, once the iteration is over.
    pub fn tail(&self) -> Tail {
        if self.rest.is_empty() {
            return Tail::Clean;
        }
        if self.rest.iter().take(super::batch::HEADER_BYTES).all(|byte| *byte == 0) {
            return Tail::Zero;
        }
        match Batch::parse(self.rest) {
            Ok(_) => Tail::Clean,
            Err(BatchError::Truncated { .. }) => Tail::Partial,
            Err(error) => Tail::Corrupt(error),
        }
    }
}

impl<'a> Iterator for Batches<'a> {
    type Item = Batch<'a>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let (batch, rest) = Batch::parse(self.rest).ok()?;
        self.rest = rest;
        self.position += batch.total_bytes();
        Some(batch)
    }
}
