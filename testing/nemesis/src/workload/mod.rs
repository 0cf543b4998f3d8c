//! The clients of a run, and the final read.

pub mod churn;
pub mod clients;
pub mod compacted;
pub mod consumer;
pub mod final_read;
pub mod foreign;
pub mod group;
pub mod offload;
pub mod payload;
pub mod probe;
pub mod producer;
pub mod queue;
pub mod settings;
pub mod topics;
pub mod transaction;
