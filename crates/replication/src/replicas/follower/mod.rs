//! What a follower does with the responses of its leader, or without them.

pub mod follower_step;
pub(crate) mod initial_copy;
pub mod unreachable_leaders;
