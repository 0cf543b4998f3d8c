//! Fuzzes the parsers of network data, files, schemas, settings and user input.
//!
//! No compiler instrumentation is needed. The initial inputs are valid: they are generated from the
//! declarations of messages, written by Milena's own encoders, or kept in `seeds/`. Seeded
//! mutations corrupt them, and corrupted inputs that still decode are mutated further. Each
//! execution is checked for its result and its memory use. The same seed gives the same executions,
//! except for targets with random ids or a running node. A panic prints the input. Inputs that made
//! a decoder fail are kept in `corpus/` and run first.
//!
//! The targets named `canary-*` have one planted bug each. A fuzzer that misses these would miss
//! real bugs too.

#![forbid(unsafe_code)]

pub mod corpus;
pub mod input;
pub mod login;
pub mod mutate;
pub mod mutate_text;
pub mod parser;
pub mod parsers;
pub mod runner;
#[path = "../../../protocol/tests/sample/mod.rs"]
pub mod sample;
pub mod security;
pub mod target;
pub mod zookeeper;
