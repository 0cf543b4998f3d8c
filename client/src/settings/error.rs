//! Errors in a client's settings.

use std::fmt;

/// An error in a client's settings. The message names files, variables and keys, but no secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SettingsError(String);

impl SettingsError {
    pub(super) fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// Creates an error about one file or variable.
    pub(super) fn about(place: impl fmt::Display, error: impl fmt::Display) -> Self {
        Self(format!("{place}: {error}"))
    }
}
