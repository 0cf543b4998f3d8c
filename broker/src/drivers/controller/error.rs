//! The error that ends the controller's thread.

/// The driver cannot go on: the disk no longer holds what the machines believe, or a machine got an
/// input that cannot be.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct FatalError(pub String);
