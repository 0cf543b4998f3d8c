//! Why a broker cannot join its cluster, or has to leave it.

use std::path::PathBuf;

use milena_cluster::release::UpgradeObstacle;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{BrokerEpoch, NodeId};
use milena_storage::StorageError;

use crate::membership::removal_notice::RemovalNotice;

#[derive(Debug)]
pub enum JoinError {
    Refused(ErrorCode),
    NoController(ErrorCode),
    /// Its epoch cannot be written to this data directory.
    Storage(PathBuf, StorageError),
    Upgrade(UpgradeObstacle),
    /// It was registered, and has to leave.
    Ended(EndOfLife),
}

/// The controller does not know this run of a broker any more. Only a new registration helps, which
/// every start makes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "broker {id} was unregistered: its registration {epoch} is no longer valid. Restart it to \
     register again; if another process has registered with node.id {id}, change the node.id of \
     one of them"
)]
pub struct StaleRegistration {
    pub id: NodeId,
    /// The registration that is gone.
    pub epoch: BrokerEpoch,
}

/// Why a broker must leave its cluster and exit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EndOfLife {
    /// The controller does not know this run of it.
    #[error(transparent)]
    Forgotten(StaleRegistration),
    #[error("{0}")]
    Removed(RemovalNotice),
    /// It was removed from the cluster, and the notice cannot be written to its disk.
    #[error("this node was removed from its cluster, but cannot record that on its disk: {0}")]
    NotNoted(String),
    /// A data directory failed, and the controller could not be notified within
    /// `log.dir.failure.timeout.ms`. It still relies on the replicas there.
    #[error(
        "data directories failed ({0:?}), and no controller could be notified within \
         log.dir.failure.timeout.ms. The broker exits so that other replicas take over. Repair the \
         disk or remove it from log.dirs, and restart the broker"
    )]
    UnreportedFailure(Vec<PathBuf>),
}

impl std::fmt::Display for JoinError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Refused(code) if *code == ErrorCode::DUPLICATE_BROKER_REGISTRATION => write!(
                f,
                "another broker with this node.id is running in the cluster; give this one a \
                 different node.id, or wait for its old session to expire if it was just restarted"
            ),
            Self::Refused(code) if *code == ErrorCode::INCONSISTENT_CLUSTER_ID => write!(
                f,
                "the controllers belong to another cluster; set cluster.id to theirs, and start \
                 with empty log.dirs"
            ),
            Self::Refused(code) => write!(f, "the controller rejected this broker: {code}"),
            Self::NoController(code) => write!(
                f,
                "no active controller responds ({code}); check that a majority of \
                 controller.quorum.voters is running and reachable from this node, and all of them \
                 for a new cluster. With ACLs, their super.users must include this node's principal"
            ),
            Self::Storage(path, error) => write!(
                f,
                "cannot use the data directory {}: {error}; fix the cause and start the node again",
                path.display()
            ),
            Self::Upgrade(obstacle) => write!(f, "the active controller {obstacle}"),
            Self::Ended(end) => end.fmt(f),
        }
    }
}

impl std::error::Error for JoinError {}

#[cfg(test)]
mod tests {
    use super::*;

    /// A node that may not fetch the metadata never learns which controller is active.
    #[test]
    fn a_missing_controller_may_be_a_missing_permission() {
        let error = JoinError::NoController(ErrorCode::BROKER_NOT_AVAILABLE);
        assert!(error.to_string().contains("super.users"));
    }
}
