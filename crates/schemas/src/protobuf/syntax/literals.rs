//! The spelling of identifiers, numbers and strings.

use std::fmt::Write;

use super::tokens::is_in_word;

pub fn is_identifier(word: &str) -> bool {
    word.starts_with(|first: char| !first.is_ascii_digit())
        && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

/// Whether a word consists of identifiers and dots. A leading dot marks a full name.
pub fn is_dotted_name(word: &str) -> bool {
    word.strip_prefix('.').unwrap_or(word).split('.').all(is_identifier)
}

/// Whether a text is one token that needs no quotes.
pub fn is_word(text: &str) -> bool {
    !text.is_empty() && text.chars().all(is_in_word)
}

/// Parses a decimal, octal or hexadecimal integer whose magnitude has at most 64 bits.
pub fn integer(word: &str) -> Option<i128> {
    let (sign, digits) = word.strip_prefix('-').map_or((1, word), |digits| (-1, digits));
    let (radix, digits) = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &digits[2..]),
        [b'0', ..] => (8, digits),
        _ => (10, digits),
    };
    let magnitude = u64::from_str_radix(digits, radix).ok().filter(|_| !digits.starts_with('+'))?;
    Some(sign * i128::from(magnitude))
}

/// Parses a number, `inf` or `nan`.
pub fn float(word: &str) -> Option<f64> {
    let (sign, digits) = word.strip_prefix('-').map_or((1.0, word), |digits| (-1.0, digits));
    let magnitude = integer(digits).map(|integer| integer as f64);
    let magnitude = magnitude.or_else(|| digits.parse().ok());
    Some(sign * magnitude.or_else(|| digits.strip_suffix(['f', 'F'])?.parse().ok())?)
}

/// Appends the bytes that the content of a string literal stands for. An unknown escape sequence
/// stays as it is, because other registries store regular expressions such as `\d` that way.
pub fn unescape(mut text: &str, out: &mut Vec<u8>) {
    while let Some((plain, escaped)) = text.split_once('\\') {
        out.extend(plain.bytes());
        text = escape_sequence(escaped, out).unwrap_or_else(|| {
            out.push(b'\\');
            escaped
        });
    }
    out.extend(text.bytes());
}

/// Decodes what follows a backslash, and returns the remaining text.
fn escape_sequence<'a>(text: &'a str, out: &mut Vec<u8>) -> Option<&'a str> {
    let (first, rest) = text.split_at_checked(1)?;
    let (byte, rest) = match first {
        "a" => (7, rest),
        "b" => (8, rest),
        "t" => (9, rest),
        "n" => (10, rest),
        "v" => (11, rest),
        "f" => (12, rest),
        "r" => (13, rest),
        "\\" | "?" | "'" | "\"" => (first.bytes().next()?.into(), rest),
        "x" | "X" => digits(rest, 16, 2)?,
        "u" | "U" => {
            let (letter, rest) = unicode(rest, if first == "u" { 4 } else { 8 })?;
            out.extend(letter.encode_utf8(&mut [0; 4]).bytes());
            return Some(rest);
        }
        _ => digits(text, 8, 3)?,
    };
    out.push(byte as u8);
    Some(rest)
}

fn unicode(text: &str, length: usize) -> Option<(char, &str)> {
    let (code, rest) = digits(text, 16, length)?;
    if let Some(letter) = char::from_u32(code) {
        return Some((letter, rest));
    }
    let (low, rest) = digits(rest.strip_prefix("\\u")?, 16, 4)?;
    let pair = [u16::try_from(code).ok()?, low as u16];
    Some((char::decode_utf16(pair).next()?.ok()?, rest))
}

/// Reads between one and `most` digits.
fn digits(text: &str, radix: u32, most: usize) -> Option<(u32, &str)> {
    let length = text.chars().take(most).take_while(|digit| digit.is_digit(radix)).count();
    let (digits, rest) = text.split_at(length);
    Some((u32::from_str_radix(digits, radix).ok()?, rest))
}

/// Returns a string literal. Text in UTF-8 stays readable.
pub fn quote(bytes: &[u8]) -> String {
    let mut out = String::from('"');
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match u8::try_from(letter) {
                Ok(byte) if byte.is_ascii() && byte != b'\'' => escape_byte(byte, &mut out),
                _ => out.push(letter),
            }
        }
        for byte in chunk.invalid() {
            escape_byte(*byte, &mut out);
        }
    }
    out + "\""
}

/// Appends a byte in ASCII, as C would write it in a string.
pub fn escape_byte(byte: u8, out: &mut String) {
    match byte {
        b'\n' | b'\r' | b'\t' | b' '..=b'~' => out.extend(byte.escape_ascii().map(char::from)),
        _ => _ = write!(out, "\\{byte:03o}"),
    }
}
