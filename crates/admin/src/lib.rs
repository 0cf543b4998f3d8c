//! Administrative operations on a cluster, shared by the command line, the REST API and the
//! console.
//!
//! Each operation is built on [`milena_client`], so it runs with the permissions of that client's
//! principal.

#![forbid(unsafe_code)]

pub mod acls;
pub mod balance;
pub mod brokers;
pub mod command;
mod error;
pub mod format;
pub mod groups;
pub mod health;
pub mod history;
pub mod key_hash;
pub mod mirror;
pub mod offsets;
pub mod reassignment;
pub mod record_loss;
pub mod status;
pub mod tier;
pub mod transactions;
pub mod users;
pub mod voters;
pub mod zookeeper_status;

pub use error::OperationError;
