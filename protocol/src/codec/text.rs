//! The string type of messages.

use std::fmt;

use bytes::Bytes;
use bytestring::ByteString;

use super::error::DecodeError;

/// The maximum string length, in bytes.
pub(super) const MAX_SHORT_LENGTH: usize = i16::MAX as usize;

/// A UTF-8 string that shares the memory of the frame from which it was decoded.
///
/// It keeps the whole frame alive. A value that outlives its request should use [`Text::detach`].
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Text(ByteString);

impl Text {
    /// Wraps a static string without copying it.
    pub const fn from_static(text: &'static str) -> Self {
        Self(ByteString::from_static(text))
    }

    /// Returns a copy that shares no memory with a frame.
    #[must_use]
    pub fn detach(&self) -> Self {
        self.as_str().into()
    }

    pub(super) fn as_bytes(&self) -> &Bytes {
        self.0.as_bytes()
    }

    /// Returns the text as a string slice.
    #[inline]
    pub fn as_str(&self) -> &str {
        self.0.as_str()
    }

    /// Converts bytes to a string. Invalid UTF-8 becomes U+FFFD, as in Apache Kafka, so that
    /// clients that use another encoding still get a response.
    ///
    /// # Errors
    /// [`DecodeError::BadLength`] when the string is too long to be encoded again.
    #[inline]
    pub fn from_bytes(bytes: Bytes) -> Result<Self, DecodeError> {
        let bytes = match ByteString::from_utf8(bytes) {
            Ok(text) => return Ok(Self(text)),
            Err(error) => error.into_bytes(),
        };
        let text = String::from_utf8_lossy(&bytes).into_owned();
        if text.len() > MAX_SHORT_LENGTH { Err(DecodeError::BadLength) } else { Ok(text.into()) }
    }
}

impl std::ops::Deref for Text {
    type Target = str;
    #[inline]
    fn deref(&self) -> &str {
        self.as_str()
    }
}

impl std::borrow::Borrow<str> for Text {
    #[inline]
    fn borrow(&self) -> &str {
        self.as_str()
    }
}

impl fmt::Debug for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self.as_str(), f)
    }
}

impl From<String> for Text {
    fn from(text: String) -> Self {
        Self(text.into())
    }
}

impl From<&str> for Text {
    fn from(text: &str) -> Self {
        Self(text.into())
    }
}

impl PartialEq<str> for Text {
    fn eq(&self, other: &str) -> bool {
        self.as_str() == other
    }
}

impl PartialEq<&str> for Text {
    fn eq(&self, other: &&str) -> bool {
        self.as_str() == *other
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    /// `Borrow<str>` requires equal hashes.
    #[test]
    fn a_hashed_text_is_found_by_its_str() {
        assert!(HashSet::from([Text::from("orders")]).contains("orders"));
    }
}
