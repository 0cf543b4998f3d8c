//! The error that terminates the controller thread.

/// An unrecoverable error: the disk no longer matches the state machines, or a state machine
/// received an impossible input.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct FatalError(pub String);
