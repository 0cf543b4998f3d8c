//! Reduces a `.proto` file to the declarations that affect records, before `protox` parses it.
//!
//! `protox` trusts its input: it needs kilobytes for each field, and copies the options of an
//! `extensions` statement once for each range. The outline has a limited number of tokens, and no
//! comments, services, ranges or foreign options. It also expresses editions, which `protox` does
//! not know, as proto3.

use super::tokens::{Token, Tokens};
use crate::decode_failure::DecodeFailure;
use crate::names::check_length;

/// The maximum number of tokens in the outlines of a schema and its imports. A field has five or
/// more.
pub const MAX_TOKENS: usize = 200_000;
/// The option that replaces the feature `field_presence`; true for `IMPLICIT`.
pub const IMPLICIT_PRESENCE: &str = "implicit_presence";
/// The option that marks the entry of a map.
pub const MAP_ENTRY: &str = "map_entry";

#[derive(Debug, Default)]
pub struct Outline<'a> {
    /// The declarations, each on the line that it has in the file.
    pub text: String,
    pub imports: Vec<Import<'a>>,
    pub is_edition: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct Import<'a> {
    pub path: &'a str,
    pub is_public: bool,
}

impl<'a> Outline<'a> {
    /// Outlines a file, and subtracts its tokens from `tokens_left`.
    pub fn of(source: &'a str, tokens_left: &mut usize) -> Result<Self, DecodeFailure> {
        let mut outline = Self::default();
        let mut tokens = Tokens(source.trim_start_matches('\u{feff}'));
        let (mut unread, mut depth, mut starts_statement) = (tokens.0, 0_usize, true);
        while let Some(token) = tokens.next()? {
            let read = &unread[..unread.len() - tokens.0.len()];
            outline.text.extend(read.matches('\n'));
            unread = tokens.0;
            let parts = match token {
                Token::Word(word) => word.split(['.', '+', '-']).count(),
                Token::Text(_) | Token::Sign(_) => 1,
            };
            *tokens_left =
                tokens_left.checked_sub(parts).ok_or("the schema has too many declarations")?;
            if starts_statement
                && let Token::Word(word) = token
                && outline.reduce_statement(word, depth == 0, &mut tokens)?
            {
                continue;
            }
            outline.push(token, &mut tokens)?;
            starts_statement = matches!(token, Token::Sign('{' | '}' | ';'));
            match token {
                Token::Sign('{') => depth += 1,
                Token::Sign('}') => depth = depth.saturating_sub(1),
                _ => {}
            }
        }
        Ok(outline)
    }

    /// Drops or rewrites the statement that starts with `word`. Returns false if it stays as it is.
    fn reduce_statement(
        &mut self,
        word: &str,
        is_top: bool,
        tokens: &mut Tokens<'a>,
    ) -> Result<bool, DecodeFailure> {
        match (word, tokens.peek()?) {
            ("edition", _) if is_top => {
                tokens.skip_statement()?;
                self.is_edition = true;
                self.text += "syntax = \"proto3\";";
            }
            // An enum value may have the name of a keyword.
            (_, Some(Token::Sign('='))) => return Ok(false),
            ("import", _) if is_top => self.import(tokens)?,
            ("service", _) if is_top => tokens.skip_block()?,
            ("reserved" | "extensions", _) => tokens.skip_statement()?,
            ("export" | "local", Some(Token::Word("message" | "enum"))) if self.is_edition => {}
            ("option", _) => {
                if let Some((name, value)) = relevant_option(tokens, ';')? {
                    self.text += &format!("option {name} = {value};");
                }
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn import(&mut self, tokens: &mut Tokens<'a>) -> Result<(), DecodeFailure> {
        let first = tokens.next()?;
        let path = if matches!(first, Some(Token::Word(_))) { tokens.next()? } else { first };
        let Some(Token::Text(path)) = path else { return Err("an import has no path".into()) };
        self.imports.push(Import { path, is_public: first == Some(Token::Word("public")) });
        tokens.skip_statement()
    }

    fn push(&mut self, token: Token<'a>, tokens: &mut Tokens<'a>) -> Result<(), DecodeFailure> {
        match token {
            Token::Word(word) => {
                check_length(word.len())?;
                self.text += word;
            }
            Token::Text(syntax @ ("proto2" | "proto3")) => self.text += &format!("\"{syntax}\""),
            Token::Sign('[') => {
                if let Some((name, value)) = relevant_option(tokens, ']')? {
                    self.text += &format!("[{name} = {value}]");
                }
            }
            Token::Sign(sign @ ('{' | '}' | '<' | '>' | ',' | '=' | ';')) => self.text.push(sign),
            Token::Text(_) | Token::Sign(_) => {
                let line = self.text.matches('\n').count() + 1;
                return Err(format!("line {line} of the schema is not valid Protobuf").into());
            }
        }
        self.text.push(' ');
        Ok(())
    }
}

/// Consumes options up to `end`, and returns the one that affects records, if any.
fn relevant_option(
    tokens: &mut Tokens<'_>,
    end: char,
) -> Result<Option<(&'static str, bool)>, DecodeFailure> {
    let (mut name, mut open, mut found) = (None, 0_usize, None);
    loop {
        let token = tokens.next()?.ok_or("an option in the schema is not terminated")?;
        let is_feature = matches!(name, Some(Token::Word("features" | "features.field_presence")));
        match token {
            Token::Sign(sign) if sign == end && open == 0 => return Ok(found),
            Token::Sign(',') if open == 0 => {
                name = None;
                continue;
            }
            Token::Sign('{' | '[' | '(') => open += 1,
            Token::Sign('}' | ']' | ')') => open = open.saturating_sub(1),
            Token::Word(value @ ("IMPLICIT" | "EXPLICIT" | "LEGACY_REQUIRED")) if is_feature => {
                found = Some((IMPLICIT_PRESENCE, value == "IMPLICIT"));
            }
            Token::Word("true") if name == Some(Token::Word(MAP_ENTRY)) => {
                found = Some((MAP_ENTRY, true));
            }
            _ => {}
        }
        name = name.or(Some(token));
    }
}
