//! An operator's consent that a node replaces its lost key with another one.
//!
//! It is a file on each voter, because the metadata cannot change while the quorum needs that node.
//! A voter with the file accepts the key, and registers it if it is the active controller. The CA's
//! signature alone is not enough for that: a removed voter may have the CA's key.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::time::Duration;

use milena_runtime::config::SecureFiles;
use milena_runtime::system::blocking_calls::{check_may_block, off_worker};

use super::error::AuthorityFileError;
use super::identity_files::{IdentityFiles, read_or_empty, remove, write};

/// How long the admission of another node's key is valid.
const LIFETIME: Duration = Duration::from_secs(3600);

/// Admits a key, given by its fingerprint in lowercase hexadecimal, as that of a node.
///
/// # Errors
/// When no secure node has run in the directory, or the file cannot be written.
pub fn admit_key(files: &SecureFiles, node: i32, key: &str) -> Result<(), AuthorityFileError> {
    check_may_block("use a key file");
    let directory = files.directory();
    if !files.ca_state().exists() {
        return Err(AuthorityFileError::at(directory)(
            "no node with its own certificate has run there; run this command on the machine of a \
             voter, and name its data directory with --log-dir",
        ));
    }
    let path = files.admission(node);
    write(&path, key)?;
    // The node has to be able to read what root has written.
    let owned = fs::metadata(files.ca_state()).and_then(|it| chown(&path, Some(it.uid()), None));
    owned.map_err(AuthorityFileError::at(&path))
}

/// The key that is admitted for a node. The admission of this node's own key does not expire.
pub fn admitted_key(files: &SecureFiles, node: i32) -> Option<String> {
    let path = files.admission(node);
    let age =
        off_worker(|| fs::metadata(&path)).ok()?.modified().ok()?.elapsed().unwrap_or_default();
    let key = read_or_empty(&path).ok()?;
    let is_own = || IdentityFiles(files).identity().is_ok_and(|(_, own)| own.key.to_hex() == key);
    (age < LIFETIME || is_own()).then_some(key)
}

pub fn end_admission(files: &SecureFiles, node: i32) -> Result<(), AuthorityFileError> {
    remove(&files.admission(node))
}
