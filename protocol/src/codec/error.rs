//! The errors of the wire format.

/// An error from decoding a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The frame ends inside a value.
    #[error("the frame ends inside a value")]
    Truncated,
    /// A length or count is negative or larger than the remaining bytes.
    #[error("a length is negative or exceeds the remaining bytes")]
    BadLength,
    /// A field is null but is not nullable in this version.
    #[error("a field is null, which this version does not allow")]
    UnexpectedNull,
    /// A variable-length integer is longer than its type.
    #[error("a variable-length integer is too long")]
    BadVarint,
    /// More tagged fields than allowed, or out of order, or of the wrong size.
    #[error("a tagged field is out of order, duplicated or has the wrong size")]
    BadTaggedField,
    /// Decoding would exceed the memory limit for the frame.
    #[error("the arrays would take too much memory for this frame")]
    TooMuchMemory,
    /// The message has no such version.
    #[error("the message version is not supported")]
    UnsupportedVersion,
    /// Bytes are left over after the message.
    #[error("there are trailing bytes after the message")]
    TrailingBytes,
    /// A value is outside what its field allows.
    #[error("a field has an invalid value")]
    BadValue,
}

/// An error from encoding a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodeError {
    /// A field is null but is not nullable in this version.
    #[error("field {0} may not be null in this version")]
    NullField(&'static str),
    /// A string is longer than its length prefix can express.
    #[error("a value is too long for its length prefix")]
    TooLong,
    /// The message has no such version.
    #[error("the message version is not supported")]
    UnsupportedVersion,
}
