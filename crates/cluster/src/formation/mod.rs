//! Decides which of several new nodes forms the cluster (`controller.quorum.bootstrap.servers`).
//!
//! New nodes start with the same list of servers. One of them must form the cluster, and the others
//! join it. Each node has one vote for the node that forms the cluster:
//!
//! 1. Initially a node votes for itself.
//! 2. It moves its vote when the node that it votes for has moved its own vote, or when it votes
//!    for itself and a node with a lower id is up. Votes only move to lower ids.
//! 3. It forms the cluster when it votes for itself and a majority of the list votes for it.
//! 4. It joins a cluster as soon as one server of the list belongs to one.
//!
//! At most one node forms a cluster: two majorities share a node, which voted for both winners in
//! turn. Its vote left the first winner only after that one had moved its own vote away from
//! itself. Such a vote never returns, so the first winner did not form a cluster.
//!
//! Rules 2 and 3 apply only while all other servers of the list respond as new nodes, because one
//! that does not respond may already belong to a cluster, even as its only node.

mod machine;
#[cfg(test)]
mod tests;

pub use machine::{BootstrapResponse, ClusterFormation, FormationOutput, FormationVote};
