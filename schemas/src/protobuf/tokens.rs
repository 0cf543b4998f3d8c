//! The tokenizer for `.proto` files. It skips comments.

use crate::decode_failure::DecodeFailure;

/// A word, a string or a punctuation character.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Token<'a> {
    /// A dotted name or a number.
    Word(&'a str),
    /// The content of a string literal.
    Text(&'a str),
    Sign(char),
}

/// The unread remainder of a file.
#[derive(Clone, Debug)]
pub struct Tokens<'a>(pub &'a str);

impl<'a> Tokens<'a> {
    /// Returns the next token; `None` at the end.
    pub fn next(&mut self) -> Result<Option<Token<'a>>, DecodeFailure> {
        self.skip_blanks()?;
        let Some(first) = self.0.chars().next() else { return Ok(None) };
        let is_word = |letter: char| letter.is_ascii_alphanumeric() || "_.+-".contains(letter);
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
            letter if is_word(letter) => {
                let end = self.0.find(|letter| !is_word(letter)).unwrap_or(self.0.len());
                (Token::Word(&self.0[..end]), end)
            }
            sign => (Token::Sign(sign), sign.len_utf8()),
        };
        self.0 = &self.0[length..];
        Ok(Some(token))
    }

    fn skip_blanks(&mut self) -> Result<(), DecodeFailure> {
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

    /// Skips the remainder of a statement, up to a semicolon outside of brackets.
    pub fn skip_statement(&mut self) -> Result<(), DecodeFailure> {
        let mut open = 0_usize;
        while let Some(token) = self.next()? {
            match token {
                Token::Sign(';') if open == 0 => return Ok(()),
                Token::Sign('{' | '[' | '(') => open += 1,
                Token::Sign('}' | ']' | ')') => open = open.saturating_sub(1),
                _ => {}
            }
        }
        Err("a statement in the schema is not terminated".into())
    }

    /// Skips everything up to the end of the next block in braces.
    pub fn skip_block(&mut self) -> Result<(), DecodeFailure> {
        let mut open = 0_usize;
        while let Some(token) = self.next()? {
            match token {
                Token::Sign('{') => open += 1,
                Token::Sign('}') if open <= 1 => return Ok(()),
                Token::Sign('}') => open -= 1,
                _ => {}
            }
        }
        Err("a block in the schema is not closed".into())
    }
}
