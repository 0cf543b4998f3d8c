//! Simulates whole brokers in one process: three production nodes form a cluster on a simulated
//! network, in virtual time, on disks that lose unsynced writes. One seed determines everything
//! that happens to them (`docs/decisions/0006-whole-brokers-on-turmoil.md`).
//!
//! | Module | Purpose |
//! | --- | --- |
//! | [`shape`] | the roles, directories, network and clocks of a seed |
//! | [`plan`] | the fault schedule of a seed |
//! | [`host`] | one node with its disk, starts and crashes |
//! | [`disk_speed`] | slow and hung disks |
//! | [`faults`] | what each fault does to the hosts and the network |
//! | [`clients`] | writers, readers and the health watcher |
//! | `registry_workload` | calls to the schema registry within each node |
//! | [`layout`], [`progress`] | the topics and clients, and the phase of a run |
//! | `fetched` | the records of a fetch response |
//! | [`history`] | what clients observed |
//! | [`check`] | invariants between the history and the logs |
//! | [`error_codes`] | the error codes that a response to a client may have |
//! | [`planted`] | bugs that must be found |
//! | [`run`] | the simulation driver |
//! | [`processes`] | runs a seed in a process of its own |
//! | [`enumeration`] | instead of a seed: every kind of stop, with every kind of damage to every file |
//! | [`steps`] | or a power cut and a full disk at every step of an operation |
//! | [`bucket`] | another simulation: a cluster with a bucket, and an operator's actions as faults |
//! | [`mirror`] | another one: two clusters that mirror each other in turn |
//! | [`queues`] | and one of share groups with key order and delivery times |
//!
//! A run is reproducible only in the binary `simulate-brokers`, which replaces the clock and the
//! entropy of its process.
#![forbid(unsafe_code)]

pub mod bucket;
pub mod check;
pub mod clients;
mod disk;
pub mod disk_speed;
pub mod enumeration;
pub mod error_codes;
pub mod faults;
mod fetched;
pub mod history;
pub mod host;
pub mod layout;
pub mod mirror;
pub mod panics;
pub mod plan;
pub mod planted;
pub mod processes;
pub mod progress;
pub mod queues;
mod registry_workload;
pub mod run;
pub mod shape;
pub mod steps;
