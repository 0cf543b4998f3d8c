//! The single reader for hand-written text files: properties, users, passwords, tokens, PEM.
//!
//! A file means the same in UTF-8, with or without a byte-order mark, and in UTF-16 with one, and
//! with LF, CRLF or CR line ends. The decoded text has no mark, and its lines end with `\n`. Errors
//! give a line number and never quote the content, which may be a secret.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};

/// The maximum size of a file that is read, in bytes.
pub const MAX_BYTES: u64 = 16 << 20;

const BYTE_ORDER_MARK: char = '\u{feff}';

/// Bytes that are not text in a supported encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: the text has an unknown encoding; save the file as UTF-8")]
pub struct EncodingError {
    /// The first line that cannot be decoded, starting at 1.
    pub line: usize,
}

impl From<EncodingError> for io::Error {
    fn from(error: EncodingError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// Reads and decodes a text file.
///
/// # Errors
/// Those of [`read_bytes`], and `InvalidData` with an [`EncodingError`]. They do not name the path.
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    read_from(File::open(path)?)
}

/// Reads an open file or a pipe to its end, and decodes it.
pub fn read_from(input: impl Read) -> io::Result<String> {
    Ok(decode(&read_bounded(input)?)?)
}

/// Reads a file without decoding it, for content that may be binary, such as a keystore.
///
/// # Errors
/// I/O errors, and `FileTooLarge` beyond [`MAX_BYTES`].
pub fn read_bytes(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    read_bounded(File::open(path)?)
}

fn read_bounded(input: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.take(MAX_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_BYTES {
        let message = format!("the file is larger than {} MiB; check its path", MAX_BYTES >> 20);
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
    }
    Ok(bytes)
}

/// Decodes the content of a text file.
///
/// # Errors
/// [`EncodingError`]. An 8-bit encoding is not guessed, because a wrong guess changes a password.
pub fn decode(bytes: &[u8]) -> Result<String, EncodingError> {
    decode_keeping_line_ends(bytes).map(|text| normalize_lines(&text))
}

/// Like [`decode`], but content that has no byte-order mark and is not UTF-8 is ISO 8859-1, the
/// encoding of Java's properties files.
pub fn decode_or_latin1(bytes: &[u8]) -> Result<String, EncodingError> {
    if Encoding::for_bom(bytes).is_some() || str::from_utf8(bytes).is_ok() {
        return decode(bytes);
    }
    let text = reject_nul(bytes.iter().copied().map(char::from).collect())?;
    Ok(normalize_lines(&text))
}

/// Like [`decode`], for a file that is one value whose line ends are significant.
pub fn decode_keeping_line_ends(bytes: &[u8]) -> Result<String, EncodingError> {
    // This decoder switches to the encoding of a byte-order mark.
    let text = decode_part(&mut UTF_8.new_decoder(), bytes, true)?;
    reject_nul(text.trim_start_matches(BYTE_ORDER_MARK).to_owned())
}

/// Decodes the next part of a stream, and replaces nothing. An error's line is within this part.
pub fn decode_part(
    decoder: &mut Decoder,
    bytes: &[u8],
    is_last: bool,
) -> Result<String, EncodingError> {
    let capacity = decoder.max_utf8_buffer_length_without_replacement(bytes.len());
    let mut text = String::with_capacity(capacity.expect("the bytes fit in memory"));
    match decoder.decode_to_string_without_replacement(bytes, &mut text, is_last) {
        (DecoderResult::InputEmpty, _) => Ok(text),
        _ => Err(error_after(&text)),
    }
}

/// Checks a new password from a file, where white space around it is invisible and rarely meant.
///
/// # Errors
/// The reason and the remedy, without the password.
pub fn check_new_password(password: &str) -> Result<(), &'static str> {
    if password.trim() == password {
        return Ok(());
    }
    Err("the password begins or ends with white space; remove that")
}

/// Rejects NUL characters, which indicate UTF-16 without a byte-order mark, UTF-32, or binary data.
fn reject_nul(text: String) -> Result<String, EncodingError> {
    match text.split_once('\0') {
        Some((before, _)) => Err(error_after(before)),
        None => Ok(text),
    }
}

fn error_after(valid: &str) -> EncodingError {
    EncodingError { line: normalize_lines(valid).split('\n').count() }
}

/// Normalises line endings, and removes byte-order marks at the start of later lines, which come
/// from concatenated files.
fn normalize_lines(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n").replace("\n\u{feff}", "\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "admin:pä😀ss \nbob:x\n";

    fn utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(to_bytes).collect()
    }

    #[test]
    fn every_encoding_and_line_end_gives_the_same_text() {
        for line_end in ["\n", "\r\n", "\r"] {
            let plain = TEXT.replace('\n', line_end);
            let marked = format!("\u{feff}{plain}");
            let (little, big) =
                (utf16(&marked, u16::to_le_bytes), utf16(&marked, u16::to_be_bytes));
            for bytes in [plain.as_bytes(), marked.as_bytes(), &little, &big] {
                assert_eq!(decode(bytes).as_deref(), Ok(TEXT));
                assert_eq!(decode_or_latin1(bytes).as_deref(), Ok(TEXT));
                assert_eq!(decode_keeping_line_ends(bytes).as_ref(), Ok(&plain));
            }
        }
    }

    #[test]
    fn concatenated_files_lose_all_their_marks() {
        let text = decode("\u{feff}\u{feff}a:1\r\n\u{feff}b:2".as_bytes());
        assert_eq!(text.as_deref(), Ok("a:1\nb:2"));
    }

    #[test]
    fn latin1_is_read_only_on_request() {
        assert_eq!(decode(b"a\r\nb\rp\xe4ss"), Err(EncodingError { line: 3 }));
        assert_eq!(decode_or_latin1(b"a\rp\xe4ss").as_deref(), Ok("a\npäss"));
        assert_eq!(decode_or_latin1(b"\xef\xbb\xbfp\xe4ss"), Err(EncodingError { line: 1 }));
    }

    #[test]
    fn unmarked_utf16_and_broken_text_are_rejected() {
        let marked = utf16("\u{feff}a\nb", u16::to_le_bytes);
        let cases: [(&[u8], usize); 4] = [
            (&utf16("a\nb", u16::to_le_bytes), 1),
            (b"\xff\xfe\0\0a\0\0\0", 1),
            (&marked[..marked.len() - 1], 2),
            (b"\xff\xfe\n\0\x00\xd8a\0", 2),
        ];
        for (bytes, line) in cases {
            assert_eq!(decode(bytes), Err(EncodingError { line }));
            assert_eq!(decode_or_latin1(bytes), Err(EncodingError { line }));
        }
    }

    #[test]
    fn endless_input_is_rejected() {
        let error = read_from(io::repeat(b'a')).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::FileTooLarge);
    }
}
