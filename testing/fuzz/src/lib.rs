//! Fuzzes every decoder of network or disk data, and all authentication code.
//!
//! No compiler instrumentation is needed. The initial inputs are valid messages generated from
//! their declarations. Seeded mutations corrupt them, and corrupted inputs that still decode are
//! mutated further. Each execution is checked for its result and its memory use. The same seed
//! gives the same executions. A panic prints the input and terminates the process. Inputs that made
//! a decoder fail are kept in `corpus/` and run first.
//!
//! The targets named `canary-*` have one planted bug each. A fuzzer that misses these would miss
//! real bugs too.

#![forbid(unsafe_code)]

pub mod corpus;
pub mod input;
pub mod login;
pub mod mutate;
pub mod runner;
#[path = "../../../protocol/tests/sample/mod.rs"]
pub mod sample;
pub mod security;
pub mod target;
pub mod zookeeper;
