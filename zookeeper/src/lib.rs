//! The client protocol of Apache ZooKeeper, and its tree as a state machine.
//!
//! No IO, no clock, no entropy: the driver passes them in.

#![forbid(unsafe_code)]

pub mod wire;
