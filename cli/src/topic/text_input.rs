//! Reads a stream of text as UTF-8, whichever way an editor or a shell has saved it. Unlike
//! [`milena_auth::text`], it does not wait for the end, and passes on bytes that are not text.

use std::collections::VecDeque;
use std::io::{self, Read};

/// The most bytes that are read at a time to detect or to convert UTF-16.
const READ_BYTES: usize = 8192;
/// The byte-order marks.
const MARKS: [(&[u8], Encoding); 3] = [
    (b"\xef\xbb\xbf", Encoding::Utf8),
    (b"\xff\xfe", Encoding::Utf16(u16::from_le_bytes)),
    (b"\xfe\xff", Encoding::Utf16(u16::from_be_bytes)),
];
/// The first of these begins like a mark of UTF-16.
const UTF32_MARKS: [&[u8]; 2] = [b"\xff\xfe\0\0", b"\0\0\xfe\xff"];

#[derive(Clone, Copy)]
enum Encoding {
    Utf8,
    /// With the function that reads a code unit.
    Utf16(fn([u8; 2]) -> u16),
}

/// Removes a byte-order mark, and converts UTF-16 to UTF-8.
pub struct TextInput<R> {
    input: R,
    /// `None` before the first read.
    encoding: Option<Encoding>,
    /// The start of a UTF-16 character whose end has not been read.
    incomplete: Vec<u8>,
    decoded: VecDeque<u8>,
    /// Whether the input ended before its first byte.
    is_empty: bool,
    /// Whether input without a mark may be UTF-16.
    detects_unmarked: bool,
}

impl<R: Read> TextInput<R> {
    pub fn new(input: R, detects_unmarked: bool) -> Self {
        let (incomplete, decoded) = (Vec::new(), VecDeque::new());
        Self { input, encoding: None, incomplete, decoded, is_empty: false, detects_unmarked }
    }

    /// Waits only for the rest of a mark, so that a short line on a terminal is not delayed.
    fn detect_encoding(&mut self) -> io::Result<Encoding> {
        let mut start = Vec::new();
        let marks = || MARKS.iter().map(|(mark, _)| *mark).chain(UTF32_MARKS);
        while marks().any(|mark| mark.len() > start.len() && mark.starts_with(&start)) {
            if !read_available(&mut self.input, &mut start)? {
                self.is_empty = start.is_empty();
                break;
            }
        }
        if UTF32_MARKS.iter().any(|mark| start.starts_with(mark)) {
            let message = "the input is UTF-32; save it as UTF-8, or store it with --input raw";
            return Err(io::Error::new(io::ErrorKind::InvalidData, message));
        }
        let (mark_bytes, encoding) = match MARKS.iter().find(|(mark, _)| start.starts_with(mark)) {
            Some((mark, encoding)) => (mark.len(), *encoding),
            None if self.detects_unmarked => (0, unmarked_encoding(&start)?),
            None => (0, Encoding::Utf8),
        };
        start.drain(..mark_bytes);
        match encoding {
            Encoding::Utf8 => self.decoded.extend(start),
            Encoding::Utf16(code_unit) => {
                self.incomplete = start;
                self.decode_complete(code_unit)?;
            }
        }
        Ok(encoding)
    }

    /// Decodes the available input. Returns `false` at its end.
    fn decode_utf16(&mut self, code_unit: fn([u8; 2]) -> u16) -> io::Result<bool> {
        if !read_available(&mut self.input, &mut self.incomplete)? {
            return if self.incomplete.is_empty() { Ok(false) } else { Err(invalid_utf16()) };
        }
        self.decode_complete(code_unit).map(|()| true)
    }

    fn decode_complete(&mut self, code_unit: fn([u8; 2]) -> u16) -> io::Result<()> {
        let units = complete_units(&self.incomplete, code_unit);
        self.decoded.extend(String::from_utf16(&units).map_err(|_| invalid_utf16())?.bytes());
        self.incomplete.drain(..2 * units.len());
        Ok(())
    }
}

/// Appends the result of one read. Returns `false` at the end of the input.
fn read_available(input: &mut impl Read, bytes: &mut Vec<u8>) -> io::Result<bool> {
    let mut buffer = [0; READ_BYTES];
    let count = input.read(&mut buffer)?;
    bytes.extend_from_slice(&buffer[..count]);
    Ok(count > 0)
}

fn complete_units(bytes: &[u8], code_unit: fn([u8; 2]) -> u16) -> Vec<u16> {
    let (pairs, _) = bytes.as_chunks::<2>();
    let mut units: Vec<u16> = pairs.iter().copied().map(code_unit).collect();
    // The first half of a surrogate pair waits for the second.
    units.pop_if(|unit| (0xd800..0xdc00).contains(&*unit));
    units
}

/// Recognizes UTF-16 by its ASCII characters, each of which has a zero byte.
///
/// # Errors
/// If the input has the line ends of UTF-16, but too few such characters to be sure.
fn unmarked_encoding(start: &[u8]) -> io::Result<Encoding> {
    let is_text = |character: char| !character.is_control() || "\t\r\n".contains(character);
    let mut is_ambiguous = false;
    // A whole input in UTF-16 has an even length, and so has a full read.
    let orders: &[fn([u8; 2]) -> u16] = match start.len() % 2 {
        0 => &[u16::from_le_bytes, u16::from_be_bytes],
        _ => &[],
    };
    for &code_unit in orders {
        let Ok(text) = String::from_utf16(&complete_units(start, code_unit)) else { continue };
        if !text.chars().all(is_text) {
            continue;
        }
        let ascii = text.chars().filter(char::is_ascii).count();
        if ascii >= 2 && 2 * ascii > text.chars().count() {
            return Ok(Encoding::Utf16(code_unit));
        }
        is_ambiguous |= text.contains('\n');
    }
    if is_ambiguous {
        let message = "the input looks like UTF-16 without a byte-order mark; save it as UTF-8, \
                       or store its bytes with --input raw";
        return Err(io::Error::new(io::ErrorKind::InvalidData, message));
    }
    Ok(Encoding::Utf8)
}

fn invalid_utf16() -> io::Error {
    let message = "the input starts as UTF-16 but is not valid UTF-16; to store its bytes, use \
                   --input raw";
    io::Error::new(io::ErrorKind::InvalidData, message)
}

impl<R: Read> Read for TextInput<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let encoding = match self.encoding {
            Some(encoding) => encoding,
            None => {
                let encoding = self.detect_encoding()?;
                self.encoding = Some(encoding);
                // On a terminal, a second read would wait for a second Ctrl-D.
                if self.is_empty {
                    return Ok(0);
                }
                encoding
            }
        };
        while self.decoded.is_empty() {
            match encoding {
                Encoding::Utf8 => return self.input.read(buffer),
                Encoding::Utf16(code_unit) => {
                    if !self.decode_utf16(code_unit)? {
                        return Ok(0);
                    }
                }
            }
        }
        self.decoded.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads input that arrives in two parts.
    fn read_split(bytes: &[u8], at: usize) -> io::Result<Vec<u8>> {
        let (first, second) = bytes.split_at(at);
        let mut text = Vec::new();
        TextInput::new(Read::chain(first, second), true).read_to_end(&mut text)?;
        Ok(text)
    }

    #[test]
    fn every_encoding_gives_the_same_text_wherever_a_read_ends() {
        let marked = "\u{feff}grün 🦀\r\n";
        let little = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [marked.as_bytes().to_vec(), little, big] {
            for at in 0..bytes.len() {
                assert_eq!(read_split(&bytes, at).unwrap(), "grün 🦀\r\n".as_bytes(), "at {at}");
            }
        }
    }

    #[test]
    fn input_without_a_whole_mark_is_unchanged() {
        let inputs: [&[u8]; 5] = [b"", b"a", b"\xff", b"\xef\xbb", b"\xef\xbbx\xff\xfe"];
        for bytes in inputs {
            assert_eq!(read_split(bytes, 0).unwrap(), bytes);
        }
    }

    #[test]
    fn invalid_utf16_and_utf32_are_errors() {
        let inputs: [&[u8]; 3] = [b"\xff\xfea", b"\xff\xfe\x00\xd8", b"\xff\xfe\x00\xdca\x00"];
        let utf32: [&[u8]; 2] = [b"\xff\xfe\0\0a\0\0\0", b"\0\0\xfe\xff\0\0\0a"];
        for bytes in inputs.into_iter().chain(utf32) {
            assert_eq!(read_split(bytes, 0).unwrap_err().kind(), io::ErrorKind::InvalidData);
        }
    }
}
