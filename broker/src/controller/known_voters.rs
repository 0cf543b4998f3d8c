//! `quorum-voters`, a file next to the metadata log's directory with the comma-separated node ids
//! of the voters. A node that loses its log learns from it that it is not the only voter and must
//! not bootstrap the cluster again. A node that never knew another voter has no such file.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use milena_cluster::quorum::VoterSet;
use milena_protocol::ids::NodeId;
use milena_storage::disk::state_file::trailer_path;
use milena_storage::state_files::QUORUM_VOTERS;
use milena_storage::{Disk, LogDirectory};

/// Whether the file in a directory that is not open yet names more than one voter.
pub fn has_several_voters(directory: &Path) -> bool {
    std::fs::read(directory.join(QUORUM_VOTERS.name)).is_ok_and(|ids| ids.contains(&b','))
}

/// The voters as last persisted.
#[derive(Debug)]
pub struct KnownVoters {
    path: PathBuf,
    disk: Arc<dyn Disk>,
    node: NodeId,
    ids: Vec<NodeId>,
    is_damaged: bool,
    /// Whether the file is valid and has a checksum.
    is_checked: bool,
}

impl KnownVoters {
    /// Reads the file; one that is missing or damaged names no voters.
    pub fn read(directory: &LogDirectory, node: NodeId) -> Self {
        let path = directory.path().join(QUORUM_VOTERS.name);
        let disk = Arc::clone(directory.disk());
        let parse = |text: &str| -> Option<Vec<NodeId>> {
            text.trim().split_terminator(',').map(|id| id.parse().ok().map(NodeId)).collect()
        };
        let read = QUORUM_VOTERS.frame.read(&*disk, &path, parse);
        let is_damaged = read.is_err();
        let is_checked = !is_damaged && trailer_path(&path).exists();
        let ids = read.ok().flatten().unwrap_or_default();
        Self { path, disk, node, ids, is_damaged, is_checked }
    }

    pub fn is_damaged(&self) -> bool {
        self.is_damaged
    }

    /// The voters before the log lost records; `remaining` are those that it still names. A damaged
    /// file had another voter, so the node must not elect itself alone.
    pub(super) fn before_loss(&self, remaining: &VoterSet) -> Vec<NodeId> {
        let is_alone = remaining.ids().all(|id| id == self.node);
        if self.is_damaged && is_alone { vec![NodeId::NONE] } else { self.ids.clone() }
    }

    pub(super) fn ids(&self) -> &[NodeId] {
        &self.ids
    }

    pub(super) fn has_others(&self) -> bool {
        self.ids.iter().any(|id| *id != self.node)
    }

    /// Persists the voters if they have changed.
    pub(super) fn update(&mut self, voters: &VoterSet) {
        let is_alone = self.ids.is_empty() && voters.ids().all(|id| id == self.node);
        let is_stored = self.is_checked && voters.ids().eq(self.ids.iter().copied());
        if is_alone && !self.is_damaged || is_stored {
            return;
        }
        (self.is_damaged, self.is_checked) = (false, true);
        self.ids = voters.ids().collect();
        let ids: Vec<String> = self.ids.iter().map(ToString::to_string).collect();
        let (text, level) = (format!("{}\n", ids.join(",")), QUORUM_VOTERS.survives);
        if let Err(error) = QUORUM_VOTERS.frame.replace(&*self.disk, &self.path, &text, level) {
            warn!(path = %self.path.display(), %error, "cannot persist the voter set");
        }
    }
}
