//! The nemesis runs real brokers under faults and checks what their clients saw.
//!
//! | Module | Contents |
//! | --- | --- |
//! | `campaign`, `spec` | a row of `campaigns.toml`, and the options of its parts |
//! | `run`, `runner`, `soak` | a campaign from start to verdict, one round of faults, growth |
//! | `deployment`, `up` | a whole topology, for a campaign or another command |
//! | `cluster`, `network`, `volume` | nodes, their namespaces and their file systems |
//! | `workload` | the clients of each feature |
//! | `fault` | the faults and their schedule |
//! | `outage`, `probe` | the availability of partitions and of the controller |
//! | [`history`] | one checker per subject, which the simulations use too |
//! | [`operator`] | an operator's actions on a cluster with a bucket, real or simulated |
//! | [`queue_clients`], [`services`] | clients of queues, znodes and schemas, real or simulated |
//! | `releases` | the binaries of earlier releases |
//! | `report` | the outcome of a run |
//! | `namespace`, `tool` | kernel namespaces and system tools |
//!
//! The modules that run real nodes need the feature `librdkafka`.
#![forbid(unsafe_code)]

#[cfg(feature = "librdkafka")]
pub mod campaign;
#[cfg(feature = "librdkafka")]
pub mod cluster;
#[cfg(feature = "librdkafka")]
pub mod deployment;
#[cfg(feature = "librdkafka")]
pub mod error;
#[cfg(feature = "librdkafka")]
pub mod fault;
pub mod history;
#[cfg(feature = "librdkafka")]
pub mod namespace;
#[cfg(feature = "librdkafka")]
pub mod network;
#[cfg(feature = "librdkafka")]
pub mod numbers;
pub mod operator;
#[cfg(feature = "librdkafka")]
pub mod outage;
#[cfg(feature = "librdkafka")]
pub mod probe;
pub mod queue_clients;
#[cfg(feature = "librdkafka")]
pub mod releases;
#[cfg(feature = "librdkafka")]
pub mod report;
#[cfg(feature = "librdkafka")]
pub mod retry;
#[cfg(feature = "librdkafka")]
pub mod run;
#[cfg(feature = "librdkafka")]
pub mod runner;
pub mod services;
#[cfg(feature = "librdkafka")]
pub mod soak;
#[cfg(feature = "librdkafka")]
pub mod spec;
#[cfg(feature = "librdkafka")]
pub mod tool;
#[cfg(feature = "librdkafka")]
pub mod topic_names;
#[cfg(feature = "librdkafka")]
pub mod up;
#[cfg(feature = "librdkafka")]
pub mod volume;
#[cfg(feature = "librdkafka")]
pub mod workload;
