//! Moves of replicas between this broker's data directories, and directories requested for replicas
//! that it does not host yet.

mod active_moves;
mod replica_move;
mod requested_moves;

pub use active_moves::ActiveMoves;
pub use replica_move::ReplicaMove;
pub(crate) use requested_moves::RequestedDirectories;
#[doc(hidden)]
pub use requested_moves::parse as parse_requested_moves;
