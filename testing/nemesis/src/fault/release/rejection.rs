//! Checks that a node does not start beside peers that are too old for a rolling upgrade.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{fs, io};

use crate::cluster::plan::NodeId;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::retry::retry;

const REASON: &str = "older than";

/// The path, size and modification time of each file.
type FileStates = BTreeSet<(PathBuf, u64, SystemTime)>;

/// Starts a stopped node, which must exit with the reason and leave its files as they are. Returns
/// its message.
pub(super) fn check_start(deployment: &mut Deployment, node: NodeId) -> RunResult<String> {
    let directories = deployment.node(node)?.data_directories();
    let before = list_files(&directories)?;
    deployment.restart(node)?;
    let members = &mut deployment.members;
    let status = retry(&format!("see node {} exit", node.0), || {
        let process = members.process(node).ok_or("it has no process")?;
        Ok(process.ended()?.ok_or("it runs beside older nodes")?)
    })?;
    members.forget(node);
    let output = members.log_tail(node);
    let message = output.lines().rfind(|line| line.contains(REASON));
    let Some(message) = message.filter(|_| status.code().is_some_and(|code| code != 0)) else {
        return Err(format!("node {} has exited with {status}:\n{output}", node.0).into());
    };
    let after = list_files(&directories)?;
    let changed: BTreeSet<_> = before.symmetric_difference(&after).map(|file| &file.0).collect();
    if !changed.is_empty() {
        return Err(format!("the rejected node {} has changed {changed:?}", node.0).into());
    }
    Ok(message.to_owned())
}

fn list_files(directories: &[PathBuf]) -> io::Result<FileStates> {
    let mut files = FileStates::new();
    directories.iter().try_for_each(|directory| add_files(directory, &mut files))?;
    Ok(files)
}

fn add_files(directory: &Path, files: &mut FileStates) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        if metadata.is_dir() {
            add_files(&entry.path(), files)?;
        } else if metadata.is_file() {
            files.insert((entry.path(), metadata.len(), metadata.modified()?));
        }
    }
    Ok(())
}
