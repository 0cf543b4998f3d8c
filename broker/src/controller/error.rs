//! The error that terminates the controller thread.

/// An unrecoverable error: the disk no longer matches the state machines, or a state machine
/// received an impossible input.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct FatalError(pub String);

impl FatalError {
    /// Prefixes an error with a description of the failed step.
    pub(super) fn context<E: std::fmt::Display>(what: &str) -> impl FnOnce(E) -> Self {
        move |error| Self(format!("{what}: {error}"))
    }
}
