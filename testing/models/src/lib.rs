//! Models of the protocols behind Milena's guarantees. The checker visits every state reachable
//! with a few nodes, records, epochs and crashes.
//!
//! A model states each rule in a few lines and names the function that implements it. The
//! properties must hold in every state of the correct design, and each design that is known to be
//! wrong must have a counterexample. Certain events, such as a follower truncating its log, must
//! happen in some run; otherwise the model counts as vacuous.
//!
//! The models are small, but miss no run:
//! - They have no time. A timeout, an election or a session expiry may happen at any moment.
//! - A message stays in the network for ever. It may arrive at any later time, any number of times,
//!   or never.
//! - The response to a fetch arrives together with its request or not at all: a follower accepts a
//!   response only while its epoch and log end offset match the request.
//! - A record consists of its epoch and a number.
//! - Some runs start with fixed steps that lead to the interesting states.
#![cfg(feature = "long")]

pub mod check;
pub mod consensus;
pub mod election;
pub mod log;
pub mod mirror;
pub mod mirror_offsets;
pub mod replication;
pub mod restart;
pub mod runs;
pub mod tier;
pub mod transaction;
pub mod transaction_syncs;
