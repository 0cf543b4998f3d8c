//! Reads records from standard input, separated by a delimiter.
//!
//! Read-ahead is bounded to [`CHUNKS`] + 2 chunks of [`CHUNK_BYTES`]. A record that is too long for
//! any request is discarded.

use std::io::{self, BufRead, BufReader, Read};
use std::thread::JoinHandle;

use bytes::Bytes;
use tokio::sync::mpsc;

use super::text_input::open_text;

/// Available records are passed on together, up to this many bytes.
const CHUNK_BYTES: usize = 1 << 20;
/// The minimum size that a record counts as, so that many empty records also fill a chunk.
pub const LINE_BYTES: usize = 64;
/// The maximum number of queued chunks.
const CHUNKS: usize = 4;

/// The input before a delimiter.
#[derive(Debug, PartialEq, Eq)]
pub enum InputLine {
    /// A record.
    Whole(Bytes),
    /// A record that is too long.
    TooLong {
        /// Its length in bytes.
        bytes: u64,
    },
    /// The previous record had further lines.
    Continued {
        /// How many.
        lines: u64,
    },
}

impl InputLine {
    fn remove_carriage_return(&mut self) {
        if let Self::Whole(line) = self
            && line.ends_with(b"\r")
        {
            line.truncate(line.len() - 1);
        }
    }
}

/// How to read text.
#[derive(Clone, Copy, Debug)]
pub struct TextOptions {
    /// Whether zero bytes are delimiters, and so no sign of UTF-16.
    pub expects_zero_bytes: bool,
}

/// Reads standard input on a dedicated thread, until the input ends or the receiver is dropped.
/// With `text`, UTF-16 is converted, a byte-order mark is removed, and CRLF ends a line too. So
/// does CR, in input without LF.
pub fn read(
    delimiter: &[u8],
    max_bytes: usize,
    text: Option<TextOptions>,
) -> (mpsc::Receiver<Vec<InputLine>>, JoinHandle<io::Result<()>>) {
    let (lines, queue) = mpsc::channel(CHUNKS);
    let mut delimiter = delimiter.to_vec();
    let reader = std::thread::spawn(move || {
        let stdin = io::stdin().lock();
        let mut input: Box<dyn Read> = match text {
            Some(text) => open_text(stdin, text.expects_zero_bytes)?,
            None => Box::new(stdin),
        };
        if text.is_some() && delimiter == b"\n" {
            (input, delimiter) = detect_line_end(input, max_bytes)?;
        }
        let mut lines_of = LineReader::new(input, &delimiter, max_bytes);
        while let Some(mut chunk) = lines_of.chunk()? {
            if text.is_some() && delimiter == b"\n" {
                chunk.iter_mut().for_each(InputLine::remove_carriage_return);
            }
            if lines.blocking_send(chunk).is_err() {
                break;
            }
        }
        Ok(())
    });
    (queue, reader)
}

/// Returns the whole input again, and its line end: CR if there is one, but no LF within the length
/// of a record.
pub fn detect_line_end(
    input: Box<dyn Read>,
    max_bytes: usize,
) -> io::Result<(Box<dyn Read>, Vec<u8>)> {
    let (mut input, mut start) = (BufReader::new(input), Vec::new());
    let limit = max_bytes + b"\r\n".len();
    (&mut input).take(limit as u64).read_until(b'\n', &mut start)?;
    let has_line_feed = start.ends_with(b"\n");
    let line_end = if !has_line_feed && start.contains(&b'\r') { b"\r" } else { b"\n" };
    // On a terminal, a read after the end would wait for a second Ctrl-D.
    let rest_bytes = if has_line_feed || start.len() == limit { u64::MAX } else { 0 };
    // Otherwise the first line would be sent alone, and the others would wait for its response.
    start.extend_from_slice(input.buffer());
    let rest = input.into_inner().take(rest_bytes);
    Ok((Box::new(io::Cursor::new(start).chain(rest)), line_end.to_vec()))
}

pub struct LineReader<'a, R> {
    input: BufReader<R>,
    delimiter: &'a [u8],
    max_bytes: usize,
}

impl<'a, R: Read> LineReader<'a, R> {
    pub fn new(input: R, delimiter: &'a [u8], max_bytes: usize) -> Self {
        Self { input: BufReader::with_capacity(64 * 1024, input), delimiter, max_bytes }
    }

    /// Returns the available records, waiting only for the first. `None` at the end of the input.
    pub fn chunk(&mut self) -> io::Result<Option<Vec<InputLine>>> {
        let mut chunk = Vec::new();
        let mut bytes = 0;
        while let Some(line) = self.line()? {
            bytes += LINE_BYTES;
            if let InputLine::Whole(line) = &line {
                bytes += line.len();
            }
            chunk.push(line);
            if bytes >= CHUNK_BYTES || self.input.buffer().is_empty() {
                break;
            }
        }
        Ok((!chunk.is_empty()).then_some(chunk))
    }

    /// Returns the next record, or `None` at the end of the input. A trailing delimiter does not
    /// start another record.
    fn line(&mut self) -> io::Result<Option<InputLine>> {
        let Some(last) = self.delimiter.last().copied() else { return Ok(None) };
        let mut line = Vec::new();
        let mut dropped = 0;
        loop {
            let limit = (self.max_bytes + self.delimiter.len()) as u64;
            let count = (&mut self.input).take(limit).read_until(last, &mut line)?;
            let is_whole = line.ends_with(self.delimiter);
            if is_whole {
                line.truncate(line.len() - self.delimiter.len());
            }
            let total = dropped + line.len() as u64;
            if is_whole || count == 0 {
                let is_record = is_whole || total > 0;
                let line = if total > self.max_bytes as u64 {
                    InputLine::TooLong { bytes: total }
                } else {
                    InputLine::Whole(Bytes::from(line))
                };
                return Ok(is_record.then_some(line));
            }
            // The end of the buffer may be the start of a delimiter.
            let begun = self.delimiter.len() - 1;
            if total > (self.max_bytes + begun) as u64 {
                let kept = line.len().min(begun);
                dropped += (line.len() - kept) as u64;
                line.drain(..line.len() - kept);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(input: &[u8], delimiter: &[u8], max_bytes: usize) -> Vec<InputLine> {
        let mut lines = LineReader::new(input, delimiter, max_bytes);
        let mut all = Vec::new();
        while let Some(chunk) = lines.chunk().unwrap() {
            all.extend(chunk);
        }
        all
    }

    fn whole(text: &'static str) -> InputLine {
        InputLine::Whole(Bytes::from_static(text.as_bytes()))
    }

    /// Records are split at the delimiter, and empty records are kept.
    #[test]
    fn records_end_where_the_delimiter_is() {
        assert_eq!(all(b"a\n\nb", b"\n", 9), [whole("a"), whole(""), whole("b")]);
        assert_eq!(all(b"a;b;;c;;", b";;", 9), [whole("a;b"), whole("c")]);
        assert_eq!(all(b"", b"\n", 9), []);
    }

    #[test]
    fn lines_that_arrive_together_stay_in_one_chunk() {
        let (input, line_end) = detect_line_end(Box::new(b"a\nb\n".as_slice()), 9).unwrap();
        let chunk = LineReader::new(input, &line_end, 9).chunk().unwrap();
        assert_eq!(chunk, Some(vec![whole("a"), whole("b")]));
    }

    /// Input without a delimiter is not buffered in full, and the tail of an oversized record does
    /// not become a record.
    #[test]
    fn a_line_that_is_too_long_is_not_kept() {
        let long = [b"x".repeat(500_000), b";;".to_vec(), b"b".to_vec()].concat();
        assert_eq!(all(&long, b";;", 100), [InputLine::TooLong { bytes: 500_000 }, whole("b")]);
        let longest = [b"x".repeat(100), b";;".to_vec()].concat();
        assert_eq!(all(&longest, b";;", 100), [InputLine::Whole(Bytes::from(b"x".repeat(100)))]);
        assert_eq!(all(&longest, b";;", 99), [InputLine::TooLong { bytes: 100 }]);
        let many = b"\n".repeat(100_000);
        let mut lines = LineReader::new(&many[..], b"\n", 100);
        let first = lines.chunk().unwrap().unwrap().len();
        assert!(first <= CHUNK_BYTES / LINE_BYTES, "{first} records in one chunk");
    }
}
