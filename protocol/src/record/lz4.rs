//! Reads and writes LZ4 frames block by block, allocating only for the contents of one block.
//!
//! | bytes | what |
//! | --- | --- |
//! | 4 | magic `0x184d2204`, little endian as all numbers here |
//! | 1 | version (2 bits, 1), blocks independent, block checksums, content size, content checksum, reserved, dictionary |
//! | 1 | reserved, largest block (3 bits: 4 is 64 KiB, 5 256 KiB, 6 1 MiB, 7 4 MiB), reserved (4 bits) |
//! | 0 or 8 | content size |
//! | 1 | second byte of the descriptor's xxHash-32 |
//! | 4 + n (+ 4) | a block: its size (top bit: not compressed), its bytes, their xxHash-32 |
//! | 4 | 0, the end |
//! | 0 or 4 | xxHash-32 of the content |
//!
//! A frame may declare blocks of 4 MiB and contain only a few bytes. Memory is allocated for the
//! decompressed bytes, not for the declared size. An independent block that fits into the reader's
//! buffer is decompressed there, and needs no memory at all.

use std::cell::RefCell;
use std::hash::Hasher;
use std::io::{self, Read, Write};

use lz4::block::{CompressionMode, compress_to_buffer, decompress_to_buffer};
use twox_hash::XxHash32;

const MAGIC: u32 = 0x184d_2204;
const INDEPENDENT: u8 = 1 << 5;
const BLOCK_CHECKSUM: u8 = 1 << 4;
const CONTENT_SIZE: u8 = 1 << 3;
const CONTENT_CHECKSUM: u8 = 1 << 2;
const NOT_COMPRESSED: u32 = 1 << 31;
/// How far back a block may refer to earlier ones, in bytes.
const HISTORY_BYTES: usize = 64 * 1024;
/// The initial memory for a block, in bytes.
const FIRST_BYTES: usize = 64 * 1024;
/// The factor by which the memory grows if a block needs more.
const GROWTH: usize = 8;
/// The most bytes that one compressed byte can stand for.
pub(super) const MAX_EXPANSION: usize = 255;
const MIN_MATCH_BYTES: usize = 4;
/// The header that Kafka writes: independent blocks of [`WRITTEN_BLOCK_BYTES`], without checksums.
const WRITTEN_HEADER: [u8; 7] = [0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82];
const WRITTEN_BLOCK_BYTES: usize = 64 * 1024;

thread_local! {
    /// Memory for one such block, even if compression makes it larger. Zeroing it for each batch
    /// would cost more than decompressing a small one.
    static BLOCK: RefCell<Vec<u8>> = RefCell::new(vec![0; WRITTEN_BLOCK_BYTES + 512]);
}

/// The contents of one frame.
#[derive(Debug)]
pub(crate) struct Frame<'a> {
    rest: &'a [u8],
    flags: u8,
    block_bytes: usize,
    content_bytes: Option<u64>,
    produced_bytes: u64,
    checksum: XxHash32,
    /// The current block, decompressed. In a frame of linked blocks, their history precedes it.
    block: Vec<u8>,
    position: usize,
    is_finished: bool,
    /// Whether a block was empty, at which the Java client stops, or liblz4 could not read it.
    pub(super) has_unusual_block: bool,
}

/// Whether the bytes start a frame of linked blocks, which the Java client rejects.
pub(super) fn is_linked(bytes: &[u8]) -> bool {
    let flags = bytes.strip_prefix(&MAGIC.to_le_bytes()).and_then(<[u8]>::first);
    flags.is_some_and(|flags| flags & INDEPENDENT == 0)
}

impl<'a> Frame<'a> {
    /// Parses the header of the frame.
    ///
    /// # Errors
    /// Fails if the header is invalid.
    pub(crate) fn open(bytes: &'a [u8]) -> io::Result<Self> {
        let mut rest = bytes;
        if word(&mut rest)? != MAGIC {
            return Err(damaged());
        }
        let descriptor = rest;
        let [flags, sizes] = take(&mut rest)?;
        if flags >> 6 != 1 || flags & 0b11 != 0 || sizes & 0x8f != 0 {
            return Err(damaged());
        }
        let block_bytes = match sizes >> 4 {
            size @ 4..=7 => 1 << (8 + 2 * u32::from(size)),
            _ => return Err(damaged()),
        };
        let content_bytes = match flags & CONTENT_SIZE {
            0 => None,
            _ => Some(u64::from_le_bytes(take(&mut rest)?)),
        };
        let described = descriptor.get(..descriptor.len() - rest.len()).unwrap_or_default();
        let [checksum] = take(&mut rest)?;
        if checksum != (XxHash32::oneshot(0, described) >> 8) as u8 {
            return Err(damaged());
        }
        Ok(Self {
            rest,
            flags,
            block_bytes,
            content_bytes,
            produced_bytes: 0,
            checksum: XxHash32::with_seed(0),
            block: Vec::new(),
            position: 0,
            is_finished: false,
            has_unusual_block: false,
        })
    }

    /// Returns an upper bound of the decompressed size of one block.
    pub(super) fn largest_block_bytes(&self) -> usize {
        self.rest.len().saturating_mul(MAX_EXPANSION).min(self.block_bytes)
    }

    /// Returns an upper bound of the decompressed size from the block headers, or `None` if they
    /// are invalid.
    pub(crate) fn plain_bound(mut self) -> Option<usize> {
        let checksum_bytes = if self.flags & BLOCK_CHECKSUM == 0 { 0 } else { 4 };
        let mut bound = 0_usize;
        loop {
            let head = word(&mut self.rest).ok()?;
            if head == 0 {
                return Some(bound);
            }
            let length = (head & !NOT_COMPRESSED) as usize;
            self.rest = self.rest.get(length + checksum_bytes..)?;
            bound =
                bound.saturating_add(length.saturating_mul(MAX_EXPANSION).min(self.block_bytes));
        }
    }

    /// Decompresses the next block, into `out` if possible and into `self.block` otherwise. Returns
    /// the number of bytes in `out`, or `None` at the end of the frame.
    fn next_block(&mut self, out: &mut [u8]) -> io::Result<Option<usize>> {
        if self.is_finished {
            return Ok(None);
        }
        self.discard_read_bytes();
        let head = word(&mut self.rest)?;
        if head == 0 {
            return self.finish().map(|()| None);
        }
        let length = (head & !NOT_COMPRESSED) as usize;
        if length > self.block_bytes {
            return Err(damaged());
        }
        let (stored, rest) = self.rest.split_at_checked(length).ok_or_else(damaged)?;
        self.rest = rest;
        if self.flags & BLOCK_CHECKSUM != 0 && word(&mut self.rest)? != XxHash32::oneshot(0, stored)
        {
            return Err(damaged());
        }
        let is_compressed = head & NOT_COMPRESSED == 0;
        let direct = self.expand_into(stored, is_compressed, out);
        match direct {
            Some(_) => {}
            None if is_compressed => self.expand(stored)?,
            None => self.block.extend_from_slice(stored),
        }
        let plain = direct.or(self.block.get(self.position..)).unwrap_or_default();
        self.has_unusual_block |= plain.is_empty();
        self.produced_bytes += plain.len() as u64;
        if self.flags & CONTENT_CHECKSUM != 0 {
            self.checksum.write(plain);
        }
        Ok(Some(direct.map_or(0, <[u8]>::len)))
    }

    /// Decompresses an independent block into `out`. Returns `None` if it does not fit or is
    /// invalid; [`Self::expand`] then tells which.
    fn expand_into<'o>(
        &self,
        mut stored: &[u8],
        is_compressed: bool,
        out: &'o mut [u8],
    ) -> Option<&'o [u8]> {
        if self.flags & INDEPENDENT == 0 || out.len() < FIRST_BYTES.max(stored.len()) {
            return None;
        }
        let capacity = out.len().min(self.block_bytes);
        let length = if is_compressed {
            decompress_block(stored, out.get_mut(..capacity)?)?
        } else {
            stored.read(out).ok()?
        };
        out.get(..length)
    }

    /// Decompresses a block into a buffer of the typical size. liblz4 does not distinguish a full
    /// buffer from invalid data, so the buffer grows up to the most that the block could contain.
    fn expand(&mut self, stored: &[u8]) -> io::Result<()> {
        let most = stored.len().saturating_mul(MAX_EXPANSION).min(self.block_bytes);
        if self.position == 0 {
            let mut room = stored.len().saturating_mul(GROWTH).max(FIRST_BYTES);
            while self.block.len() < most {
                self.block.resize(room.min(most), 0);
                if let Some(length) = decompress_block(stored, &mut self.block) {
                    self.block.truncate(length);
                    return Ok(());
                }
                room = room.saturating_mul(GROWTH);
            }
            self.block.clear();
        }
        self.has_unusual_block = true;
        append_sequences(stored, &mut self.block, self.position + most).ok_or_else(damaged)
    }

    /// Keeps the bytes to which the next block may refer, and moves them only once per
    /// [`HISTORY_BYTES`], however small the blocks are.
    fn discard_read_bytes(&mut self) {
        if self.flags & INDEPENDENT != 0 {
            self.block.clear();
        } else if self.block.len() >= 2 * HISTORY_BYTES {
            self.block.drain(..self.block.len() - HISTORY_BYTES);
        }
        self.position = self.block.len();
    }

    fn finish(&mut self) -> io::Result<()> {
        self.is_finished = true;
        let is_as_long = self.content_bytes.is_none_or(|bytes| bytes == self.produced_bytes);
        let is_as_sound = self.flags & CONTENT_CHECKSUM == 0
            || word(&mut self.rest)? == self.checksum.finish_32();
        if is_as_long && is_as_sound && self.rest.is_empty() { Ok(()) } else { Err(damaged()) }
    }
}

impl Read for Frame<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.position >= self.block.len() {
            match self.next_block(out)? {
                None => return Ok(0),
                Some(0) => {}
                Some(written) => return Ok(written),
            }
        }
        let read = self.block.get(self.position..).unwrap_or_default().read(out)?;
        self.position += read;
        Ok(read)
    }
}

/// Appends everything that a reader of a [`Frame`] returns, offering it space for whole blocks.
pub(crate) fn read_blocks(frame: &mut impl Read, out: &mut Vec<u8>) -> io::Result<()> {
    BLOCK.with_borrow_mut(|block| {
        while let read @ 1.. = frame.read(block)? {
            out.extend_from_slice(block.get(..read).unwrap_or_default());
        }
        Ok(())
    })
}

/// Compresses the bytes written to it into one frame.
pub(crate) struct FrameWriter<W> {
    out: W,
    mode: Option<CompressionMode>,
    pending: Vec<u8>,
}

impl<W: Write> FrameWriter<W> {
    /// Writes the header. Without a level of the high-compression mode, it uses the fast mode.
    pub(crate) fn begin(level: Option<i32>, mut out: W) -> io::Result<Self> {
        out.write_all(&WRITTEN_HEADER)?;
        Ok(Self { out, mode: level.map(CompressionMode::HIGHCOMPRESSION), pending: Vec::new() })
    }

    pub(crate) fn finish(mut self) -> io::Result<W> {
        self.flush()?;
        self.out.write_all(&[0; 4])?;
        Ok(self.out)
    }
}

impl<W: Write> Write for FrameWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.pending.len() == WRITTEN_BLOCK_BYTES {
            self.flush()?;
        }
        let room = WRITTEN_BLOCK_BYTES - self.pending.len();
        self.pending.write(bytes.get(..room).unwrap_or(bytes))
    }

    /// Ends the current block.
    fn flush(&mut self) -> io::Result<()> {
        if self.pending.is_empty() {
            return Ok(());
        }
        BLOCK.with_borrow_mut(|block| {
            let length = compress_to_buffer(&self.pending, self.mode, false, block)?;
            let (stored, flag) = match block.get(..length) {
                Some(compressed) if length < self.pending.len() => (compressed, 0),
                _ => (self.pending.as_slice(), NOT_COMPRESSED),
            };
            self.out.write_all(&(stored.len() as u32 | flag).to_le_bytes())?;
            self.out.write_all(stored)
        })?;
        self.pending.clear();
        Ok(())
    }
}

/// Returns the decompressed size, or `None` if the block is invalid or does not fit.
fn decompress_block(stored: &[u8], out: &mut [u8]) -> Option<usize> {
    decompress_to_buffer(stored, Some(i32::try_from(out.len()).ok()?), out).ok()
}

/// Appends a block to its history in `out`, up to a total of `limit_bytes`. This is for blocks that
/// liblz4 cannot read: its safe interface takes no history, and it rejects blocks that end with too
/// few literals, which a log may contain.
fn append_sequences(mut stored: &[u8], out: &mut Vec<u8>, limit_bytes: usize) -> Option<()> {
    loop {
        let token = *stored.split_off_first()?;
        let literal_bytes = sequence_length(token >> 4, &mut stored)?;
        out.extend_from_slice(stored.split_off(..literal_bytes)?);
        if stored.is_empty() {
            return (out.len() <= limit_bytes).then_some(());
        }
        let distance = usize::from(u16::from_le_bytes(take(&mut stored).ok()?));
        let end = out.len() + MIN_MATCH_BYTES + sequence_length(token & 15, &mut stored)?;
        let from = out.len().checked_sub(distance).filter(|_| end <= limit_bytes)?;
        // The format forbids this distance. liblz4 returns zeros, and both paths must agree.
        if distance == 0 {
            out.resize(end, 0);
        }
        // A match may overlap its own output.
        while out.len() < end {
            out.extend_from_within(from..out.len().min(from + end - out.len()));
        }
    }
}

/// Completes a length in half of a token: from 15, bytes are added until one is less than 255.
fn sequence_length(first: u8, stored: &mut &[u8]) -> Option<usize> {
    let (mut length, mut continues) = (usize::from(first), first == 15);
    while continues {
        let more = *stored.split_off_first()?;
        length += usize::from(more);
        continues = more == 255;
    }
    Some(length)
}

fn take<const N: usize>(rest: &mut &[u8]) -> io::Result<[u8; N]> {
    let (taken, behind) = rest.split_first_chunk().ok_or_else(damaged)?;
    *rest = behind;
    Ok(*taken)
}

fn word(rest: &mut &[u8]) -> io::Result<u32> {
    take(rest).map(u32::from_le_bytes)
}

fn damaged() -> io::Error {
    io::ErrorKind::InvalidData.into()
}

#[cfg(test)]
mod tests {
    use lz4::liblz4::BlockChecksum;
    use lz4::{BlockMode, BlockSize, ContentChecksum, EncoderBuilder};

    use super::*;

    fn compressed(info: &EncoderBuilder, plain: &[u8]) -> Vec<u8> {
        let mut encoder = info.build(Vec::new()).unwrap();
        encoder.write_all(plain).unwrap();
        let (bytes, finished) = encoder.finish();
        finished.unwrap();
        bytes
    }

    fn read(bytes: &[u8]) -> io::Result<Vec<u8>> {
        let mut out = Vec::new();
        Frame::open(bytes)?.read_to_end(&mut out)?;
        Ok(out)
    }

    /// Returns the contents, and the memory that the frame has allocated.
    fn read_through_window(bytes: &[u8]) -> (Vec<u8>, usize) {
        let (mut frame, mut plain) = (Frame::open(bytes).unwrap(), Vec::new());
        let mut window = vec![0; 100_000];
        while let read @ 1.. = frame.read(&mut window).unwrap() {
            plain.extend_from_slice(&window[..read]);
        }
        (plain, frame.block.capacity())
    }

    #[test]
    fn the_blocks_of_kafka_clients_need_no_buffer() {
        let plain = b"order 17, ".repeat(50_000);
        let bytes = compressed(EncoderBuilder::new().block_mode(BlockMode::Independent), &plain);
        assert!(read_through_window(&bytes) == (plain, 0));
    }

    #[test]
    fn liblz4_reads_the_written_frames() {
        let mut random = milena_seeds::Rng::new(1);
        let mut plain = b"order 17, ".repeat(6000);
        plain.resize_with(3 * WRITTEN_BLOCK_BYTES, || random.draw() as u8);
        for size in [0, 1, 1000, WRITTEN_BLOCK_BYTES, WRITTEN_BLOCK_BYTES + 1, plain.len()] {
            for level in [None, Some(3)] {
                let mut writer = FrameWriter::begin(level, Vec::new()).unwrap();
                writer.write_all(&plain[..size]).unwrap();
                let (bytes, mut out) = (writer.finish().unwrap(), Vec::new());
                lz4::Decoder::new(bytes.as_slice()).unwrap().read_to_end(&mut out).unwrap();
                assert!(out == plain[..size], "{size} {level:?}");
                assert!(read_through_window(&bytes) == (out, 0), "{size} {level:?}");
            }
        }
    }

    #[test]
    fn both_decoders_agree_on_mutated_blocks() {
        let mut random = milena_seeds::Rng::new(2);
        let plain =
            [&b"order 17, ".repeat(40)[..], &[7; 300], b"and more than 15 literals"].concat();
        let good = lz4::block::compress(&plain, None, false).unwrap();
        assert_eq!(append_sequences(&good, &mut Vec::new(), plain.len() - 1), None);
        for _ in 0..5000 {
            let (mut block, mut expected, mut out) = (good.clone(), vec![1; 800], Vec::new());
            block[random.index(good.len())] = random.draw() as u8 >> random.index(8);
            let appended = append_sequences(&block, &mut out, expected.len());
            if let Some(length) = decompress_block(&block, &mut expected) {
                assert!(appended.is_some() && out == expected[..length], "{block:?}");
            }
        }
    }

    #[test]
    fn a_block_with_too_few_last_literals_is_read() {
        let bytes = [&WRITTEN_HEADER[..], &[6, 0, 0, 0, 0x10, b'a', 1, 0, 0x10, b'b'], &[0; 4]];
        assert_eq!(read_through_window(&bytes.concat()).0, b"aaaaab");
    }

    #[test]
    fn small_linked_blocks_keep_a_bounded_history() {
        let plain = b"order 17, ".repeat(50_000);
        let mut encoder = EncoderBuilder::new().auto_flush(true).build(Vec::new()).unwrap();
        plain.chunks(97).for_each(|chunk| encoder.write_all(chunk).unwrap());
        let (out, memory_bytes) = read_through_window(&encoder.finish().0);
        assert!(out == plain);
        assert!(memory_bytes < 5 * HISTORY_BYTES, "{memory_bytes}");
    }

    /// liblz4 accepts this invalid offset, and the buffers hold the records of earlier batches.
    #[test]
    fn a_match_at_offset_zero_reveals_nothing_of_the_buffer() {
        for (length, room) in (0..15).flat_map(|length| [(length, 40), (length, 1000)]) {
            let block = [&[0x10 | length, b'a', 0, 0, 0xf0, 0][..], &[b'b'; 15]].concat();
            let mut out = vec![b'?'; room];
            let written = decompress_block(&block, &mut out).unwrap_or(0);
            assert!(!out[..written].contains(&b'?'), "{length} {room}");
        }
    }

    fn sample() -> Vec<u8> {
        (0..700_000u32).map(|n| (n.wrapping_mul(n) >> 13) as u8).collect()
    }

    /// Covers all block sizes, linked blocks and checksums.
    #[test]
    fn every_kind_of_frame_is_read() {
        let plain = sample();
        for size in [BlockSize::Max64KB, BlockSize::Max256KB, BlockSize::Max1MB, BlockSize::Max4MB]
        {
            for mode in [BlockMode::Independent, BlockMode::Linked] {
                for checksums in [false, true] {
                    let mut info = EncoderBuilder::new();
                    info.block_size(size.clone()).block_mode(mode.clone());
                    if checksums {
                        info.content_size(plain.len() as u64);
                    } else {
                        info.block_checksum(BlockChecksum::NoBlockChecksum);
                        info.checksum(ContentChecksum::NoChecksum);
                    }
                    let bytes = compressed(&info, &plain);
                    assert!(read(&bytes).unwrap() == plain, "{size:?} {mode:?} {checksums}");
                    assert!(
                        read_through_window(&bytes).0 == plain,
                        "{size:?} {mode:?} {checksums}"
                    );
                    assert!(Frame::open(&bytes).unwrap().plain_bound() >= Some(plain.len()));
                    assert!(read(&bytes[..bytes.len() - 1]).is_err());
                    assert!(read(&[&bytes[..], &[0]].concat()).is_err());
                }
            }
        }
    }

    #[test]
    fn frames_with_wrong_checksums_or_sizes_are_rejected() {
        let good = compressed(EncoderBuilder::new().content_size(11), b"hello hello");
        for position in 0..good.len() {
            let mut bad = good.clone();
            bad[position] ^= 0x55;
            assert!(read(&bad).is_err(), "byte {position}");
        }
    }

    #[test]
    fn a_declared_block_size_allocates_nothing() {
        let bytes = compressed(EncoderBuilder::new().block_size(BlockSize::Max4MB), &[7; 1000]);
        let mut frame = Frame::open(&bytes).unwrap();
        frame.read_to_end(&mut Vec::new()).unwrap();
        assert!(frame.block.capacity() <= 2 * FIRST_BYTES, "{}", frame.block.capacity());
    }
}
