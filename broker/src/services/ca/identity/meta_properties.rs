//! Reads a node's identity from `meta.properties` in its data directory.

use milena_runtime::config::SecureFiles;
use milena_runtime::system::blocking_calls::check_may_block;

use super::error::AuthorityFileError;

pub(super) const CLUSTER_ID: &str = "cluster.id";

pub(super) fn value(files: &SecureFiles, key: &str) -> Result<String, AuthorityFileError> {
    check_may_block("use a key file");
    let path = files.directory().join("meta.properties");
    let mut bytes = milena_auth::text::read_bytes(&path).map_err(AuthorityFileError::at(&path))?;
    // A power cut can leave zeros in place of the lines that fast writes append.
    bytes.retain(|byte| *byte != 0);
    let text = milena_auth::text::read_from(&*bytes).map_err(AuthorityFileError::at(&path))?;
    let found = value_in(&text, key).map(str::to_owned);
    found.ok_or_else(|| format!("it has no {key}")).map_err(AuthorityFileError::at(&path))
}

/// Looks up a key in `key=value` lines.
fn value_in<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    let mut lines = text.lines().filter_map(|line| line.split_once('='));
    lines.find(|(name, _)| name.trim() == key).map(|(_, value)| value.trim())
}
