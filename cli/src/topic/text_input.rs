//! Reads a stream of text as UTF-8, whichever way an editor or a shell has saved it. Unlike
//! [`milena_auth::text`], it does not wait for the end, and passes on bytes that are not text.

use std::collections::VecDeque;
use std::io::{self, Cursor, Read};

use encoding_rs::{Decoder, Encoding, UTF_8, UTF_16BE, UTF_16LE};
use milena_auth::text::decode_part;

/// The most bytes that are read at a time to find a byte-order mark or to convert UTF-16.
const READ_BYTES: usize = 8192;
const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";
const UTF32_MARKS: [&[u8]; 2] = [b"\xff\xfe\0\0", b"\0\0\xfe\xff"];
/// A shorter start of one of these is not yet known to be a mark, or which one.
const MARKS: [&[u8]; 4] = [UTF8_MARK, b"\xfe\xff", UTF32_MARKS[0], UTF32_MARKS[1]];

/// Returns the input without its byte-order mark, converted to UTF-8 if that is the mark of UTF-16.
///
/// # Errors
/// For UTF-32, and for UTF-16 without a mark unless `expects_zero_bytes`.
pub fn open_text<'a>(
    mut input: impl Read + 'a,
    expects_zero_bytes: bool,
) -> io::Result<Box<dyn Read + 'a>> {
    // Waits only for the rest of a mark, so that a short line on a terminal is not delayed.
    let (mut start, mut has_more) = (Vec::new(), true);
    while has_more && MARKS.iter().any(|it| it.len() > start.len() && it.starts_with(&start)) {
        has_more = read_available(&mut input, &mut start)?;
    }
    if UTF32_MARKS.iter().any(|mark| start.starts_with(mark)) {
        return Err(invalid("the input is UTF-32; save it as UTF-8, or store it with --input raw"));
    }
    let (encoding, mark_bytes) = Encoding::for_bom(&start).unwrap_or((UTF_8, 0));
    if mark_bytes == 0 && !expects_zero_bytes && looks_like_utf16(&start) {
        return Err(invalid(
            "the input looks like UTF-16 without a byte-order mark; convert it to UTF-8, for \
             example with `iconv -f UTF-16LE -t UTF-8`, or store its bytes with --input raw",
        ));
    }
    // On a terminal, a read after the end would wait for a second Ctrl-D.
    let rest = input.take(if has_more { u64::MAX } else { 0 });
    let input = Cursor::new(start.split_off(mark_bytes)).chain(rest);
    if encoding == UTF_8 {
        return Ok(Box::new(input));
    }
    let decoder = Some(encoding.new_decoder_without_bom_handling());
    Ok(Box::new(Utf16Input { input, decoder, decoded: VecDeque::new() }))
}

/// Appends the result of one read. Returns `false` at the end of the input.
fn read_available(input: &mut impl Read, bytes: &mut Vec<u8>) -> io::Result<bool> {
    let mut buffer = [0; READ_BYTES];
    let count = input.read(&mut buffer)?;
    bytes.extend_from_slice(&buffer[..count]);
    Ok(count > 0)
}

/// Zero bytes alone prove nothing, because binary records have them too. As UTF-16, the bytes must
/// be printable, and have a line end or be mostly ASCII.
fn looks_like_utf16(start: &[u8]) -> bool {
    let is_text = |text: String| {
        let ascii = text.chars().filter(char::is_ascii).count();
        text.chars().all(|character| !character.is_control() || "\t\r\n".contains(character))
            && (text.contains('\n') || ascii >= 2 && 2 * ascii > text.chars().count())
    };
    let decoders = [UTF_16LE, UTF_16BE].map(Encoding::new_decoder_without_bom_handling);
    start.len().is_multiple_of(2)
        && decoders.into_iter().any(|mut it| decode_part(&mut it, start, false).is_ok_and(is_text))
}

fn invalid(message: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

struct Utf16Input<R> {
    input: R,
    /// `None` after the end of the input.
    decoder: Option<Decoder>,
    decoded: VecDeque<u8>,
}

impl<R: Read> Read for Utf16Input<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        const INVALID: &str = "the input starts as UTF-16 but is not valid UTF-16; to store its \
                               bytes, use --input raw";
        while self.decoded.is_empty()
            && let Some(decoder) = &mut self.decoder
        {
            let mut bytes = Vec::new();
            let is_last = !read_available(&mut self.input, &mut bytes)?;
            let text = decode_part(decoder, &bytes, is_last);
            self.decoder.take_if(|_| is_last);
            self.decoded = text.map_err(|_| invalid(INVALID))?.into_bytes().into();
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
        open_text(Read::chain(first, second), false)?.read_to_end(&mut text)?;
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
    fn utf16_without_a_mark_is_an_error_that_names_it() {
        for text in ["k:grün 🦀", "日本語の文\n"] {
            for to_bytes in [u16::to_le_bytes, u16::to_be_bytes] {
                let bytes: Vec<u8> = text.encode_utf16().flat_map(to_bytes).collect();
                let error = read_split(&bytes, 0).unwrap_err().to_string();
                assert!(error.contains("byte-order mark") && error.contains("iconv"), "{error}");
            }
        }
    }

    #[test]
    fn binary_records_with_zero_bytes_are_unchanged() {
        let inputs: [&[u8]; 4] =
            [b"\0\0\0\0\x01\x06ab", b"\x08\0\x12\x01a\n", b"a\0", b"key\0value\n\n"];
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
