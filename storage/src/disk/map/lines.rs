//! A mapped file of 64-byte lines that are overwritten in place, without a system call.
//!
//! A line is copied word by word, so a kill can leave it torn. Its content must carry a checksum.

use std::fs::File;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering, fence};

use memmap2::{Advice, MmapOptions, MmapRaw};
use milena_protocol::record::batch::crc32c;

use super::registry::Registration;
use super::{platform, sigbus};

/// The size of a line: one cache line, which never spans two sectors.
pub(crate) const LINE_BYTES: usize = 64;
const WORD_BYTES: usize = 8;

pub(crate) type Line = [u8; LINE_BYTES];

/// Computes the CRC-32C of all but the last four bytes of a line. The general function takes longer
/// to choose its method than this takes in all.
#[inline]
pub(crate) fn line_checksum(line: &Line) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("sse4.2") {
        // SAFETY: the CPU has the instructions.
        return unsafe { line_checksum_sse(line) };
    }
    crc32c(&line[..LINE_BYTES - 4])
}

#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "sse4.2")]
fn line_checksum_sse(line: &Line) -> u32 {
    // Wider loads would span fields that were just stored, and wait for those stores.
    let mut crc = u32::MAX;
    for word in line[..LINE_BYTES - 4].as_chunks().0 {
        crc = std::arch::x86_64::_mm_crc32_u32(crc, u32::from_le_bytes(*word));
    }
    !crc
}

#[derive(Debug)]
pub(crate) struct MappedLines {
    /// Declared before `raw`: the addresses must be unregistered before they can be reused.
    registration: Registration,
    raw: MmapRaw,
}

impl MappedLines {
    /// Maps `count` lines of a file that may be shorter. Accessing a line beyond its end faults.
    pub(crate) fn open(file: &File, count: usize) -> io::Result<Self> {
        sigbus::install();
        let raw = MmapOptions::new().len(count * LINE_BYTES).map_raw(file)?;
        // Read-ahead would create large folios, of which one store dirties all.
        let _ = raw.advise(Advice::Random);
        Ok(Self { registration: Registration::new(raw.as_ptr().addr(), raw.len()), raw })
    }

    #[inline]
    fn words(&self, index: usize) -> &[AtomicU64; LINE_BYTES / WORD_BYTES] {
        assert!(index < self.raw.len() / LINE_BYTES, "line {index} is outside the mapping");
        // SAFETY: the line is aligned and inside the mapping, which lives as long as `self` and is
        // only ever accessed atomically. A fault on it is handled.
        unsafe { &*self.raw.as_ptr().add(index * LINE_BYTES).cast() }
    }

    pub(crate) fn load(&self, index: usize) -> Line {
        let mut line = [0; LINE_BYTES];
        for (bytes, word) in line.as_chunks_mut().0.iter_mut().zip(self.words(index)) {
            *bytes = word.load(Ordering::Relaxed).to_ne_bytes();
        }
        line
    }

    /// Reads the page of a line.
    #[inline]
    pub(crate) fn touch(&self, index: usize) {
        std::hint::black_box(self.words(index)[0].load(Ordering::Relaxed));
    }

    /// Overwrites a line, after all earlier writes of this thread.
    #[inline]
    pub(crate) fn store(&self, index: usize, line: &Line) {
        // The page may have been evicted: see the parent module.
        self.touch(index);
        fence(Ordering::Release);
        for (bytes, word) in line.as_chunks().0.iter().zip(self.words(index)) {
            word.store(u64::from_ne_bytes(*bytes), Ordering::Relaxed);
        }
    }

    /// Makes the next sync of the file include every store so far. Blocks.
    pub(crate) fn prepare_sync(&self) -> io::Result<()> {
        platform::prepare_sync(&self.raw)
    }

    /// Whether every store so far has reached the file's pages.
    pub(crate) fn is_intact(&self) -> bool {
        fence(Ordering::AcqRel);
        self.registration.fault_position().is_none()
    }
}
