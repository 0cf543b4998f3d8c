//! The topic that both the clients and the faults refer to.

/// The topic under test.
pub const TOPIC: &str = "nemesis";
