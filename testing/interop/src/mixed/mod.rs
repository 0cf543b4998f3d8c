//! Suite `mixed`: nodes of Apache Kafka and Milena in one cluster.
//!
//! They share a quorum, and there are replicas and coordinators of both kinds.

mod cluster;
mod elections;
mod groups;
mod logs;
mod node;
mod partitions;
mod suite;
mod transactions;
mod workers;

pub use suite::run;
