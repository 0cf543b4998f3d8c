//! Reads the characters and escapes of a Java regular expression.

use std::fmt::Write as _;

/// Syntax that Java rejects, or whose meaning in Java cannot be reproduced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SyntaxError(pub(super) &'static str);

/// A position in an expression.
pub(super) struct Cursor {
    chars: Vec<char>,
    position: usize,
}

impl Cursor {
    /// Replaces the text between `\Q` and `\E` by escapes, as Java does before it parses.
    pub fn new(expression: &str) -> Self {
        let mut unquoted = String::new();
        let mut rest = expression;
        while let Some((before, escape)) = rest.split_once('\\') {
            unquoted.push_str(before);
            if let Some(quote) = escape.strip_prefix('Q') {
                let (quoted, after) = quote.split_once("\\E").unwrap_or((quote, ""));
                quoted.chars().for_each(|character| push_escaped(&mut unquoted, character));
                rest = after;
            } else {
                let mut chars = escape.chars();
                unquoted.push('\\');
                unquoted.extend(chars.next());
                rest = chars.as_str();
            }
        }
        Self { chars: unquoted.chars().chain(rest.chars()).collect(), position: 0 }
    }

    /// The character `distance` places ahead.
    pub fn peek(&self, distance: usize) -> Option<char> {
        self.chars.get(self.position + distance).copied()
    }

    pub fn advance(&mut self) -> Option<char> {
        let next = self.peek(0)?;
        self.position += 1;
        Some(next)
    }

    /// Consumes `text` if it comes next.
    pub fn eat(&mut self, text: &str) -> bool {
        let is_next = text.chars().enumerate().all(|(index, next)| self.peek(index) == Some(next));
        if is_next {
            self.position += text.chars().count();
        }
        is_next
    }

    /// Consumes up to `limit` characters of a kind.
    pub fn take(&mut self, limit: usize, is_wanted: impl Fn(char) -> bool) -> String {
        let rest = self.chars.iter().skip(self.position).take(limit);
        let taken: String = rest.take_while(|next| is_wanted(**next)).collect();
        self.position += taken.chars().count();
        taken
    }

    /// Reads a group's name and the `>` after it.
    pub fn group_name(&mut self) -> Result<String, SyntaxError> {
        let name = self.take(usize::MAX, |next| next.is_ascii_alphanumeric());
        if name.starts_with(|first: char| first.is_ascii_alphabetic()) && self.eat(">") {
            return Ok(name);
        }
        Err(SyntaxError("a group's name must be a letter followed by letters and digits"))
    }

    /// Reads an escape that stands for one character, after its backslash.
    pub fn escaped_char(&mut self) -> Result<char, SyntaxError> {
        let character = match self.advance() {
            Some('a') => Some('\u{7}'),
            Some('e') => Some('\u{1b}'),
            Some('f') => Some('\u{c}'),
            Some('n') => Some('\n'),
            Some('r') => Some('\r'),
            Some('t') => Some('\t'),
            Some('c') => {
                let letter = self.advance().filter(char::is_ascii_alphabetic);
                letter.and_then(|letter| char::from_u32(u32::from(letter) ^ 0x40))
            }
            Some('0') => {
                let limit = if matches!(self.peek(0), Some('0'..='3')) { 3 } else { 2 };
                self.code_point(8, 1, limit)
            }
            Some('x') if self.peek(0) == Some('{') => {
                self.advance();
                self.code_point(16, 1, 8).filter(|_| self.eat("}"))
            }
            Some('x') => self.code_point(16, 2, 2),
            Some('u') => self.code_point(16, 4, 4),
            other => other.filter(|other| !other.is_ascii_alphanumeric()),
        };
        character.ok_or(SyntaxError(r"an escape is invalid or not supported (\G, \N, \R, \X)"))
    }

    fn code_point(&mut self, radix: u32, min_digits: usize, max_digits: usize) -> Option<char> {
        let digits = self.take(max_digits, |next| next.is_digit(radix));
        let code = u32::from_str_radix(&digits, radix).ok();
        char::from_u32(code.filter(|_| digits.len() >= min_digits)?)
    }
}

/// Appends a character in the form that means the same in Java and in Rust, in a class too.
pub(super) fn push_escaped(out: &mut String, character: char) {
    // Writing to a String cannot fail.
    let _ = write!(out, "\\x{{{:x}}}", u32::from(character));
}
