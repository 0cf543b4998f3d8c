//! A position in the tokens of a file, with the steps that all rules of the grammar share.

use super::budget::Budget;
use super::fault::Fault;
use super::literals::{self, is_dotted_name, is_identifier};
use super::tokens::{Token, Tokens};
use super::tree::Name;
use crate::decode_failure::DecodeFailure;
use crate::names::check_length;

/// An error quotes at most this many characters of a word.
const MAX_QUOTED: usize = 40;

pub struct Cursor<'a> {
    /// The next token; `None` at the end.
    pub token: Option<Token<'a>>,
    /// The byte position of that token.
    pub position: usize,
    rest: Tokens<'a>,
    text_bytes: usize,
    budget: &'a mut Budget,
}

impl<'a> Cursor<'a> {
    pub fn new(text: &'a str, budget: &'a mut Budget) -> Result<Self, Fault> {
        let rest = Tokens(text.trim_start_matches('\u{feff}'));
        let mut cursor = Self { token: None, position: 0, rest, text_bytes: text.len(), budget };
        cursor.advance()?;
        Ok(cursor)
    }

    pub fn advance(&mut self) -> Result<(), Fault> {
        let skipped = self.rest.skip_blanks();
        self.position = self.text_bytes - self.rest.0.len();
        let token = skipped.and_then(|()| self.rest.next());
        self.token = self.locate(token)?;
        Ok(())
    }

    /// Returns the token after the next one.
    pub fn second(&self) -> Option<Token<'a>> {
        self.rest.peek().ok().flatten()
    }

    /// Gives an error the position of the next token.
    pub fn locate<T>(&self, result: Result<T, DecodeFailure>) -> Result<T, Fault> {
        result.map_err(|reason| Fault::at(self.position, reason))
    }

    pub fn expected<T>(&self, what: &str) -> Result<T, Fault> {
        let found = match self.token {
            None => "the end of the schema".to_owned(),
            Some(Token::Text(_)) => "a string".to_owned(),
            Some(Token::Sign(sign)) => format!("{:?}", sign.to_string()),
            Some(Token::Word(word)) => format!("{:?}", word.get(..MAX_QUOTED).unwrap_or(word)),
        };
        Err(Fault::at(self.position, format!("expected {what}, found {found}")))
    }

    pub fn count_declaration(&mut self) -> Result<(), Fault> {
        let counted = self.budget.count_declaration();
        self.locate(counted)
    }

    /// Counts a value, a range or a part of an option's name against the budget.
    pub fn count_part(&mut self, name: &str) -> Result<(), Fault> {
        let counted = self.budget.count_parts(1).and_then(|()| self.budget.count_name(name));
        self.locate(counted)
    }

    fn take(&mut self, token: Token<'_>) -> Result<bool, Fault> {
        let is_next = self.token == Some(token);
        if is_next {
            self.advance()?;
        }
        Ok(is_next)
    }

    /// Consumes a sign if it is next.
    pub fn take_sign(&mut self, sign: char) -> Result<bool, Fault> {
        self.take(Token::Sign(sign))
    }

    /// Consumes a keyword if it is next.
    pub fn take_word(&mut self, word: &str) -> Result<bool, Fault> {
        self.take(Token::Word(word))
    }

    pub fn sign(&mut self, sign: char) -> Result<(), Fault> {
        if self.take_sign(sign)? { Ok(()) } else { self.expected(&format!("\"{sign}\"")) }
    }

    /// Skips empty statements. Returns false after the brace that ends a block.
    pub fn has_statement(&mut self) -> Result<bool, Fault> {
        while self.take_sign(';')? {}
        if self.token.is_none() {
            return self.expected("\"}\"");
        }
        Ok(!self.take_sign('}')?)
    }

    pub fn identifier(&mut self, what: &str) -> Result<Name, Fault> {
        match self.token {
            Some(Token::Word(word)) if is_identifier(word) => {
                self.locate(check_length(word.len()))?;
                let name = Name { text: word.to_owned(), position: self.position };
                self.advance()?;
                Ok(name)
            }
            _ => self.expected(what),
        }
    }

    /// Reads the name of a declaration, and counts it against the budget.
    pub fn declaration(&mut self, what: &str) -> Result<Name, Fault> {
        self.count_declaration()?;
        self.identifier(what)
    }

    /// Reads a name with dots, which may have whitespace around them.
    pub fn dotted_name(&mut self, what: &str) -> Result<Name, Fault> {
        let mut name = Name { text: String::new(), position: self.position };
        while let Some(Token::Word(word)) = self.token
            && (name.text.is_empty() || name.text.ends_with('.') || word.starts_with('.'))
        {
            self.locate(check_length(name.text.len() + word.len()))?;
            name.text += word;
            self.advance()?;
        }
        if name.text.is_empty() {
            return self.expected(what);
        }
        if !is_dotted_name(&name.text) {
            return Err(Fault::at(
                name.position,
                format!("expected {what}, found {:?}", name.text),
            ));
        }
        let counted = self.budget.count_name(&name.text);
        self.locate(counted)?;
        Ok(name)
    }

    /// Reads a number or an identifier, which may have whitespace after its minus sign.
    pub fn signed_word(&mut self, what: &str) -> Result<String, Fault> {
        let sign = if self.take_word("-")? { "-" } else { "" };
        let Some(Token::Word(word)) = self.token else { return self.expected(what) };
        self.advance()?;
        Ok([sign, word].concat())
    }

    pub fn number(&mut self) -> Result<i32, Fault> {
        let position = self.position;
        let word = self.signed_word("a number")?;
        let number = literals::integer(&word).and_then(|number| number.try_into().ok());
        number.ok_or_else(|| {
            let found = word.get(..MAX_QUOTED).unwrap_or(&word);
            Fault::at(position, format!("expected an integer of 32 bits, found {found:?}"))
        })
    }

    /// Reads adjacent string literals as one.
    pub fn bytes(&mut self) -> Result<Vec<u8>, Fault> {
        if !matches!(self.token, Some(Token::Text(_))) {
            return self.expected("a string");
        }
        let mut bytes = Vec::new();
        while let Some(Token::Text(text)) = self.token {
            literals::unescape(text, &mut bytes);
            self.advance()?;
        }
        Ok(bytes)
    }

    /// Reads a string that names something.
    pub fn quoted_name(&mut self) -> Result<Name, Fault> {
        let position = self.position;
        let bytes = self.bytes()?;
        check_length(bytes.len()).map_err(|reason| Fault::at(position, reason))?;
        let text = String::from_utf8(bytes);
        Ok(Name { text: text.map_err(|_| Fault::at(position, "a name is not UTF-8"))?, position })
    }
}
