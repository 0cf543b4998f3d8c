//! Splits a stream of bytes into JSON objects. Each byte is examined once, so that many small
//! pieces cost no more than one large one.

use bytes::{Buf, BytesMut};

use crate::context::body::{MAX_RECORD_BODY_BYTES, too_large};
use crate::context::error::Failure;

#[derive(Debug, Default)]
pub struct JsonObjectSplitter {
    buffer: BytesMut,
    /// The examined bytes of the buffer, all part of one object.
    scanned: usize,
    /// The number of open braces.
    depth: usize,
    in_string: bool,
    is_escaped: bool,
}

impl JsonObjectSplitter {
    /// Creates a splitter for input that has been received completely.
    pub fn of(buffer: BytesMut) -> Self {
        Self { buffer, ..Self::default() }
    }

    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    pub fn held_bytes(&self) -> usize {
        self.buffer.len()
    }

    /// Returns the next complete object. Only its braces are checked; the caller parses the JSON.
    ///
    /// # Errors
    /// If the next bytes are not an object, or it is too large. Nothing can be read after that.
    pub fn next(&mut self) -> Result<Option<BytesMut>, Failure> {
        if self.depth == 0 {
            let is_space = |byte: &&u8| byte.is_ascii_whitespace();
            let spaces = self.buffer.iter().take_while(is_space).count();
            self.buffer.advance(spaces);
            if self.buffer.first().is_some_and(|first| *first != b'{') {
                return Err(Failure::bad_request("a record must be a JSON object"));
            }
        }
        while let Some(byte) = self.buffer.get(self.scanned) {
            self.scanned += 1;
            if self.is_escaped {
                self.is_escaped = false;
            } else if self.in_string {
                self.is_escaped = *byte == b'\\';
                self.in_string = *byte != b'"';
            } else {
                match byte {
                    b'"' => self.in_string = true,
                    b'{' => self.depth += 1,
                    b'}' => self.depth -= 1,
                    _ => {}
                }
                if self.depth == 0 {
                    let object = self.buffer.split_to(self.scanned);
                    self.scanned = 0;
                    return Ok(Some(object));
                }
            }
        }
        if self.buffer.len() > MAX_RECORD_BODY_BYTES {
            Err(too_large(MAX_RECORD_BODY_BYTES))
        } else {
            Ok(None)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cut(pieces: &[&str]) -> Vec<String> {
        let mut objects = JsonObjectSplitter::default();
        let mut found = Vec::new();
        for piece in pieces {
            objects.push(piece.as_bytes());
            while let Some(object) = objects.next().expect("objects") {
                found.push(String::from_utf8(object.to_vec()).expect("text"));
            }
        }
        found
    }

    /// Chunk boundaries must not lose, join or split records.
    #[test]
    fn objects_are_whole_wherever_the_pieces_end() {
        let text = r#" {"a":"}{\"\\"}
            {"b":{"c":[{},{}]}}{}"#;
        let expected = [r#"{"a":"}{\"\\"}"#, r#"{"b":{"c":[{},{}]}}"#, "{}"];
        assert_eq!(cut(&[text]), expected);
        let bytes: Vec<String> = text.chars().map(String::from).collect();
        let pieces: Vec<&str> = bytes.iter().map(String::as_str).collect();
        assert_eq!(cut(&pieces), expected);
        assert_eq!(cut(&["{\"never\": "]), Vec::<String>::new());
    }

    /// Input that is not a JSON object fails instead of being waited on forever.
    #[test]
    fn what_is_no_object_is_refused() {
        for text in ["[{}]", "1", "}", "{} x"] {
            let mut objects = JsonObjectSplitter::default();
            objects.push(text.as_bytes());
            let failed = (0..2).any(|_| objects.next().is_err());
            assert!(failed, "{text}");
        }
    }

    /// A client must not be able to exhaust memory with an object that never ends.
    #[test]
    fn an_object_has_a_largest_size() {
        let mut objects = JsonObjectSplitter::default();
        objects.push(b"{");
        objects.push(&vec![b' '; MAX_RECORD_BODY_BYTES]);
        assert!(objects.next().is_err());
    }
}
