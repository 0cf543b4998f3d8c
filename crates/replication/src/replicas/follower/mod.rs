//! The state that only followers need.

pub(crate) mod initial_copy;
pub mod unreachable_leaders;
