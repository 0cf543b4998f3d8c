//! One partition in two clusters that take turns as source and mirror: elections on both sides,
//! unclean ones and retention at the source, cuts, promotions, failovers and reversals.
//!
//! The mirror's leader and all followers run the machines of `cluster`. The logs, the controller's
//! decisions and the source's responses are modelled.

mod cluster;
mod copying;
mod design;
mod model;
mod replica;
mod steps;

pub use design::{MirrorDesign, MirrorScope};
pub use steps::{MirrorAction, MirrorModel};
