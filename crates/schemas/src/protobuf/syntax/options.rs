//! The grammar of options and of their values.

use super::budget::{Budget, MAX_DEPTH};
use super::cursor::Cursor;
use super::fault::Fault;
use super::literals::is_identifier;
use super::tokens::Token;
use super::tree::{NamePart, Options, Setting, Value};
use crate::names::check_length;

/// Parses the fields of a message value that has no braces around it.
pub fn parse_aggregate(text: &str, budget: &mut Budget) -> Result<Value, Fault> {
    Cursor::new(text, budget)?.entries(None, 1)
}

impl Cursor<'_> {
    /// Reads what follows the keyword `option`.
    pub fn option_statement(&mut self, options: &mut Options) -> Result<(), Fault> {
        self.setting(options)?;
        self.sign(';')
    }

    /// Reads the options in brackets, if there are any.
    pub fn bracketed_options(&mut self) -> Result<Options, Fault> {
        let mut options = Options::default();
        if self.take_sign('[')? {
            while !self.take_sign(']')? {
                self.setting(&mut options)?;
                if !self.take_sign(',')? && self.token != Some(Token::Sign(']')) {
                    return self.expected("\",\" or \"]\"");
                }
            }
        }
        Ok(options)
    }

    fn setting(&mut self, options: &mut Options) -> Result<(), Fault> {
        let name = self.option_name()?;
        self.sign('=')?;
        match self.value_or_list(name.len() - 1)? {
            // `protoc` needs one setting for each item.
            Value::List(items) => {
                for value in items {
                    name.iter().try_for_each(|part| self.count_part(&part.text))?;
                    options.settings.push(Setting { name: name.clone(), value });
                }
            }
            value => options.settings.push(Setting { name, value }),
        }
        Ok(())
    }

    /// Reads a name such as `(a.b).c.(d)`. It has at least one part.
    fn option_name(&mut self) -> Result<Vec<NamePart>, Fault> {
        const WHAT: &str = "the name of an option";
        let (mut parts, mut needs_part) = (Vec::new(), true);
        loop {
            match self.token {
                Some(Token::Sign('(')) if needs_part => {
                    self.advance()?;
                    self.count_part("")?;
                    parts.push(NamePart { text: self.dotted_name(WHAT)?.text, is_extension: true });
                    self.sign(')')?;
                    needs_part = false;
                }
                Some(Token::Word(word)) if needs_part != word.starts_with('.') => {
                    self.locate(check_length(word.len()))?;
                    for part in word.strip_prefix('.').unwrap_or(word).split_terminator('.') {
                        if !is_identifier(part) {
                            return self.expected(WHAT);
                        }
                        self.count_part(part)?;
                        parts.push(NamePart::plain(part));
                    }
                    needs_part = word.ends_with('.');
                    self.advance()?;
                }
                _ if needs_part => return self.expected(WHAT),
                _ => return Ok(parts),
            }
            self.check_depth(parts.len())?;
        }
    }

    fn check_depth(&self, depth: usize) -> Result<(), Fault> {
        if depth > MAX_DEPTH {
            let reason = format!("an option is nested more than {MAX_DEPTH} levels deep");
            return Err(Fault::at(self.position, reason));
        }
        Ok(())
    }

    /// Reads a value that is within `depth` messages.
    fn value_or_list(&mut self, depth: usize) -> Result<Value, Fault> {
        if !self.take_sign('[')? {
            return self.value(depth);
        }
        self.count_part("")?;
        let mut items = Vec::new();
        while !self.take_sign(']')? {
            items.push(self.value(depth)?);
            self.take_sign(',')?;
        }
        Ok(Value::List(items))
    }

    fn value(&mut self, depth: usize) -> Result<Value, Fault> {
        self.count_part("")?;
        match self.token {
            Some(Token::Text(_)) => self.bytes().map(Value::Text),
            Some(Token::Sign(open @ ('{' | '<'))) => {
                self.check_depth(depth + 1)?;
                self.advance()?;
                self.entries(Some(if open == '{' { '}' } else { '>' }), depth + 1)
            }
            _ => self.signed_word("a value").map(Value::Word),
        }
    }

    /// Reads the fields of a message value and its closing sign; `None` is the end of the text.
    fn entries(&mut self, end: Option<char>, depth: usize) -> Result<Value, Fault> {
        let mut entries = Vec::new();
        while self.token != end.map(Token::Sign) {
            let name = self.entry_name()?;
            if !self.take_sign(':')? && !matches!(self.token, Some(Token::Sign('{' | '<' | '['))) {
                return self.expected("\":\"");
            }
            entries.push((name, self.value_or_list(depth)?));
            if !self.take_sign(',')? {
                self.take_sign(';')?;
            }
        }
        self.advance()?;
        Ok(Value::Message(entries))
    }

    /// Reads the name of a field, of an extension, or the type URL of an `Any`.
    fn entry_name(&mut self) -> Result<NamePart, Fault> {
        const WHAT: &str = "the name of a field";
        let is_extension = self.take_sign('[')?;
        let mut text = self.dotted_name(WHAT)?.text;
        if is_extension {
            if self.take_sign('/')? {
                text = format!("{text}/{}", self.dotted_name(WHAT)?.text);
            }
            self.sign(']')?;
        }
        Ok(NamePart { text, is_extension })
    }
}
