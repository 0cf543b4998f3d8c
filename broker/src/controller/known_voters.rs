//! `quorum-voters`, a file next to the metadata log's directory with the comma-separated node ids
//! of the voters. A node that loses its log learns from it that it is not the only voter and must
//! not bootstrap the cluster again. A node that never knew another voter has no such file.

use std::path::PathBuf;
use std::sync::Arc;

use milena_cluster::quorum::VoterSet;
use milena_protocol::ids::NodeId;
use milena_storage::checkpoint::{DurabilityLevel, replace_atomically};
use milena_storage::{Disk, LogDirectory};

const LOGGER: &str = "milena_broker::drivers::controller::known_voters";

const NAME: &str = "quorum-voters";

/// The voters as last persisted.
#[derive(Debug)]
pub(super) struct KnownVoters {
    path: PathBuf,
    disk: Arc<dyn Disk>,
    node: NodeId,
    ids: Vec<NodeId>,
}

impl KnownVoters {
    /// Reads the file; one that is missing or damaged names no voters.
    pub(super) fn read(directory: &LogDirectory, node: NodeId) -> Self {
        let path = directory.path().join(NAME);
        let text = std::fs::read_to_string(&path).unwrap_or_default();
        let ids = text.trim().split(',').map(|id| id.parse().ok().map(NodeId));
        let ids = ids.collect::<Option<_>>().unwrap_or_default();
        Self { path, disk: Arc::clone(directory.disk()), node, ids }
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
        if is_alone || voters.ids().eq(self.ids.iter().copied()) {
            return;
        }
        self.ids = voters.ids().collect();
        let ids: Vec<String> = self.ids.iter().map(ToString::to_string).collect();
        let (text, level) = (format!("{}\n", ids.join(",")), DurabilityLevel::PowerLoss);
        if let Err(error) = replace_atomically(&*self.disk, &self.path, text.as_bytes(), level) {
            tracing::warn!(
                target: LOGGER, path = %self.path.display(), %error, "cannot persist the voter set"
            );
        }
    }
}
