//! The state and the rules that only the leader of a partition needs.

pub(crate) mod append_result;
pub(crate) mod fence;
pub mod leadership;
pub(crate) mod pending_acks;
pub(crate) mod promotion;
pub(crate) mod stable_offset;
pub(crate) mod transaction_gate;
