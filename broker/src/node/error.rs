//! Why a node does not start, or stops serving.

use std::fmt;
use std::io;

use milena_cluster::identity::ClusterClaim;
use milena_storage::OpenDirectoryError;

use super::directory_check::next_step;
use crate::controller::FatalError;
use crate::membership;
use crate::membership::registration::{EndOfLife, JoinError};
use crate::membership::removal_notice::RemovalNotice;

#[derive(Debug)]
pub enum StartError {
    /// A data directory cannot be used.
    Directory(OpenDirectoryError),
    /// A listener cannot be bound.
    Bind {
        /// The key that names it.
        key: &'static str,
        listener: String,
        /// The underlying I/O error.
        error: io::Error,
    },
    /// The metadata cannot be read or written.
    Metadata(String),
    Join(membership::JoinError),
    Removed(RemovalNotice),
    Unsupported(String),
    /// The operating system could not create a thread or a socket.
    System(io::Error),
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(error @ OpenDirectoryError::InUse { .. }) => {
                write!(f, "{error}; stop that process, or set log.dirs to another directory")
            }
            Self::Directory(error @ OpenDirectoryError::Foreign { .. }) => {
                write!(f, "{error}; set log.dirs to the correct directory, or correct the setting")
            }
            Self::Directory(failed @ OpenDirectoryError::Io { error, .. }) => {
                write!(f, "cannot use the data directory: {failed}; {}", next_step(error))
            }
            Self::Directory(error) => write!(f, "cannot use the data directory: {error}"),
            Self::Bind { key, listener, error } if error.kind() == io::ErrorKind::AddrInUse => {
                let scheme = listener.split_once("://").map_or("PLAINTEXT", |(scheme, _)| scheme);
                write!(
                    f,
                    "cannot listen on {listener}: the address is already in use; stop the process \
                     that uses it, or choose another port with --set \
                     {key}={scheme}://127.0.0.1:PORT"
                )
            }
            Self::Bind { key, listener, error } => {
                write!(f, "cannot listen on {listener}: {error}; check {key}")
            }
            Self::Metadata(reason) => write!(f, "cannot start from the metadata log: {reason}"),
            Self::Join(error) => error.fmt(f),
            Self::Removed(removed) => removed.fmt(f),
            Self::Unsupported(what) => f.write_str(what),
            Self::System(error) => write!(f, "operating system error: {error}"),
        }
    }
}

impl std::error::Error for StartError {}

impl From<FatalError> for StartError {
    fn from(fatal: FatalError) -> Self {
        Self::Metadata(fatal.0)
    }
}

#[derive(Debug)]
pub enum ServeError {
    Join(JoinError),
    /// Its broker joined the cluster, but cannot continue.
    Ended(EndOfLife),
    Removed(RemovalNotice),
    /// Another cluster claims it as a voter. Its next start joins that cluster, or says why not.
    Claimed(ClusterClaim),
    /// It cannot take part in the metadata quorum.
    Quorum(membership::JoinError),
    /// The plan of `milena restore` cannot be carried out, for this reason.
    Restore(String),
    /// A signal handler could not be installed. With the kind `Unsupported`, the metadata has
    /// security settings that the node would ignore.
    System(io::Error),
}

impl From<JoinError> for ServeError {
    fn from(error: JoinError) -> Self {
        match error {
            JoinError::Ended(end) => end.into(),
            error => Self::Join(error),
        }
    }
}

impl From<EndOfLife> for ServeError {
    fn from(end: EndOfLife) -> Self {
        match end {
            EndOfLife::Removed(removed) => Self::Removed(removed),
            end => Self::Ended(end),
        }
    }
}

impl fmt::Display for ServeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Join(error @ JoinError::Storage(..)) => error.fmt(f),
            Self::Join(error) => write!(f, "cannot join the cluster: {error}"),
            Self::Ended(end) => end.fmt(f),
            Self::System(error) if error.kind() == io::ErrorKind::Unsupported => error.fmt(f),
            Self::Restore(reason) => write!(f, "cannot restore the cluster: {reason}"),
            Self::Removed(removed) => removed.fmt(f),
            Self::Claimed(ClusterClaim { cluster_id, node, server }) => write!(
                f,
                "cluster {cluster_id} at {server} claims this node as its node {node}, so it stops \
                 serving a cluster of its own"
            ),
            Self::Quorum(error) => error.fmt(f),
            Self::System(error) => write!(f, "operating system error: {error}"),
        }
    }
}

impl std::error::Error for ServeError {}
