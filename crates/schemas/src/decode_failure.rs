//! The error for a key or a value that cannot be decoded with a schema.

use std::borrow::Cow;

use milena_base::protobuf::WireError;

/// A decode error, worded as a clause: "it ends within the field total".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct DecodeFailure(Cow<'static, str>);

impl DecodeFailure {
    /// Adds the name of the field in which the error occurred.
    pub fn within(self, field: &str) -> Self {
        // Add only the innermost field, or each level would copy the message again.
        if self.0.contains(", in ") {
            return self;
        }
        Self(format!("{}, in {field:?}", self.0).into())
    }
}

impl From<&'static str> for DecodeFailure {
    fn from(reason: &'static str) -> Self {
        Self(reason.into())
    }
}

impl From<WireError> for DecodeFailure {
    fn from(error: WireError) -> Self {
        match error {
            WireError::Truncated => "it is truncated".into(),
            WireError::LongVarint => "a number has more than ten bytes".into(),
            WireError::UnknownType(it) => format!("a field has the unknown wire type {it}").into(),
        }
    }
}

impl From<String> for DecodeFailure {
    fn from(reason: String) -> Self {
        Self(reason.into())
    }
}
