//! The four codecs of record batches, always with a limit for the decompressed size.
//!
//! | codec | framing |
//! | --- | --- |
//! | gzip | RFC 1952 |
//! | snappy | xerial stream; a single raw block is accepted too |
//! | lz4 | one LZ4 frame, written with independent 64 KiB blocks |
//! | zstd | zstd frames, window at most 8 MiB, or 128 MiB for contents of 32 MiB |
//!
//! An encoding is *portable* if the Java client, librdkafka and every release of Milena can read
//! it. The encoder writes only those, and the decoder recognizes the others.
//!
//! All decompression goes through one decoder, which is private to `record`. A node reaches it
//! through [`reader`](super::reader), [`outline`](super::outline) and [`decompress_in_budget`].

use std::io::{self, Read, Write};

use flate2::bufread::{GzDecoder, MultiGzDecoder};
use zstd::stream::zio::Reader;

use super::budget::{self, DecompressionBudget, LARGE_BYTES, MemoryUse, Reservation};
use super::zstd_context::{ZSTD_CONTEXTS, ZstdContext};
use super::{lz4, snappy, zstd_frame};

/// The codec of a batch's records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Compression {
    /// No compression.
    #[default]
    None,
    /// Gzip.
    Gzip,
    /// Snappy.
    Snappy,
    /// LZ4.
    Lz4,
    /// Zstandard.
    Zstd,
}

impl Compression {
    /// Returns the codec for an id in a batch's attributes.
    #[inline]
    pub fn from_id(id: i8) -> Option<Self> {
        [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd]
            .get(usize::try_from(id).ok()?)
            .copied()
    }

    /// Returns the id used in a batch's attributes.
    pub const fn id(self) -> i8 {
        self as i8
    }

    /// Returns the name used in configurations.
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }

    /// Returns the codec with this name; `uncompressed` is an alias for `none`.
    pub fn from_name(name: &str) -> Option<Self> {
        Some(match name {
            "none" | "uncompressed" => Self::None,
            "gzip" => Self::Gzip,
            "snappy" => Self::Snappy,
            "lz4" => Self::Lz4,
            "zstd" => Self::Zstd,
            _ => return None,
        })
    }
}

/// An error from compression or decompression.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CompressionError {
    /// The data is corrupt or was not compressed with this codec.
    #[error("the records are not valid {}", .0.name())]
    Corrupt(Compression),
    /// The decompressed size exceeds the limit.
    #[error("the records decompress to more than {limit_bytes} bytes")]
    TooLarge {
        /// The maximum decompressed size, in bytes.
        limit_bytes: usize,
    },
}

/// The level of LZ4's fast mode. It is the default, as in Kafka.
const LZ4_FAST_LEVEL: i32 = 9;
/// The levels of LZ4's high-compression mode. Kafka accepts 1 to 17; other levels are mapped to the
/// nearest of these.
const LZ4_DENSE_LEVELS: std::ops::RangeInclusive<i32> = 3..=12;

/// log₂ of the largest zstd window accepted at all, which is the limit of other readers too. The
/// highest levels declare it even for a few bytes.
const ZSTD_LARGEST_WINDOW_LOG: u32 = 27;
/// The maximum decompressed size of a frame with such a window. This bounds the part of the window
/// that is used.
const ZSTD_LARGE_WINDOW_PLAIN_BYTES: usize = 32 * 1024 * 1024;
/// The largest snappy block that every node reads. A block cannot be decompressed in parts.
const SNAPPY_BLOCK_LIMIT_BYTES: usize = 32 * 1024 * 1024;

/// Compresses bytes. The level is ignored for codecs without levels.
///
/// # Errors
/// Fails if the codec's library fails, which happens only for invalid levels.
pub fn compress(
    codec: Compression,
    level: Option<i32>,
    plain: &[u8],
) -> Result<Vec<u8>, CompressionError> {
    if codec == Compression::None {
        return Ok(plain.to_vec());
    }
    let mut encoder = Encoder::begin(codec, level, plain.len(), Vec::new())
        .map_err(|_| CompressionError::Corrupt(codec))?;
    let written = encoder.write_all(plain).and_then(|()| encoder.finish());
    written.map_err(|_| CompressionError::Corrupt(codec))
}

/// Converts compressed bytes to another codec, with limits for the sizes. Uses memory for a window
/// only, not for all the decompressed bytes.
///
/// # Errors
/// Fails if the data is corrupt, decompresses to more than `plain_limit_bytes`, or the result
/// exceeds `limit_bytes`.
pub fn recompress(
    source: Compression,
    compressed: &[u8],
    plain_limit_bytes: usize,
    target: (Compression, Option<i32>),
    limit_bytes: usize,
) -> Result<Vec<u8>, CompressionError> {
    let plain_bytes = plain_bytes(source, compressed, plain_limit_bytes)?;
    let mut decoder = Decoder::begin(source, compressed, plain_limit_bytes)?;
    let (codec, level) = target;
    let out = Limited::new(limit_bytes);
    let ended = |error: io::Error| match error.kind() {
        io::ErrorKind::FileTooLarge => CompressionError::TooLarge { limit_bytes },
        _ => CompressionError::Corrupt(source),
    };
    let mut encoder = Encoder::begin(codec, level, plain_bytes, out).map_err(ended)?;
    io::copy(&mut decoder, &mut encoder).map_err(ended)?;
    encoder.finish().map(|limited| limited.out).map_err(ended)
}

/// Computes the decompressed size without keeping the bytes.
fn plain_bytes(
    codec: Compression,
    compressed: &[u8],
    limit_bytes: usize,
) -> Result<usize, CompressionError> {
    if codec == Compression::None {
        return Ok(compressed.len());
    }
    let mut decoder = Decoder::begin(codec, compressed, limit_bytes)?;
    let counted = io::copy(&mut decoder, &mut io::sink());
    let counted = counted.map_err(|error| Decoder::fault(codec, limit_bytes, &error))?;
    Ok(usize::try_from(counted).unwrap_or(usize::MAX))
}

/// A vector with a limit on its size.
pub(super) struct Limited {
    out: Vec<u8>,
    limit_bytes: usize,
}

impl Limited {
    pub(super) fn new(limit_bytes: usize) -> Self {
        Self { out: Vec::new(), limit_bytes }
    }

    pub(super) fn into_bytes(self) -> Vec<u8> {
        self.out
    }
}

impl Write for Limited {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if bytes.len() > self.limit_bytes.saturating_sub(self.out.len()) {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.out.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Compresses the bytes written to it.
pub(super) enum Encoder<W: Write> {
    None(W),
    Gzip(flate2::write::GzEncoder<W>),
    Snappy(snappy::Stream<W>),
    Lz4(lz4::FrameWriter<W>),
    Zstd(zstd::stream::write::Encoder<'static, W>),
}

impl<W: Write> Encoder<W> {
    /// Starts to compress. `plain_bytes` must be the exact number of bytes that will be written.
    pub(super) fn begin(
        codec: Compression,
        level: Option<i32>,
        plain_bytes: usize,
        out: W,
    ) -> io::Result<Self> {
        Ok(match codec {
            Compression::None => Self::None(out),
            Compression::Gzip => {
                let level = match level.and_then(|level| u32::try_from(level).ok()) {
                    Some(level) => flate2::Compression::new(level.min(9)),
                    None => flate2::Compression::default(),
                };
                Self::Gzip(flate2::write::GzEncoder::new(out, level))
            }
            Compression::Snappy => Self::Snappy(snappy::Stream::begin(out)?),
            Compression::Lz4 => {
                let (least, most) = LZ4_DENSE_LEVELS.into_inner();
                let dense = level.filter(|level| *level != LZ4_FAST_LEVEL);
                Self::Lz4(lz4::FrameWriter::begin(dense.map(|it| it.clamp(least, most)), out)?)
            }
            Compression::Zstd => {
                let level = level.unwrap_or(zstd::DEFAULT_COMPRESSION_LEVEL);
                let mut encoder = zstd::stream::write::Encoder::new(out, level)?;
                // The codec allocates memory for the announced size.
                encoder.set_pledged_src_size(Some(plain_bytes as u64))?;
                encoder.include_contentsize(true)?;
                if level > zstd_frame::LAST_SMALL_WINDOW_LEVEL {
                    encoder.window_log(zstd_frame::WINDOW_LOG)?;
                }
                Self::Zstd(encoder)
            }
        })
    }

    pub(super) fn finish(self) -> io::Result<W> {
        match self {
            Self::None(out) => Ok(out),
            Self::Gzip(encoder) => encoder.finish(),
            Self::Snappy(encoder) => encoder.finish(),
            Self::Lz4(encoder) => encoder.finish(),
            Self::Zstd(encoder) => encoder.finish(),
        }
    }
}

impl<W: Write> Write for Encoder<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::None(out) => out.write(bytes),
            Self::Gzip(encoder) => encoder.write(bytes),
            Self::Snappy(encoder) => encoder.write(bytes),
            Self::Lz4(encoder) => encoder.write(bytes),
            Self::Zstd(encoder) => encoder.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A streaming decompressor with a size limit.
///
/// Uses only the codec's own memory: about 100 KiB for gzip, a window of at most 8 MiB for zstd,
/// and one block for the others, as large as its decompressed contents. If that is large, it is
/// reserved from the process's [`budget`].
pub(super) struct Decoder<'a> {
    stream: Stream<'a>,
    compressed: &'a [u8],
    read_bytes: usize,
    limit_bytes: usize,
    budget: Option<&'static dyn DecompressionBudget>,
    _window: Reservation,
}

enum Stream<'a> {
    None(&'a [u8]),
    Gzip(Box<GzDecoder<&'a [u8]>>),
    /// The members after the first, which librdkafka ignores.
    LaterGzip(Box<MultiGzDecoder<&'a [u8]>>),
    Snappy(snappy::Blocks<'a>),
    Lz4(lz4::Frame<'a>),
    Zstd(Reader<&'a [u8], ZstdContext>),
}

impl<'a> Decoder<'a> {
    /// Starts to decompress, and blocks until the budget has memory for that.
    ///
    /// # Errors
    /// Fails if the first bytes are not valid for this codec, or a block exceeds this node's limit.
    pub(super) fn begin(
        codec: Compression,
        compressed: &'a [u8],
        limit_bytes: usize,
    ) -> Result<Self, CompressionError> {
        let (budget, mut window) = (budget::installed(), Reservation::default());
        if let Some(budget) = budget {
            let bytes = window_bytes(codec, compressed, limit_bytes);
            if bytes > SNAPPY_BLOCK_LIMIT_BYTES && codec == Compression::Snappy {
                let limit_bytes = budget.max_record_bytes().max(SNAPPY_BLOCK_LIMIT_BYTES);
                if bytes > limit_bytes {
                    return Err(CompressionError::TooLarge { limit_bytes });
                }
            }
            window.grow(MemoryUse::Window, bytes);
        }
        Ok(Self {
            budget,
            _window: window,
            ..Self::without_budget(codec, compressed, limit_bytes)?
        })
    }

    #[inline]
    fn without_budget(
        codec: Compression,
        compressed: &'a [u8],
        mut limit_bytes: usize,
    ) -> Result<Self, CompressionError> {
        let corrupt = |_| CompressionError::Corrupt(codec);
        let stream = match codec {
            Compression::None => Stream::None(compressed),
            Compression::Gzip => Stream::Gzip(Box::new(GzDecoder::new(compressed))),
            Compression::Snappy => Stream::Snappy(snappy::Blocks::open(compressed, limit_bytes)),
            Compression::Lz4 => Stream::Lz4(lz4::Frame::open(compressed).map_err(corrupt)?),
            Compression::Zstd => {
                let mut window_log_max = zstd_frame::WINDOW_LOG;
                if zstd_frame::has_large_window(compressed) {
                    window_log_max = ZSTD_LARGEST_WINDOW_LOG;
                    limit_bytes = limit_bytes.min(ZSTD_LARGE_WINDOW_PLAIN_BYTES);
                }
                let context = ZSTD_CONTEXTS.take(window_log_max).map_err(corrupt)?;
                Stream::Zstd(Reader::new(compressed, context))
            }
        };
        let window = Reservation::default();
        Ok(Self { stream, compressed, read_bytes: 0, limit_bytes, budget: None, _window: window })
    }

    /// Whether everything after the header is portable. The contents must have been read.
    pub(super) fn has_portable_body(&self) -> bool {
        match &self.stream {
            Stream::None(_) | Stream::Gzip(_) => true,
            Stream::LaterGzip(_) => false,
            Stream::Snappy(blocks) => !blocks.is_concatenated,
            Stream::Lz4(frame) => !frame.has_unusual_block,
            Stream::Zstd(_) => !zstd_frame::lacks_size(self.compressed, self.read_bytes as u64),
        }
    }

    /// Converts an error of [`Read::read`].
    pub(super) fn fault(
        codec: Compression,
        limit_bytes: usize,
        error: &io::Error,
    ) -> CompressionError {
        match error.kind() {
            io::ErrorKind::FileTooLarge => CompressionError::TooLarge { limit_bytes },
            _ => CompressionError::Corrupt(codec),
        }
    }

    #[cold]
    fn read_long(&mut self, budget: &dyn DecompressionBudget, out: &mut [u8]) -> io::Result<usize> {
        let mut read = Ok(0);
        budget.run_long(&mut || read = self.read_stream(out));
        read
    }

    fn read_stream(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let read = match &mut self.stream {
            Stream::None(bytes) => bytes.read(out)?,
            Stream::Gzip(decoder) => {
                let read = decoder.read(out)?;
                let rest = *decoder.get_ref();
                if read == 0 && !out.is_empty() && !rest.is_empty() {
                    self.stream = Stream::LaterGzip(Box::new(MultiGzDecoder::new(rest)));
                    return self.read_stream(out);
                }
                read
            }
            Stream::LaterGzip(decoder) => decoder.read(out)?,
            Stream::Snappy(decoder) => decoder.read(out)?,
            Stream::Lz4(decoder) => decoder.read(out)?,
            Stream::Zstd(decoder) => decoder.read(out)?,
        };
        self.read_bytes = self.read_bytes.saturating_add(read);
        if self.read_bytes > self.limit_bytes {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        Ok(read)
    }
}

impl Read for Decoder<'_> {
    #[inline]
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        match self.budget {
            Some(budget) if self.read_bytes > LARGE_BYTES => self.read_long(budget, out),
            _ => self.read_stream(out),
        }
    }
}

/// Returns the memory that the codec itself needs to decompress up to `limit_bytes`, or 0 if the
/// contents are small. Decompresses nothing.
fn window_bytes(codec: Compression, compressed: &[u8], limit_bytes: usize) -> usize {
    let bytes = match codec {
        Compression::None | Compression::Gzip => 0,
        Compression::Snappy if compressed.len() <= LARGE_BYTES / snappy::MAX_EXPANSION => 0,
        Compression::Snappy => snappy::largest_block_bytes(compressed),
        Compression::Lz4 if compressed.len() <= LARGE_BYTES / lz4::MAX_EXPANSION => 0,
        Compression::Lz4 => lz4::Frame::open(compressed).map_or(0, |it| it.largest_block_bytes()),
        Compression::Zstd => {
            let window = match zstd_frame::zstd_bound(compressed) {
                Some(..=LARGE_BYTES) => return 0,
                Some(plain_bytes) => {
                    zstd_frame::window_bytes(compressed).unwrap_or(0).min(plain_bytes as u64)
                }
                // A later frame may have any window that is accepted after the first.
                None if zstd_frame::has_large_window(compressed) => u64::MAX,
                None => 1 << zstd_frame::WINDOW_LOG,
            };
            window.min(ZSTD_LARGE_WINDOW_PLAIN_BYTES as u64) as usize + 4 * zstd_frame::BLOCK_BYTES
        }
    };
    bytes.min(limit_bytes)
}

/// Whether the first bytes show nothing that a client cannot read. Decompresses nothing.
#[inline]
pub fn has_portable_header(codec: Compression, compressed: &[u8]) -> bool {
    codec != Compression::Lz4 || !lz4::is_linked(compressed)
}

/// Decompresses into `out`, which is cleared first and whose memory is reused. It ignores the
/// process's [`budget`], so the crates of a node may not call it.
///
/// # Errors
/// Fails if the data is corrupt or decompresses to more than `limit_bytes`.
pub fn decompress(
    codec: Compression,
    compressed: &[u8],
    limit_bytes: usize,
    out: &mut Vec<u8>,
) -> Result<(), CompressionError> {
    out.clear();
    let mut decoder = Decoder::without_budget(codec, compressed, limit_bytes)?;
    // A large window needs no lower limit here: no more of it is used than `out` holds.
    decoder.limit_bytes = limit_bytes;
    append_all(codec, &mut decoder, out).map_err(|error| Decoder::fault(codec, limit_bytes, &error))
}

/// As [`decompress`], within the process's [`budget`], for which it may block. The result accounts
/// for `out`, and must be dropped before this thread decompresses anything else.
///
/// # Errors
/// As [`decompress`], also if the data decompresses to more than [`budget::max_record_bytes`].
pub fn decompress_in_budget(
    codec: Compression,
    compressed: &[u8],
    limit_bytes: usize,
    out: &mut Vec<u8>,
) -> Result<Reservation, CompressionError> {
    out.clear();
    let limit_bytes = limit_bytes.min(budget::max_record_bytes());
    let fault = |error: io::Error| Decoder::fault(codec, limit_bytes, &error);
    let mut decoder = Decoder::begin(codec, compressed, limit_bytes)?;
    let mut memory = Reservation::default();
    append_all(codec, &mut decoder.by_ref().take(LARGE_BYTES as u64), out).map_err(fault)?;
    if out.len() == LARGE_BYTES {
        memory.grow(MemoryUse::Records, limit_bytes);
        append_all(codec, &mut decoder, out).map_err(fault)?;
    }
    Ok(memory)
}

fn append_all(codec: Compression, decoder: &mut impl Read, out: &mut Vec<u8>) -> io::Result<()> {
    match codec {
        Compression::Lz4 => lz4::read_blocks(decoder, out),
        _ => decoder.read_to_end(out).map(drop),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CODECS: [Compression; 5] = [
        Compression::None,
        Compression::Gzip,
        Compression::Snappy,
        Compression::Lz4,
        Compression::Zstd,
    ];

    #[test]
    fn every_codec_gives_back_what_it_took() {
        let plain: Vec<u8> = (0..200_000u32).map(|n| (n.wrapping_mul(n) >> 7) as u8).collect();
        for codec in CODECS {
            let compressed = compress(codec, None, &plain).unwrap();
            let mut out = Vec::new();
            decompress(codec, &compressed, plain.len(), &mut out).unwrap();
            assert!(out == plain, "{codec:?}");
        }
    }

    #[test]
    fn lz4_levels_take_effect_and_the_output_is_readable() {
        let words = ["order", "customer", "shipped", "paid", "returned", "amount"];
        let text: String = (0..20_000usize).map(|n| words[n * n % 31 % words.len()]).collect();
        let size = |level| {
            let compressed = compress(Compression::Lz4, level, text.as_bytes()).unwrap();
            let mut out = Vec::new();
            decompress(Compression::Lz4, &compressed, text.len(), &mut out).unwrap();
            assert!(out == text.as_bytes(), "level {level:?}");
            compressed.len()
        };
        assert_eq!(size(Some(LZ4_FAST_LEVEL)), size(None));
        let sizes: Vec<usize> =
            (1..=17).filter(|l| *l != LZ4_FAST_LEVEL).map(|l| size(Some(l))).collect();
        assert!(sizes.iter().all(|dense| *dense < size(None)), "{sizes:?}");
        assert!(sizes.last() < sizes.first(), "{sizes:?}");
    }

    #[test]
    fn bombs_stop_at_the_limit() {
        let plain = vec![0u8; 50_000_000];
        for codec in CODECS {
            let compressed = compress(codec, None, &plain).unwrap();
            let mut out = Vec::new();
            let result = decompress(codec, &compressed, 1_000_000, &mut out);
            assert_eq!(result, Err(CompressionError::TooLarge { limit_bytes: 1_000_000 }));
            assert!(out.capacity() <= 4_000_000, "{codec:?}: {}", out.capacity());
        }
    }

    #[test]
    fn garbage_is_rejected() {
        let mut out = Vec::new();
        for codec in &CODECS[1..] {
            for garbage in [&b"\x00\x01\x02\x03garbage that is long enough"[..], &[0xff; 40]] {
                assert!(decompress(*codec, garbage, 1 << 20, &mut out).is_err(), "{codec:?}");
            }
        }
    }

    /// Recompression for a topic's compression setting must produce that codec and use bounded
    /// memory.
    #[test]
    fn codecs_are_changed_behind_limits() {
        let plain: Vec<u8> = (0..200_000u32).map(|n| (n.wrapping_mul(n) >> 7) as u8).collect();
        for source in CODECS {
            let compressed = compress(source, None, &plain).unwrap();
            for target in CODECS {
                let change = |plain_limit, limit| {
                    recompress(source, &compressed, plain_limit, (target, None), limit)
                };
                let changed = change(plain.len(), 300_000).unwrap();
                let mut out = Vec::new();
                decompress(target, &changed, plain.len(), &mut out).unwrap();
                assert!(out == plain, "{source:?} to {target:?}");
                let too_large = |limit_bytes| Err(CompressionError::TooLarge { limit_bytes });
                assert_eq!(change(plain.len(), 5000), too_large(5000));
                if source != Compression::None {
                    assert_eq!(change(100_000, 300_000), too_large(100_000));
                }
            }
        }
    }

    /// Batches compressed at the highest zstd levels must be accepted without exhausting memory.
    #[test]
    fn large_windows_are_read_up_to_a_limit() {
        let compressed = |window_log, plain: &[u8]| {
            let mut encoder = zstd::stream::write::Encoder::new(Vec::new(), 1).unwrap();
            encoder.window_log(window_log).unwrap();
            encoder.write_all(plain).unwrap();
            encoder.finish().unwrap()
        };
        let mut out = Vec::new();
        let limit_bytes = 200 << 20;
        for window_log in [20, 23, 24, 27] {
            let frame = compressed(window_log, b"a few bytes");
            assert_eq!(zstd_frame::has_large_window(&frame), window_log > 23);
            assert!(is_portable(Compression::Zstd, &frame));
            decompress(Compression::Zstd, &frame, limit_bytes, &mut out).unwrap();
            assert_eq!(out, b"a few bytes");
        }
        let zeros = vec![0; ZSTD_LARGE_WINDOW_PLAIN_BYTES + 1];
        let large = plain_bytes(Compression::Zstd, &compressed(27, &zeros), limit_bytes);
        assert_eq!(large, Err(CompressionError::TooLarge { limit_bytes }));
        plain_bytes(Compression::Zstd, &compressed(20, &zeros), limit_bytes).unwrap();
        decompress(Compression::Zstd, &compressed(27, &zeros), limit_bytes, &mut out).unwrap();
    }

    #[test]
    fn a_window_counts_as_far_as_the_contents_can_fill_it() {
        let mib = |codec, compressed: &[u8]| window_bytes(codec, compressed, usize::MAX) >> 20;
        let frame = |window_log, plain_mib: usize| {
            let mut encoder = zstd::stream::write::Encoder::new(Vec::new(), 1).unwrap();
            encoder.window_log(window_log).unwrap();
            encoder.write_all(&vec![0; plain_mib << 20]).unwrap();
            encoder.finish().unwrap()
        };
        assert_eq!(mib(Compression::Zstd, &frame(27, 1)), 0);
        assert_eq!(mib(Compression::Zstd, &frame(27, 5)), 5);
        assert_eq!(mib(Compression::Zstd, &frame(21, 5)), 2);
        assert_eq!(mib(Compression::Zstd, &[frame(20, 1), frame(23, 1)].concat()), 8);
        assert_eq!(mib(Compression::Zstd, &frame(27, 1).repeat(2)), 32);
        let zeros = vec![0; 3 << 20];
        let block = snap::raw::Encoder::new().compress_vec(&zeros).unwrap();
        assert_eq!(mib(Compression::Snappy, &block), 3);
        let stream = compress(Compression::Snappy, None, &zeros).unwrap().repeat(2);
        assert_eq!(mib(Compression::Snappy, &stream), 0);
        let length = (block.len() as u32).to_be_bytes();
        assert_eq!(mib(Compression::Snappy, &[&stream[..], &length[..], &block[..]].concat()), 3);
    }

    #[test]
    fn contents_around_the_size_that_needs_a_reservation_are_complete() {
        for codec in CODECS {
            for bytes in [LARGE_BYTES - 1, LARGE_BYTES, LARGE_BYTES + 1] {
                let (compressed, mut out) =
                    (compress(codec, None, &vec![1; bytes]).unwrap(), vec![2]);
                decompress_in_budget(codec, &compressed, bytes, &mut out).unwrap();
                assert_eq!(out.len(), bytes, "{codec:?}");
                assert!(decompress_in_budget(codec, &compressed, bytes - 1, &mut out).is_err());
            }
        }
    }

    fn is_portable(codec: Compression, compressed: &[u8]) -> bool {
        let mut decoder = Decoder::begin(codec, compressed, usize::MAX).unwrap();
        io::copy(&mut decoder, &mut io::sink()).unwrap();
        has_portable_header(codec, compressed) && decoder.has_portable_body()
    }

    #[test]
    fn what_is_written_is_portable() {
        let plain = vec![0; 9 << 20];
        let highest = (Compression::Zstd, Some(20));
        for (codec, level) in CODECS.map(|codec| (codec, None)).into_iter().chain([highest]) {
            assert!(is_portable(codec, &compress(codec, level, &plain).unwrap()), "{codec:?}");
        }
    }

    #[test]
    fn large_zstd_frames_that_a_client_cannot_read_become_portable() {
        let codec = Compression::Zstd;
        let without_size = zstd::encode_all(io::repeat(0).take(34_000_000), 1).unwrap();
        assert!(!is_portable(codec, &without_size));
        let changed = recompress(codec, &without_size, usize::MAX, (codec, None), 1 << 20).unwrap();
        assert!(is_portable(codec, &changed));
    }

    /// Some clients send raw snappy blocks.
    #[test]
    fn a_raw_snappy_block_is_read() {
        let block = snap::raw::Encoder::new().compress_vec(b"hello hello hello").unwrap();
        let mut out = Vec::new();
        decompress(Compression::Snappy, &block, 100, &mut out).unwrap();
        assert_eq!(out, b"hello hello hello");
    }
}
