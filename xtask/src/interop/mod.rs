//! `cargo xtask interop`: tests Milena with clients and tools of other projects.
//!
//! `cargo xtask interop [NAME…]` runs the suites of [`suite::SUITES`] against the release build.
//! Each suite starts a broker on free ports in a new directory, and installs the programs that it
//! needs under `target/interop`. With `--on kafka` the same suites run against Apache Kafka, which
//! validates their expectations, and with `--on cluster` against three Milena nodes.

mod acls;
pub mod check;
mod classes;
pub mod client;
mod client_metrics;
pub mod clients;
mod cluster;
mod configurations;
pub mod connect;
pub mod copies;
pub mod delegation_tokens;
mod disks;
mod dump;
pub mod files;
pub mod franz;
pub mod handshakes;
pub mod holes;
mod java;
pub mod kafka;
mod keystores;
pub mod logins;
pub mod migration;
pub mod milena;
pub mod mixed;
pub mod nodes;
pub mod operator;
pub mod packages;
pub mod place;
pub mod ports;
pub mod program;
pub mod rdkafka;
pub mod records;
pub mod server;
pub mod suite;
pub mod tools;
mod users;
