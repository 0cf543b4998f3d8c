//! The nodes and their indexes.

mod node;
mod nodes;

pub(crate) use node::{ChildCounters, Lifetime, Node};
pub(crate) use nodes::{RESERVED_PATHS, Tree};
