//! Ids of nodes in a sentence.

use milena_protocol::ids::NodeId;

pub fn join_ids<'a>(ids: impl IntoIterator<Item = &'a NodeId>) -> String {
    ids.into_iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ")
}
