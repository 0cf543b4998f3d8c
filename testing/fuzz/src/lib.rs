//! Fuzzes every decoder of bytes from the network or the disk, and everything that decides about
//! logins.
//!
//! It needs no instrumented compiler. The first inputs are valid messages, made from their
//! declarations. Seeded mutations damage them, and damaged inputs that still decode are damaged
//! further. Each execution is checked for its result and for the memory that it took. The same seed
//! gives the same executions. A panic prints the input and ends the process. Inputs that made a
//! decoder fail are kept in `corpus/` and run first.
//!
//! The targets named `canary-*` have one planted bug each. A fuzzer that misses these would miss
//! real bugs too.

#![forbid(unsafe_code)]

pub mod corpus;
pub mod login;
pub mod mutate;
pub mod runner;
#[path = "../../../protocol/tests/sample/mod.rs"]
pub mod sample;
pub mod security;
pub mod target;
