//! An application that moves to a mirror. It reads an input partition, and writes each record to an
//! output partition in a transaction that also commits its offset.
//!
//! The coordinator runs the barrier and the promotion's rules of `cluster::mirror`. The model of
//! mirroring checks how records are copied; here that is one step.

mod design;
mod logs;
mod model;
mod steps;

pub use design::{OffsetsDesign, OffsetsScope};
pub use steps::{OffsetsAction, OffsetsModel};
