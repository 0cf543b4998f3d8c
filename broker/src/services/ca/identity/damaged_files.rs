//! Keeps damaged key files that a node has to replace, as `NAME.damaged-N`. Only an operator
//! deletes them.

use std::path::{Path, PathBuf};

use super::error::AuthorityFileError;

use milena_runtime::system::blocking_calls::{check_may_block, off_worker};

/// The most damaged versions of one file.
const MAX_KEPT: usize = 16;

fn kept_paths(path: &Path) -> impl Iterator<Item = PathBuf> {
    (1..=MAX_KEPT).map(|number| path.with_added_extension(format!("damaged-{number}")))
}

/// Renames a file to the first free name.
pub(super) fn set_aside(path: &Path) -> Result<(), AuthorityFileError> {
    check_may_block("use a key file");
    let kept = kept_paths(path).find(|kept| !kept.exists());
    let kept = kept.ok_or("it is damaged, and so are many earlier ones; move *.damaged-* away");
    let kept = kept.map_err(AuthorityFileError::at(path))?;
    std::fs::rename(path, &kept).map_err(AuthorityFileError::at(path))?;
    warn!(file = %kept.display(), "a damaged key file is kept under this name");
    Ok(())
}

pub fn damaged_versions(path: &Path) -> Vec<String> {
    off_worker(|| {
        let kept = kept_paths(path).filter(|kept| kept.exists());
        kept.filter_map(|kept| Some(kept.file_name()?.to_string_lossy().into_owned())).collect()
    })
}
