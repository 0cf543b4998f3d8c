//! Why a key or a value cannot be read with a schema.

use std::borrow::Cow;

/// The reason, as a clause: "it ends within the field total".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Misfit(Cow<'static, str>);

impl Misfit {
    /// Adds the field in which it was found.
    pub fn within(self, field: &str) -> Self {
        // Each level would copy the reason again.
        if self.0.contains(", in ") {
            return self;
        }
        Self(format!("{}, in {field:?}", self.0).into())
    }
}

impl From<&'static str> for Misfit {
    fn from(reason: &'static str) -> Self {
        Self(reason.into())
    }
}

impl From<String> for Misfit {
    fn from(reason: String) -> Self {
        Self(reason.into())
    }
}
