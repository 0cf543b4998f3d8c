//! The administrative resources of Confluent's REST API v3.

pub mod acls;
pub mod brokers;
pub mod clients;
pub mod clusters;
pub mod configs;
pub mod groups;
pub mod partitions;
pub mod quorum;
pub mod reassignments;
pub mod topics;
