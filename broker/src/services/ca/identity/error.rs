//! Why the files of a secure node cannot be used.

use std::fmt;
use std::path::{Path, PathBuf};

/// A file that cannot be read or written, or has invalid content.
#[derive(Debug, thiserror::Error)]
#[error("cannot use {path}: {why}")]
pub struct AuthorityFileError {
    path: PathBuf,
    why: String,
}

impl AuthorityFileError {
    /// Returns a closure for `map_err` that attaches the path to an error.
    pub(super) fn at<E: fmt::Display>(path: &Path) -> impl FnOnce(E) -> Self + use<E> {
        let path = path.to_owned();
        move |error| Self { path, why: error.to_string() }
    }
}
