//! Parses JSON (RFC 8259) into a [`Document`]. Its errors never quote the text.

use std::borrow::Cow;

use serde::de::IgnoredAny;

use super::document::{Document, Kind, Token};
use crate::decode_failure::DecodeFailure;

const MAX_DEPTH: usize = 128;
/// The maximum number of values and names in a document.
const MAX_TOKENS: usize = 2_000_000;

impl<'a> Document<'a> {
    pub fn parse(text: &'a str) -> Result<Self, DecodeFailure> {
        Self::read(text, MAX_DEPTH, Some(char::REPLACEMENT_CHARACTER))
    }

    /// Parses a text whose strings must not change, and so rejects half of a surrogate pair.
    pub fn parse_exact(text: &'a str, max_depth: usize) -> Result<Self, DecodeFailure> {
        Self::read(text, max_depth, None).map_err(|failure| {
            // A syntax error is worded like those in the other JSON that users send.
            match serde_json::from_str::<IgnoredAny>(text) {
                Err(error) => format!("it is not JSON: {error}").into(),
                Ok(_) => failure,
            }
        })
    }

    fn read(
        text: &'a str,
        max_depth: usize,
        half_pair: Option<char>,
    ) -> Result<Self, DecodeFailure> {
        if u32::try_from(text.len()).is_err() {
            return Err("it is too large".into());
        }
        let tokens = Vec::with_capacity((text.len() / 6 + 1).min(4_096));
        let mut reader =
            Reader { text, position: 0, unescaped: String::new(), tokens, max_depth, half_pair };
        reader.value(0)?;
        if reader.peek_past_spaces().is_some() {
            return Err(reader.expected("the end"));
        }
        Ok(Self { text: Cow::Borrowed(text), unescaped: reader.unescaped, tokens: reader.tokens })
    }
}

struct Reader<'a> {
    text: &'a str,
    position: usize,
    unescaped: String,
    tokens: Vec<Token>,
    max_depth: usize,
    /// What half of a surrogate pair becomes, which is valid JSON. `None` rejects it.
    half_pair: Option<char>,
}

impl<'a> Reader<'a> {
    fn value(&mut self, depth: usize) -> Result<(), DecodeFailure> {
        if self.tokens.len() >= MAX_TOKENS {
            return Err(format!("it has more than {MAX_TOKENS} values and names").into());
        }
        let first = self.peek_past_spaces();
        let start = self.position;
        let kind = match first {
            Some(b'{' | b'[') if depth == self.max_depth => {
                return Err(format!("it is nested more than {depth} levels deep").into());
            }
            Some(b'{') => return self.children(Kind::Object, "}", depth),
            Some(b'[') => return self.children(Kind::Array, "]", depth),
            Some(b'"') => return self.string(),
            Some(b'-' | b'0'..=b'9') => self.number().map(|()| Kind::Number)?,
            _ if self.take("null") => Kind::Null,
            _ if self.take("true") || self.take("false") => Kind::Boolean,
            _ => return Err(self.expected("a value")),
        };
        self.push(kind, false, start..self.position);
        Ok(())
    }

    fn children(&mut self, kind: Kind, close: &str, depth: usize) -> Result<(), DecodeFailure> {
        let (index, mut count) = (self.tokens.len(), 0);
        self.push(kind, false, 0..0);
        self.position += 1;
        while !self.take_past_spaces(close) {
            if count > 0 && !self.take(",") {
                return Err(self.expected("a comma or a closing bracket"));
            }
            if kind == Kind::Object {
                if self.peek_past_spaces() != Some(b'"') {
                    return Err(self.expected("a name in double quotes"));
                }
                self.string()?;
                if !self.take_past_spaces(":") {
                    return Err(self.expected("a colon"));
                }
            }
            self.value(depth + 1)?;
            count += 1;
        }
        let end = self.tokens.len() as u32;
        self.tokens[index] = Token { kind, is_escaped: false, start: count, end };
        Ok(())
    }

    fn number(&mut self) -> Result<(), DecodeFailure> {
        self.take("-");
        if !self.take("0") {
            self.digits()?;
        }
        if self.take(".") {
            self.digits()?;
        }
        if self.take("e") || self.take("E") {
            if !self.take("+") {
                self.take("-");
            }
            self.digits()?;
        }
        Ok(())
    }

    fn digits(&mut self) -> Result<(), DecodeFailure> {
        let count = self.rest().iter().take_while(|byte| byte.is_ascii_digit()).count();
        self.position += count;
        if count == 0 { Err(self.expected("a digit")) } else { Ok(()) }
    }

    fn string(&mut self) -> Result<(), DecodeFailure> {
        self.position += 1;
        let (start, unescaped_start) = (self.position, self.unescaped.len());
        let mut plain = self.plain_text();
        let is_escaped = self.rest().first() == Some(&b'\\');
        while self.take("\\") {
            let character = self.escape().ok_or_else(|| self.expected("a valid escape"))?;
            self.unescaped.push_str(plain);
            self.unescaped.push(character);
            plain = self.plain_text();
        }
        if is_escaped {
            self.unescaped.push_str(plain);
            self.push(Kind::String, true, unescaped_start..self.unescaped.len());
        } else {
            self.push(Kind::String, false, start..self.position);
        }
        if self.take("\"") { Ok(()) } else { Err(self.expected("a closing quote")) }
    }

    fn plain_text(&mut self) -> &'a str {
        let (start, rest) = (self.position, self.rest());
        let length = rest.iter().position(|byte| matches!(byte, b'"' | b'\\' | ..0x20));
        self.position += length.unwrap_or(rest.len());
        &self.text[start..self.position]
    }

    fn escape(&mut self) -> Option<char> {
        let character = match *self.rest().first()? {
            b'u' => return self.unicode_escape(),
            same @ (b'"' | b'\\' | b'/') => char::from(same),
            b'b' => '\u{8}',
            b'f' => '\u{c}',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            _ => return None,
        };
        self.position += 1;
        Some(character)
    }

    fn unicode_escape(&mut self) -> Option<char> {
        let first = code_unit(self.rest().get(1..)?)?;
        let second = self.rest()[5..].strip_prefix(b"\\u").and_then(code_unit);
        let decoded = char::decode_utf16(std::iter::once(first).chain(second)).next()?;
        let character = decoded.ok().or(self.half_pair)?;
        self.position += 6 * character.len_utf16() - 1;
        Some(character)
    }

    fn push(&mut self, kind: Kind, is_escaped: bool, text: std::ops::Range<usize>) {
        self.tokens.push(Token {
            kind,
            is_escaped,
            start: text.start as u32,
            end: text.end as u32,
        });
    }

    fn rest(&self) -> &'a [u8] {
        &self.text.as_bytes()[self.position..]
    }

    fn peek_past_spaces(&mut self) -> Option<u8> {
        while matches!(self.rest().first(), Some(b' ' | b'\t' | b'\n' | b'\r')) {
            self.position += 1;
        }
        self.rest().first().copied()
    }

    #[inline]
    fn take_past_spaces(&mut self, word: &str) -> bool {
        self.peek_past_spaces();
        self.take(word)
    }

    #[inline]
    fn take(&mut self, word: &str) -> bool {
        let is_next = self.rest().starts_with(word.as_bytes());
        if is_next {
            self.position += word.len();
        }
        is_next
    }

    fn expected(&self, what: &str) -> DecodeFailure {
        let before = &self.text[..self.position];
        let line = before.matches('\n').count() + 1;
        let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
        format!("it is not JSON: expected {what} at line {line} column {column}").into()
    }
}

fn code_unit(digits: &[u8]) -> Option<u16> {
    let mut digits = digits.get(..4)?.iter().map(|digit| char::from(*digit).to_digit(16));
    digits.try_fold(0, |unit, digit| Some(unit << 4 | digit? as u16))
}
