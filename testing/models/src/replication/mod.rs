//! Models the replicas of a partition: the ISR, the high watermark, leader epochs, eligible leaders
//! (KIP-966) and the loss witness.

mod comparison;
mod controller;
mod design;
mod model;
mod replica;

pub use design::{ReplicationDesign, ReplicationMessage, ReplicationScope};
pub use model::{ReplicationAction, ReplicationModel, ReplicationState};
