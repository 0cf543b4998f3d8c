//! The nemesis runs real brokers under faults and checks what their clients saw.
//!
//! | Module | Contents |
//! | --- | --- |
//! | [`history`] | client operations, the checker, history files |
//! | `cluster` | node processes, and the cluster state that they report |
//! | `network` | proxies or virtual cables between the nodes |
//! | `fault` | the faults and their schedules |
//! | `workload` | the clients |
//! | `report` | the outcome of a run |
//! | `run` | a run from cluster startup to the verdict |
//! | `runner` | one round of faults, and the recovery from it |
//! | `kill9` | the `nemesis kill9` run |
//! | `pairs` | `nemesis pairs`: many short runs with overlapping faults |
//! | [`operator`], `bucket` | `bucket-nemesis`: an operator's actions as the faults of a cluster with a bucket |
//! | `mirror` | `mirror-nemesis`: failovers and reversals between two clusters |
//! | `namespace`, `tool` | kernel namespaces and system tools |
//!
//! All but [`history`] and [`operator`] need the feature `long`. The workload, and the runs that
//! use it, need `librdkafka`.
#![forbid(unsafe_code)]

#[cfg(feature = "long")]
pub mod bucket;
#[cfg(feature = "long")]
pub mod cluster;
#[cfg(feature = "long")]
pub mod fault;
pub mod history;
#[cfg(feature = "librdkafka")]
pub mod kill9;
#[cfg(feature = "long")]
pub mod mirror;
#[cfg(feature = "long")]
pub mod namespace;
#[cfg(feature = "long")]
pub mod network;
pub mod operator;
#[cfg(feature = "long")]
pub mod pairs;
#[cfg(feature = "long")]
pub mod report;
#[cfg(feature = "librdkafka")]
pub mod run;
#[cfg(feature = "long")]
pub mod runner;
#[cfg(feature = "long")]
pub mod tool;
#[cfg(feature = "long")]
pub mod topic_names;
#[cfg(feature = "librdkafka")]
pub mod workload;
