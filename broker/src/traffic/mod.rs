//! This node's client traffic: the connected applications and the spans of their requests.

pub mod clients;
pub mod recorder;
pub mod tracer;
