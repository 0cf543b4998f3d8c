//! Classic groups (KIP-134, 345, 394): members join, the leader assigns, and all get their
//! assignments.
//!
//! The log has one record for each group with its generation, protocol, leader, members and
//! assignments. It is written when a generation starts, without leader and assignments, and again
//! after the leader has assigned. Pending requests and session deadlines are only in memory; after
//! a change of the coordinator every member gets a full session.

mod describe;
mod group;
mod join;
mod member;
mod memory;
mod migrate;
mod protocol_support;
mod session;
mod sync;

pub(crate) use group::join_error_response;
pub use group::{ClassicGroup, ClassicGroupState};
pub use member::ClassicGroupMember;
pub use session::ClassicOffsetCommitter;
