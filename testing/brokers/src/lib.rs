//! Simulates whole brokers in one process: three production nodes form a cluster on a simulated
//! network, in virtual time, on disks that lose unsynced writes. One seed determines everything
//! that happens to them (`docs/decisions/0006-whole-brokers-on-turmoil.md`).
//!
//! | Module | Purpose |
//! | --- | --- |
//! | [`plan`] | the fault schedule of a seed |
//! | [`host`] | one node with its disk, starts and crashes |
//! | [`clients`] | writers, readers and the health watcher |
//! | [`history`] | what clients observed |
//! | [`check`] | invariants between the history and the logs |
//! | [`planted`] | bugs that must be found |
//! | [`rng`] | the seeded PRNG, as in all simulations |
//! | [`run`] | the simulation driver |
#![forbid(unsafe_code)]

pub mod check;
pub mod clients;
pub mod history;
pub mod host;
pub mod plan;
pub mod planted;
#[path = "../../../cluster/tests/machines/simulation/rng.rs"]
pub mod rng;
pub mod run;
pub mod show;
