//! Keeps the password in a secure node's `admin.properties` current.

use std::io;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};

use milena_auth::client_properties::ClientProperties;
use milena_auth::text;
use milena_runtime::config::SecureFiles;
use milena_runtime::system::private_file;

use crate::connect::used_file;
use crate::output::print_failure;

/// Writes a user's new password into `admin.properties`, if that has the user's credentials and
/// the command has connected with it, or with the `local.properties` beside it. Only then is it
/// known to be of this cluster. Returns the path if the file has changed.
pub fn update(user: &str, password: &str) -> Option<PathBuf> {
    let used = &used_file()?.path;
    let files = SecureFiles::of(used.parent()?);
    let path = files.administrator();
    if *used != path && *used != files.local_client() {
        return None;
    }
    let updated = ClientProperties::with_password(&text::read(&path).ok()?, user, password)?;
    match replace_as_owner(&path, &updated) {
        Ok(()) => Some(path),
        Err(error) => {
            print_failure(format_args!("{} still has the old password: {error}", path.display()));
            None
        }
    }
}

/// Under `sudo`, the node must still be able to replace the CAs in the file.
fn replace_as_owner(path: &Path, text: &str) -> io::Result<()> {
    let path = path.canonicalize()?;
    let owner = path.metadata()?.uid();
    private_file::replace(&path, text)?;
    // It fails only for a user other than root, who owns the file then.
    let _ = chown(&path, Some(owner), None);
    Ok(())
}
