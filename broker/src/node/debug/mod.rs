//! The report that a node serves to `milena debug` on the same machine.

mod sections;
pub mod socket;

pub use sections::{NodeReport, Section};
