//! The nemesis runs real brokers under faults and checks what their clients saw.
//!
//! | Module | Contents |
//! | --- | --- |
//! | [`history`] | operations of clients, the checker, history files |
//! | [`cluster`] | nodes as processes, and the cluster's state as they report it |
//! | [`network`] | proxies or virtual cables between the nodes |
//! | [`fault`] | the faults and their schedules |
//! | [`workload`] | the clients |
//! | [`report`] | the outcome of a run |
//! | [`run`] | a run from the start of the cluster to the verdict |
//! | [`runner`] | one round of faults, and the recovery from it |
//! | [`kill9`] | the run of `nemesis kill9` |
//! | [`namespace`], [`tool`] | kernel namespaces, and programs of the system |
#![forbid(unsafe_code)]

pub mod cluster;
pub mod fault;
pub mod history;
pub mod kill9;
pub mod namespace;
pub mod network;
pub mod random;
pub mod report;
pub mod run;
pub mod runner;
pub mod tool;
pub mod workload;
