//! Java's properties format, which Kafka's servers and clients use for their settings.
//!
//! A natural line ends with `\n`, `\r` or `\r\n`. An odd number of backslashes before that
//! continues the logical line on the next natural line, whose leading white space is dropped. `#`
//! and `!` begin comment lines, which are never continued. A key ends at the first `=`, `:` or
//! white space that is not escaped. White space around the separator is dropped, white space at the
//! end of a value is kept. Escapes are `\t \n \r \f \uXXXX` (two for a character outside the basic
//! plane); any other backslash is dropped.
//!
//! The encodings are those of [`text::decode_or_latin1`].

use std::fmt;
use std::iter::Peekable;
use std::str::Chars;

use crate::text::{self, EncodingError};

/// One key and its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PropertyEntry {
    pub key: String,
    /// The value; empty where the line has none.
    pub value: String,
    /// The line number of the key, starting at 1.
    pub line: usize,
}

/// Why a file cannot be parsed. The text of the line is not shown, because it may hold a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PropertyError {
    /// A `\u` without four hexadecimal digits.
    #[error("line {line}: \\u must be followed by four hexadecimal digits")]
    Escape {
        /// The line number, starting at 1.
        line: usize,
    },
    /// Bytes that are not text.
    #[error("{}", EncodingError { line: *line })]
    Encoding {
        /// The line number, starting at 1.
        line: usize,
    },
}

/// Parses a file. Entries are in the order of the lines, and a key may occur several times.
pub fn parse(bytes: &[u8]) -> Result<Vec<PropertyEntry>, PropertyError> {
    let text = text::decode_or_latin1(bytes)
        .map_err(|EncodingError { line }| PropertyError::Encoding { line })?;
    logical_lines(&text)
        .into_iter()
        .map(|(line, text)| property(&text, line).ok_or(PropertyError::Escape { line }))
        .collect()
}

/// Joins continued lines, and drops comments and blank lines.
fn logical_lines(text: &str) -> Vec<(usize, String)> {
    let mut lines = Vec::new();
    let mut open: Option<(usize, String)> = None;
    for (index, natural) in text.split('\n').enumerate() {
        let natural = natural.trim_start_matches(is_space);
        // As in Java, a logical line begins with its first character that is not a continuation.
        let has_begun = open.as_ref().is_some_and(|(_, logical)| !logical.is_empty());
        if !has_begun && (natural.is_empty() || natural.starts_with(['#', '!'])) {
            open = None;
            continue;
        }
        let (number, mut logical) = open.take().unwrap_or((index + 1, String::new()));
        let backslashes = natural.bytes().rev().take_while(|byte| *byte == b'\\').count();
        if backslashes % 2 == 1 {
            logical.push_str(&natural[..natural.len() - 1]);
            open = Some((number, logical));
        } else {
            logical.push_str(natural);
            lines.push((number, logical));
        }
    }
    lines.extend(open.filter(|(_, logical)| !logical.is_empty()));
    lines
}

fn property(text: &str, line: usize) -> Option<PropertyEntry> {
    let mut rest = text.chars().peekable();
    let mut key = Utf16Units::default();
    while let Some(&next) = rest.peek() {
        if is_space(next) || next == '=' || next == ':' {
            break;
        }
        key.push_from(&mut rest)?;
    }
    while rest.next_if(|next| is_space(*next)).is_some() {}
    if rest.next_if(|next| matches!(next, '=' | ':')).is_some() {
        while rest.next_if(|next| is_space(*next)).is_some() {}
    }
    let mut value = Utf16Units::default();
    while rest.peek().is_some() {
        value.push_from(&mut rest)?;
    }
    Some(PropertyEntry { key: key.into_string(), value: value.into_string(), line })
}

/// Writes an entry that [`parse`] reads back as this key and value. A multi-line value keeps its
/// line breaks, so that a certificate stays readable and comparable.
pub fn write_entry(out: &mut impl fmt::Write, key: &str, value: &str) -> fmt::Result {
    for next in key.chars() {
        match next {
            '\n' => out.write_str("\\n")?,
            '\r' => out.write_str("\\r")?,
            ' ' | '\t' | '\u{c}' | '=' | ':' | '#' | '!' | '\\' => write!(out, "\\{next}")?,
            next => write_escaped(out, next)?,
        }
    }
    out.write_char('=')?;
    let mut rest = value.chars().peekable();
    let mut is_first = true;
    while let Some(next) = rest.next() {
        match next {
            '\n' if rest.peek().is_some() => out.write_str("\\n\\\n  ")?,
            '\n' => out.write_str("\\n")?,
            '\r' => out.write_str("\\r")?,
            '\\' => out.write_str("\\\\")?,
            // White space at the beginning of a line would be dropped.
            next if is_first && is_space(next) => write!(out, "\\{next}")?,
            next => write_escaped(out, next)?,
        }
        is_first = next == '\n';
    }
    out.write_char('\n')
}

/// Java reads these files as Latin-1, so that all other characters need an escape. So does NUL,
/// which a text file cannot contain.
fn write_escaped(out: &mut impl fmt::Write, next: char) -> fmt::Result {
    if next.is_ascii() && next != '\0' {
        return out.write_char(next);
    }
    let mut units = [0; 2];
    next.encode_utf16(&mut units).iter().try_for_each(|unit| write!(out, "\\u{unit:04x}"))
}

/// Converts the suffix of an environment variable's name to a key. As in Kafka's container images,
/// names are upper case, with `___` for `-`, `__` for `_`, and `_` for `.`.
pub fn key_of_variable(name: &str) -> String {
    let name = name.to_lowercase().replace("___", "-").replace("__", "\0");
    name.replace('_', ".").replace('\0', "_")
}

fn is_space(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\u{c}')
}

/// Text as UTF-16 units, because an escape is one unit, and a character may need two.
#[derive(Default)]
struct Utf16Units(Vec<u16>);

impl Utf16Units {
    /// Reads one character or escape; `None` if an escape is malformed.
    fn push_from(&mut self, rest: &mut Peekable<Chars<'_>>) -> Option<()> {
        let taken = match rest.next()? {
            '\\' => match rest.next() {
                // A backslash at the very end of the file.
                None => return Some(()),
                Some('u') => {
                    let mut unit = 0u16;
                    for _ in 0..4 {
                        let digit = rest.next()?.to_digit(16)?;
                        unit = unit << 4 | digit as u16;
                    }
                    self.0.push(unit);
                    return Some(());
                }
                Some('t') => '\t',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('f') => '\u{c}',
                Some(other) => other,
            },
            plain => plain,
        };
        self.0.extend_from_slice(taken.encode_utf16(&mut [0; 2]));
        Some(())
    }

    fn into_string(self) -> String {
        String::from_utf16_lossy(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> Vec<(String, String)> {
        let read = parse(text.as_bytes()).unwrap();
        read.into_iter().map(|property| (property.key, property.value)).collect()
    }

    fn one(text: &str) -> (String, String) {
        let mut all = pairs(text);
        assert_eq!(all.len(), 1, "{text:?}");
        all.remove(0)
    }

    #[test]
    fn separators_are_those_of_java() {
        for text in ["a.b=1", "a.b = 1", "a.b:1", "a.b : 1", "  a.b 1", "a.b\t1", "a.b \t= 1"] {
            assert_eq!(one(text), ("a.b".into(), "1".into()), "{text:?}");
        }
        assert_eq!(one("a=b=c"), ("a".into(), "b=c".into()));
        assert_eq!(one("a = = c"), ("a".into(), "= c".into()));
        assert_eq!(one("a=1  "), ("a".into(), "1  ".into()));
        assert_eq!(one("a"), ("a".into(), String::new()));
        assert_eq!(one("a="), ("a".into(), String::new()));
        assert_eq!(one(r"a\=b\:c\ d=1"), ("a=b:c d".into(), "1".into()));
        assert_eq!(one("listeners=PLAINTEXT://:9092").1, "PLAINTEXT://:9092");
    }

    #[test]
    fn comments_and_blank_lines_are_ignored() {
        assert_eq!(pairs("# a=1\n! b=2\n\n   \t\n  # c=3\r\n"), []);
        assert_eq!(one("a=1 # no comment").1, "1 # no comment");
        assert_eq!(pairs("# ends with a backslash \\\na=1"), [("a".into(), "1".into())]);
    }

    #[test]
    fn lines_continue_after_an_odd_number_of_backslashes() {
        assert_eq!(one("a=1,\\\n   2,\\\r\n\t3").1, "1,2,3");
        assert_eq!(pairs("a=1\\\\\nb=2").len(), 2);
        assert_eq!(one("a=1\\\\").1, "1\\");
        assert_eq!(one("a=x\\\n# y").1, "x# y");
        assert_eq!(one("a=1\\").1, "1");
        assert_eq!(pairs("a=1,\\\n\nb=2"), [("a".into(), "1,".into()), ("b".into(), "2".into())]);
        // A line of continuations only does not begin a logical line.
        assert_eq!(pairs("\\\n# t\na=1"), [("a".into(), "1".into())]);
        assert_eq!(pairs("\\\n\n# t\na=1\n\\"), [("a".into(), "1".into())]);
    }

    #[test]
    fn escapes_are_those_of_java() {
        assert_eq!(one(r"a=\t\n\r\f\\\q\=").1, "\t\n\r\u{c}\\q=");
        assert_eq!(one(r"a=\u00e9\uD83D\uDE00").1, "é😀");
        assert_eq!(one("a=é").1, "é");
        assert_eq!(parse(b"a=\xe9").unwrap()[0].value, "é");
        assert_eq!(parse(b"x=1\na=\\u00g1"), Err(PropertyError::Escape { line: 2 }));
        assert_eq!(parse(b"a=\\u12"), Err(PropertyError::Escape { line: 1 }));
    }

    #[test]
    fn rewriting_a_file_changes_no_value() {
        for (key, value) in [
            ("a.b", "plain = text: #1 "),
            ("a b=c:d", r#"x required password="a\\\"b";"#),
            ("#k", " \t lines\n  with\r\n\n# space\n"),
            ("é", "\u{c}ü😀\\"),
            ("empty", ""),
        ] {
            let mut text = String::new();
            write_entry(&mut text, key, value).unwrap();
            write_entry(&mut text, "next", "1").unwrap();
            assert_eq!(pairs(&text), [(key.into(), value.into()), ("next".into(), "1".into())]);
        }
    }

    /// A node must not silently start with defaults because an editor saved its file as UTF-16.
    #[test]
    fn every_encoding_is_read_or_rejected() {
        let text = "num.partitions=3\r\nbroker.rack=é😀\r\n";
        let expected = pairs(text);
        let units = |to_bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
            text.encode_utf16().flat_map(to_bytes).collect()
        };
        let (little, big) = (units(u16::to_le_bytes), units(u16::to_be_bytes));
        let read = |mark: &[u8], bytes: &[u8]| {
            let read = parse(&[mark, bytes].concat())?;
            Ok(read.into_iter().map(|it| (it.key, it.value)).collect::<Vec<_>>())
        };
        assert_eq!(read(b"\xef\xbb\xbf", text.as_bytes()), Ok(expected.clone()));
        assert_eq!(read(b"\xff\xfe", &little), Ok(expected.clone()));
        assert_eq!(read(b"\xfe\xff", &big), Ok(expected));
        for unmarked in [&little, &big] {
            assert_eq!(read(b"", unmarked), Err(PropertyError::Encoding { line: 1 }));
        }
        let cut = &little[..little.len() - 1];
        assert_eq!(read(b"\xff\xfe", cut), Err(PropertyError::Encoding { line: 3 }));
    }

    #[test]
    fn lines_are_counted_as_in_an_editor() {
        let read = parse(b"\r\n# one\r\na=1,\\\r\n2\r\nb=3\rc=4").unwrap();
        let lines: Vec<_> = read.iter().map(|property| property.line).collect();
        assert_eq!(lines, [3, 5, 6]);
    }

    #[test]
    fn any_bytes_are_read_or_rejected() {
        let mut state = 7u32;
        for length in 0..2_000 {
            let alphabet = b"\\u0a=: \t\r\n#!\xff\xc3\xa9";
            let bytes: Vec<u8> = (0..length % 40)
                .map(|_| {
                    state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
                    alphabet[(state >> 16) as usize % alphabet.len()]
                })
                .collect();
            let _ = parse(&bytes);
        }
    }
}
