//! The workloads of a team, whose user has no permission but to own a namespace through a group.
//!
//! Each repeats a cycle of steps on new topics. A request whose outcome is unknown may take effect
//! much later, so no name is used twice, and a trim names its offset.

mod cycles;
mod limits;
mod owner;
mod topic;
mod undo;

pub use limits::create as create_namespace;
pub use undo::create as create_undo;
