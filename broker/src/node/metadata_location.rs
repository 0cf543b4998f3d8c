//! Finds the directory that holds the metadata log and the node's identity.
//!
//! It is `metadata.log.dir`, unless the node has created its metadata log in one of `log.dirs`. The
//! log then stays there.

use std::path::{Path, PathBuf};

use milena_runtime::config::Config;
use milena_storage::LogDirectory;
use milena_storage::checkpoint::{DurabilityLevel, replace_atomically};
use milena_storage::state_files;

use super::directory_check::check_directory;
use super::error::StartError;
use crate::controller::metadata_log;

const POINTER: &str = state_files::METADATA_LOG_DIR.name;

/// Sets [`Config::metadata_location`], and checks that the node can use that directory.
pub(super) fn locate_metadata(config: &mut Config) -> Result<(), StartError> {
    if !config.log_dirs.contains(&config.metadata_log_dir) {
        config.metadata_location = locate_outside(config)?;
    }
    let location = &config.metadata_location;
    if let Ok(elsewhere) = std::fs::read_to_string(location.join(POINTER))
        && !has_metadata(location)
    {
        return Err(StartError::Unsupported(format!(
            "the metadata log of this node is in {}: set metadata.log.dir to it. If it is lost, \
             delete {}",
            elsewhere.trim(),
            location.join(POINTER).display(),
        )));
    }
    check_directory(location).map_err(StartError::Directory)
}

/// Notes in a data directory that the metadata log is in another one. Without the setting, the
/// node would otherwise begin a new log here, and quarantine every partition.
pub(super) fn point_to_metadata(directory: &LogDirectory, location: &Path) {
    let (path, text) = (directory.path().join(POINTER), format!("{}\n", location.display()));
    if std::fs::read_to_string(&path).ok().as_ref() != Some(&text) {
        let durability = DurabilityLevel::PowerLoss;
        // On a full disk, the next start tries again.
        let _ = replace_atomically(&**directory.disk(), &path, text.as_bytes(), durability);
    }
}

fn locate_outside(config: &mut Config) -> Result<PathBuf, StartError> {
    let configured = config.metadata_log_dir.clone();
    let is_in_use =
        has_metadata(&configured) && configured.join(state_files::LOSS_WITNESS.name).exists();
    let others = || config.log_dirs.iter().filter(|path| !is_same_directory(path, &configured));
    let former_holder = || others().find(|path| !has_metadata(&configured) && had_metadata(path));
    let holder = others().find(|path| has_metadata(path)).or_else(former_holder).cloned();
    let has_log_dirs = ["log.dirs", "log.dir"].iter().any(|key| config.setting(key).is_some());
    if !config.process_roles.broker && !has_log_dirs && (is_in_use || holder.is_none()) {
        // A controller has no use for the default data directory.
        config.log_dirs = vec![configured.clone()];
        return Ok(configured);
    }
    match holder {
        Some(holder) if is_in_use => Err(StartError::Unsupported(format!(
            "both metadata.log.dir ({}) and {} hold a metadata log: move {} and quorum-voters out \
             of the one that is outdated (docs/operate/upgrade.md)",
            configured.display(),
            holder.display(),
            metadata_log::DIRECTORY,
        ))),
        Some(holder) => {
            warn!(
                path = %holder.display(),
                "the metadata log stays in a directory of log.dirs, because it was created there; \
                 metadata.log.dir applies to a new node (docs/operate/upgrade.md)"
            );
            Ok(holder)
        }
        None => {
            if !has_metadata(&configured) {
                // The metadata may be on a disk that is not mounted or cannot be read.
                for path in &config.log_dirs {
                    check_directory(path).map_err(StartError::Directory)?;
                }
            }
            let alias = config.log_dirs.iter().find(|path| is_same_directory(path, &configured));
            Ok(alias.cloned().unwrap_or(configured))
        }
    }
}

/// Whether a directory has a metadata log, a dangling link to one, or the voters of a lost one.
fn has_metadata(directory: &Path) -> bool {
    let names = [metadata_log::DIRECTORY, state_files::QUORUM_VOTERS.name];
    names.iter().any(|name| directory.join(name).symlink_metadata().is_ok())
}

/// Whether a directory's checkpoints name a metadata log, whose loss must then be reported.
fn had_metadata(directory: &Path) -> bool {
    let text = std::fs::read_to_string(directory.join("recovery-point-offset-checkpoint"));
    text.is_ok_and(|text| text.lines().any(|it| it.split(' ').next() == Some(metadata_log::TOPIC)))
}

fn is_same_directory(one: &Path, other: &Path) -> bool {
    one.canonicalize().is_ok_and(|one| other.canonicalize().is_ok_and(|other| one == other))
}
