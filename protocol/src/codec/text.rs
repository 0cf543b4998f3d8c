//! The string type of messages.

use std::fmt;

use bytes::Bytes;

use super::error::DecodeError;

/// The maximum string length, in bytes.
pub(super) const MAX_SHORT_LENGTH: usize = i16::MAX as usize;

/// A UTF-8 string that shares the memory of the frame from which it was decoded.
///
/// It keeps the whole frame alive. A value that outlives its request should use [`Text::detach`].
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Text(Bytes);

impl Text {
    /// Wraps a static string without copying it.
    #[must_use]
    pub const fn from_static(text: &'static str) -> Self {
        Self(Bytes::from_static(text.as_bytes()))
    }

    /// Returns a copy that shares no memory with a frame.
    #[must_use]
    pub fn detach(&self) -> Self {
        Self(Bytes::copy_from_slice(&self.0))
    }

    pub(super) fn as_bytes(&self) -> &Bytes {
        &self.0
    }

    /// Returns the text as a string slice.
    #[must_use]
    pub fn as_str(&self) -> &str {
        // Every constructor takes a str or validates the bytes.
        std::str::from_utf8(&self.0).unwrap_or_default()
    }

    /// Converts bytes to a string. Invalid UTF-8 becomes U+FFFD, as in Apache Kafka, so that
    /// clients that use another encoding still get a response.
    ///
    /// # Errors
    /// [`DecodeError::BadLength`] when the string is too long to be encoded again.
    pub fn from_bytes(bytes: Bytes) -> Result<Self, DecodeError> {
        if std::str::from_utf8(&bytes).is_ok() {
            return Ok(Self(bytes));
        }
        let text = String::from_utf8_lossy(&bytes).into_owned();
        if text.len() > MAX_SHORT_LENGTH { Err(DecodeError::BadLength) } else { Ok(text.into()) }
    }
}

impl std::ops::Deref for Text {
    type Target = str;
    fn deref(&self) -> &str {
        self.as_str()
    }
}

impl std::borrow::Borrow<str> for Text {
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
        Self(Bytes::from(text))
    }
}

impl From<&str> for Text {
    fn from(text: &str) -> Self {
        Self(Bytes::copy_from_slice(text.as_bytes()))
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
