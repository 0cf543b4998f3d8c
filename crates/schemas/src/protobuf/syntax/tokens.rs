//! The tokenizer for `.proto` files. It skips comments.

use crate::decode_failure::DecodeFailure;

/// A word, a string or a punctuation character.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Token<'a> {
    /// A dotted name or a number.
    Word(&'a str),
    /// The content of a string literal, with its escape sequences.
    Text(&'a str),
    Sign(char),
}

/// Whether a character can be part of a [`Token::Word`].
pub fn is_in_word(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || matches!(letter, '_' | '.' | '+' | '-')
}

/// The unread remainder of a file.
#[derive(Clone, Debug)]
pub struct Tokens<'a>(pub &'a str);

impl<'a> Tokens<'a> {
    /// Returns the next token; `None` at the end.
    pub fn next(&mut self) -> Result<Option<Token<'a>>, DecodeFailure> {
        self.skip_blanks()?;
        let Some(first) = self.0.chars().next() else { return Ok(None) };
        let (token, length) = match first {
            '"' | '\'' => {
                let mut is_escaped = false;
                let end = self.0.char_indices().skip(1).find(|(_, letter)| {
                    let is_end = *letter == first && !is_escaped;
                    is_escaped = *letter == '\\' && !is_escaped;
                    is_end
                });
                let (end, _) = end.ok_or("a string in the schema is not closed")?;
                (Token::Text(&self.0[1..end]), end + 1)
            }
            letter if is_in_word(letter) => {
                let end = self.0.find(|letter| !is_in_word(letter)).unwrap_or(self.0.len());
                (Token::Word(&self.0[..end]), end)
            }
            sign => (Token::Sign(sign), sign.len_utf8()),
        };
        self.0 = &self.0[length..];
        Ok(Some(token))
    }

    /// Skips whitespace and comments.
    pub fn skip_blanks(&mut self) -> Result<(), DecodeFailure> {
        loop {
            self.0 = self.0.trim_start();
            if let Some(comment) = self.0.strip_prefix("//") {
                self.0 = comment.find('\n').map_or("", |end| &comment[end..]);
            } else if let Some(comment) = self.0.strip_prefix("/*") {
                let end = comment.find("*/").ok_or("a comment in the schema is not closed")?;
                self.0 = &comment[end + 2..];
            } else {
                return Ok(());
            }
        }
    }

    pub fn peek(&self) -> Result<Option<Token<'a>>, DecodeFailure> {
        self.clone().next()
    }
}
