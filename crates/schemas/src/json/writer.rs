//! A streaming JSON writer with a size limit.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::Serialize;

use crate::decode_failure::DecodeFailure;

const MAX_DEPTH: usize = 64;
/// How many bytes a conversion may copy, index or reread for each byte of its size limit.
const WORK_FACTOR: usize = 16;

#[derive(Debug)]
pub struct JsonWriter {
    text: Vec<u8>,
    /// The maximum size of the document, in bytes.
    limit: usize,
    depth: usize,
    /// The bytes of work so far; see [`JsonWriter::spend`].
    work: usize,
}

impl JsonWriter {
    /// Creates an empty document of at most `limit` bytes.
    pub fn new(limit: usize) -> Self {
        Self { text: Vec::new(), limit, depth: 0, work: 0 }
    }

    pub fn limit(&self) -> usize {
        self.limit
    }

    /// Accounts for work that adds nothing to the document, and fails if there is too much.
    pub fn spend(&mut self, bytes: usize) -> Result<(), DecodeFailure> {
        self.work += bytes;
        if self.work / WORK_FACTOR > self.limit {
            return Err("it has too many parts".into());
        }
        Ok(())
    }

    pub fn finish(self) -> String {
        String::from_utf8(self.text).unwrap_or_default()
    }

    /// Fails if this many more bytes would exceed the limit.
    pub fn check_room(&self, bytes: usize) -> Result<(), DecodeFailure> {
        if self.text.len() + bytes > self.limit {
            return Err(format!("its JSON has more than {} bytes", self.limit).into());
        }
        Ok(())
    }

    /// Adds JSON as it is.
    pub fn raw(&mut self, text: &str) -> Result<(), DecodeFailure> {
        self.check_room(text.len())?;
        self.text.extend_from_slice(text.as_bytes());
        Ok(())
    }

    /// Adds a string or a number.
    pub fn value(&mut self, value: impl Serialize) -> Result<(), DecodeFailure> {
        // Strings and numbers always serialise.
        let _ = serde_json::to_writer(&mut self.text, &value);
        self.check_room(0)
    }

    pub fn string(&mut self, text: &str) -> Result<(), DecodeFailure> {
        self.check_room(text.len())?;
        self.value(text)
    }

    /// Adds a string from bytes that must be UTF-8.
    pub fn text(&mut self, bytes: &[u8]) -> Result<(), DecodeFailure> {
        self.string(std::str::from_utf8(bytes).map_err(|_| "a string is not UTF-8")?)
    }

    /// Adds bytes, as base64.
    pub fn bytes(&mut self, bytes: &[u8]) -> Result<(), DecodeFailure> {
        self.check_room(bytes.len())?;
        self.value(BASE64.encode(bytes))
    }

    /// Adds a floating-point number. Infinity and NaN become strings, since JSON lacks them.
    pub fn float(&mut self, number: f64, displayed: impl Serialize) -> Result<(), DecodeFailure> {
        match number {
            f64::INFINITY => self.string("Infinity"),
            f64::NEG_INFINITY => self.string("-Infinity"),
            _ if number.is_nan() => self.string("NaN"),
            _ => self.value(displayed),
        }
    }

    /// Adds an object or an array, whose items `write` adds.
    pub fn nested(
        &mut self,
        [open, close]: [&str; 2],
        write: impl FnOnce(&mut Self) -> Result<(), DecodeFailure>,
    ) -> Result<(), DecodeFailure> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(format!("it is nested more than {MAX_DEPTH} levels deep").into());
        }
        self.raw(open)?;
        write(self)?;
        self.depth -= 1;
        self.raw(close)
    }

    /// Adds the comma before an item, unless it is the first one.
    pub fn comma(&mut self) -> Result<(), DecodeFailure> {
        match self.text.last() {
            Some(b'{' | b'[') | None => Ok(()),
            Some(_) => self.raw(","),
        }
    }

    /// Adds the name of a field, and the comma before it.
    pub fn name(&mut self, name: &str) -> Result<(), DecodeFailure> {
        self.comma()?;
        self.string(name)?;
        self.raw(":")
    }
}
