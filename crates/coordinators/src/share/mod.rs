//! Share groups (KIP-932): consumers that take single records from a queue.
//!
//! The leader of a topic partition keeps a share partition for each group that reads it. The share
//! coordinator stores the delivery state in `__share_group_state`.

pub mod backoff;
mod batch_list;
pub mod batches;
pub mod coordinator;
mod copy;
pub mod letter_route;
pub mod partition;
pub mod schedule_route;
pub mod state;
