//! Reads a stream of text as UTF-8, whichever way an editor or a shell has saved it. Unlike
//! [`milena_auth::text`], it does not wait for the end, and passes on bytes that are not text.

use std::collections::VecDeque;
use std::io::{self, Read};

/// The byte-order marks. Text without one is passed on unchanged.
const MARKS: [(&[u8], Encoding); 3] = [
    (b"\xef\xbb\xbf", Encoding::Utf8),
    (b"\xff\xfe", Encoding::Utf16(u16::from_le_bytes)),
    (b"\xfe\xff", Encoding::Utf16(u16::from_be_bytes)),
];

#[derive(Clone, Copy)]
enum Encoding {
    Utf8,
    /// With the function that reads a code unit.
    Utf16(fn([u8; 2]) -> u16),
}

/// Removes a byte-order mark, and converts the input to UTF-8 if the mark says UTF-16.
pub struct TextInput<R> {
    input: R,
    /// `None` before the first read.
    encoding: Option<Encoding>,
    /// The start of a UTF-16 character whose end has not been read.
    incomplete: Vec<u8>,
    decoded: VecDeque<u8>,
    /// Whether the input ended before its first byte.
    is_empty: bool,
}

impl<R: Read> TextInput<R> {
    pub fn new(input: R) -> Self {
        let (incomplete, decoded) = (Vec::new(), VecDeque::new());
        Self { input, encoding: None, incomplete, decoded, is_empty: false }
    }

    /// Reads no further than a mark could reach, so that a short line on a terminal is not delayed.
    fn detect_encoding(&mut self) -> io::Result<Encoding> {
        let mut start = Vec::new();
        while MARKS.iter().any(|(mark, _)| mark.starts_with(&start)) {
            if let Some((_, encoding)) = MARKS.iter().find(|(mark, _)| *mark == start.as_slice()) {
                return Ok(*encoding);
            }
            if (&mut self.input).take(1).read_to_end(&mut start)? == 0 {
                self.is_empty = start.is_empty();
                break;
            }
        }
        self.decoded.extend(start);
        Ok(Encoding::Utf8)
    }

    /// Decodes the available input. Returns `false` at its end.
    fn decode_utf16(&mut self, code_unit: fn([u8; 2]) -> u16) -> io::Result<bool> {
        let invalid = || {
            let message = "the input starts with a UTF-16 byte-order mark but is not valid UTF-16";
            io::Error::new(io::ErrorKind::InvalidData, message)
        };
        let mut buffer = [0; 8192];
        let count = self.input.read(&mut buffer)?;
        if count == 0 {
            return if self.incomplete.is_empty() { Ok(false) } else { Err(invalid()) };
        }
        self.incomplete.extend_from_slice(&buffer[..count]);
        let (pairs, _) = self.incomplete.as_chunks::<2>();
        let mut units: Vec<u16> = pairs.iter().copied().map(code_unit).collect();
        // The first half of a surrogate pair waits for the second.
        units.pop_if(|unit| (0xd800..0xdc00).contains(&*unit));
        self.decoded.extend(String::from_utf16(&units).map_err(|_| invalid())?.bytes());
        self.incomplete.drain(..2 * units.len());
        Ok(true)
    }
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
        TextInput::new(Read::chain(first, second)).read_to_end(&mut text)?;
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
    fn invalid_utf16_is_an_error() {
        let inputs: [&[u8]; 3] = [b"\xff\xfea", b"\xff\xfe\x00\xd8", b"\xff\xfe\x00\xdca\x00"];
        for bytes in inputs {
            assert_eq!(read_split(bytes, 0).unwrap_err().kind(), io::ErrorKind::InvalidData);
        }
    }
}
