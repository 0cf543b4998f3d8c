//! Parses `.proto` files of all syntax versions. Anything that does not affect the encoding is
//! skipped: options, services, extensions and reserved names.

use std::collections::BTreeMap;

use super::tokens::{Token, Tokens};
use crate::decode_failure::DecodeFailure;
use crate::names::full_name;

/// The maximum nesting depth of messages.
const MAX_DEPTH: usize = 64;

/// The value names of an enum, by number.
pub type EnumType = BTreeMap<i32, Box<str>>;

/// The declarations of a file.
#[derive(Debug, Default)]
pub struct SourceFile<'a> {
    pub imports: Vec<&'a str>,
    /// All messages, each before those nested in it.
    pub messages: Vec<SourceMessage<'a>>,
    /// The top-level messages.
    pub top: Vec<Option<usize>>,
    /// The enums, with their full names.
    pub enums: Vec<(String, EnumType)>,
    /// Whether fields without a label are written even when they are zero.
    has_implicit_presence: bool,
}

#[derive(Debug)]
pub struct SourceMessage<'a> {
    /// The full name.
    pub name: String,
    /// The nested messages, in order. Each map also occupies an index.
    pub nested: Vec<Option<usize>>,
    pub fields: Vec<SourceField<'a>>,
}

/// A field, with the names of its types.
#[derive(Debug)]
pub struct SourceField<'a> {
    pub name: &'a str,
    pub number: u32,
    pub kind: &'a str,
    /// The type of the keys, if it is a map.
    pub key: Option<&'a str>,
    pub is_repeated: bool,
    /// Whether a missing field differs from an empty one.
    pub has_presence: bool,
}

/// Parses a file.
///
/// # Errors
/// If it is not a valid `.proto` file.
pub fn parse(text: &str) -> Result<SourceFile<'_>, DecodeFailure> {
    let mut tokens = Tokens(text);
    let mut file = SourceFile::default();
    let mut package = "";
    while let Some(token) = tokens.next()? {
        match token {
            Token::Sign(';') | Token::Word("export" | "local") => {}
            Token::Word("syntax") => {
                tokens.sign('=')?;
                file.has_implicit_presence = tokens.next()? == Some(Token::Text("proto3"));
            }
            Token::Word("import") => {
                let mut token = tokens.next()?;
                if matches!(token, Some(Token::Word(_))) {
                    token = tokens.next()?;
                }
                if let Some(Token::Text(path)) = token {
                    file.imports.push(path);
                }
            }
            Token::Word("package") => package = tokens.word()?,
            Token::Word("option" | "edition") => tokens.skip_statement()?,
            Token::Word("message") => {
                let name = tokens.word()?;
                let index = file.message(&mut tokens, (package, name), 0)?;
                file.top.push(Some(index));
            }
            Token::Word("enum") => file.enumeration(&mut tokens, package)?,
            Token::Word("service" | "extend") => tokens.skip_block()?,
            _ => return Err("the schema is not a Protobuf file".into()),
        }
    }
    Ok(file)
}

impl<'a> SourceFile<'a> {
    fn message(
        &mut self,
        tokens: &mut Tokens<'a>,
        (scope, name): (&str, &str),
        depth: usize,
    ) -> Result<usize, DecodeFailure> {
        if depth > MAX_DEPTH {
            return Err("the messages of the schema are nested too deeply".into());
        }
        let name = full_name(scope, name)?;
        let index = self.messages.len();
        self.messages.push(SourceMessage {
            name: name.clone(),
            nested: Vec::new(),
            fields: Vec::new(),
        });
        tokens.sign('{')?;
        // A oneof has braces of its own around its fields.
        let mut is_in_oneof = false;
        loop {
            let token = tokens.next()?.ok_or("a message in the schema is not closed")?;
            let word = match token {
                Token::Sign(';') => continue,
                Token::Sign('}') if is_in_oneof => {
                    is_in_oneof = false;
                    continue;
                }
                Token::Sign('}') => return Ok(index),
                Token::Word(word) => word,
                _ => return Err(format!("the schema cannot be read in {name:?}").into()),
            };
            // These keywords may also be type names, in which case a field name follows.
            match (word, tokens.peek()?) {
                ("option" | "reserved" | "extensions", _) => tokens.skip_statement()?,
                ("extend", _) => tokens.skip_block()?,
                ("message", Some(Token::Word(inner))) => {
                    tokens.next()?;
                    let inner = self.message(tokens, (&name, inner), depth + 1)?;
                    self.messages[index].nested.push(Some(inner));
                }
                ("enum", _) => self.enumeration(tokens, &name)?,
                ("oneof", _) => {
                    tokens.word()?;
                    tokens.sign('{')?;
                    is_in_oneof = true;
                }
                _ => {
                    let (field, is_group) = self.field(word, tokens, is_in_oneof)?;
                    if is_group {
                        let group = self.message(tokens, (&name, field.kind), depth + 1)?;
                        self.messages[index].nested.push(Some(group));
                    } else if field.key.is_some() {
                        self.messages[index].nested.push(None);
                    }
                    self.messages[index].fields.push(field);
                }
            }
        }
    }

    /// Parses a field. A group is both a field and a message, whose own fields are not read here.
    fn field(
        &self,
        first: &'a str,
        tokens: &mut Tokens<'a>,
        is_in_oneof: bool,
    ) -> Result<(SourceField<'a>, bool), DecodeFailure> {
        let is_repeated = first == "repeated";
        let has_label = is_repeated || matches!(first, "optional" | "required");
        let kind = if has_label { tokens.word()? } else { first };
        let (mut kind, mut key) = (kind, None);
        if kind == "map" && tokens.skips('<')? {
            key = Some(tokens.word()?);
            tokens.sign(',')?;
            kind = tokens.word()?;
            tokens.sign('>')?;
        }
        let is_group = kind == "group";
        let name = tokens.word()?;
        tokens.sign('=')?;
        let number = number(tokens.word()?).and_then(|number| u32::try_from(number).ok());
        let number = number.ok_or_else(|| format!("the field {name:?} has no number"))?;
        if is_group {
            kind = name;
            if tokens.peek()? == Some(Token::Sign('[')) {
                skip_options(tokens)?;
            }
        } else {
            tokens.skip_statement()?;
        }
        let has_presence = has_label || is_in_oneof || !self.has_implicit_presence;
        let is_repeated = is_repeated || key.is_some();
        Ok((SourceField { name, number, kind, key, is_repeated, has_presence }, is_group))
    }

    fn enumeration(&mut self, tokens: &mut Tokens<'a>, scope: &str) -> Result<(), DecodeFailure> {
        let name = full_name(scope, tokens.word()?)?;
        let mut values = EnumType::new();
        tokens.sign('{')?;
        while !tokens.skips('}')? {
            match tokens.next()? {
                Some(Token::Sign(';')) => {}
                Some(Token::Word("option" | "reserved")) => tokens.skip_statement()?,
                Some(Token::Word(value)) => {
                    tokens.sign('=')?;
                    let number = number(tokens.word()?).and_then(|one| i32::try_from(one).ok());
                    let number = number.ok_or_else(|| format!("{value:?} has no number"))?;
                    // Of several aliases, the first wins.
                    values.entry(number).or_insert_with(|| value.into());
                    tokens.skip_statement()?;
                }
                _ => return Err(format!("the schema cannot be read in {name:?}").into()),
            }
        }
        self.enums.push((name, values));
        Ok(())
    }
}

fn skip_options(tokens: &mut Tokens<'_>) -> Result<(), DecodeFailure> {
    while !tokens.skips(']')? {
        tokens.next()?.ok_or("the options of a group are not closed")?;
    }
    Ok(())
}

/// Parses an integer literal as in C.
fn number(text: &str) -> Option<i64> {
    let (sign, digits) = text.strip_prefix('-').map_or((1, text), |digits| (-1, digits));
    let hexadecimal = digits.strip_prefix("0x").or_else(|| digits.strip_prefix("0X"));
    let value = match (hexadecimal, digits.strip_prefix('0')) {
        (Some(digits), _) => i64::from_str_radix(digits, 16),
        (None, Some(octal)) if !octal.is_empty() => i64::from_str_radix(octal, 8),
        _ => digits.parse(),
    };
    value.ok().map(|value| sign * value)
}
