//! Tiered storage of one partition: two replicas, clean and unclean elections, old leaders that
//! keep writing, and a store that applies a write at any later time or never.

mod bucket;
mod design;
mod model;

pub use design::TierDesign;
pub use model::{TierAction, TierModel, TierScope};
