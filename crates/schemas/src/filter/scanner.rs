//! A position in the text of a filter.

use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyntaxError {
    /// The number of the character, from 1.
    column: usize,
    advice: String,
}

impl fmt::Display for SyntaxError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the filter is invalid at character {}: {}", self.column, self.advice)
    }
}

impl std::error::Error for SyntaxError {}

#[derive(Clone, Copy)]
pub(super) struct Scanner<'a> {
    text: &'a str,
    pub rest: &'a str,
}

impl<'a> Scanner<'a> {
    pub fn new(text: &'a str) -> Self {
        Self { text, rest: text }
    }

    pub fn error(&self, advice: impl Into<String>) -> SyntaxError {
        let column = self.text[..self.text.len() - self.rest.len()].chars().count() + 1;
        SyntaxError { column, advice: advice.into() }
    }

    /// Returns the text between an earlier position and this one.
    pub fn since(&self, earlier: Self) -> &'a str {
        &earlier.rest[..earlier.rest.len() - self.rest.len()]
    }

    pub fn skip_spaces(&mut self) {
        self.rest = self.rest.trim_start();
    }

    /// Consumes `symbol` if it is next.
    pub fn take(&mut self, symbol: &str) -> bool {
        self.rest.strip_prefix(symbol).map(|rest| self.rest = rest).is_some()
    }

    pub fn take_while(&mut self, mut belongs: impl FnMut(char) -> bool) -> &'a str {
        let end = self.rest.find(|character| !belongs(character)).unwrap_or(self.rest.len());
        let (taken, rest) = self.rest.split_at(end);
        self.rest = rest;
        taken
    }

    /// Consumes a whole word in any case, and the spaces before it, if it is next.
    pub fn take_keyword(&mut self, keyword: &str) -> bool {
        let mut ahead = *self;
        ahead.skip_spaces();
        let word = ahead.take_while(|it| !it.is_whitespace() && it != '(');
        let is_next = word.eq_ignore_ascii_case(keyword);
        if is_next {
            *self = ahead;
        }
        is_next
    }

    pub fn take_and(&mut self) -> bool {
        self.skip_spaces();
        self.take("&&") || self.take_keyword("and")
    }

    pub fn take_or(&mut self) -> bool {
        self.skip_spaces();
        self.take("||") || self.take_keyword("or")
    }

    /// Returns whether a condition may end here.
    pub fn is_at_boundary(mut self) -> bool {
        self.take_and() || self.take_or() || self.take(")") || self.rest.is_empty()
    }

    /// Consumes a text in single or double quotes, if one is next. A quote inside it is doubled or
    /// follows a backslash.
    pub fn take_quoted(&mut self) -> Result<Option<String>, SyntaxError> {
        let start = *self;
        let Some(quote) = ["'", "\""].into_iter().find(|quote| self.take(quote)) else {
            return Ok(None);
        };
        let (escaped, doubled) = (format!("\\{quote}"), quote.repeat(2));
        let mut text = String::new();
        loop {
            if self.take(&escaped) || self.take(&doubled) {
                text.push_str(quote);
            } else if self.take(quote) {
                return Ok(Some(text));
            } else {
                let mut characters = self.rest.chars();
                text.push(characters.next().ok_or_else(|| start.error("close this quote"))?);
                self.rest = characters.as_str();
            }
        }
    }
}
