//! What a data directory says about its node.

use super::error::AuthorityFileError;
use crate::config::SecureFiles;

/// The id of the directory, which no other node has.
pub(super) const DIRECTORY_ID: &str = "directory.id";
/// The id of the node's cluster.
pub(super) const CLUSTER_ID: &str = "cluster.id";

/// A value of `meta.properties`.
///
/// # Errors
/// When the file cannot be read, or does not have it.
pub(super) fn value(files: &SecureFiles, key: &str) -> Result<String, AuthorityFileError> {
    let path = files.directory().join("meta.properties");
    let text = milena_auth::text::read(&path).map_err(AuthorityFileError::at(&path))?;
    let found = value_in(&text, key).map(str::to_owned);
    found.ok_or_else(|| format!("it has no {key}")).map_err(AuthorityFileError::at(&path))
}

/// The value of a key in lines of `key=value`.
pub(super) fn value_in<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    let mut lines = text.lines().filter_map(|line| line.split_once('='));
    lines.find(|(name, _)| name.trim() == key).map(|(_, value)| value.trim())
}
