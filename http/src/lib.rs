//! HTTP: the console, Confluent's REST API v3, producing and reading records, health and metrics.
//!
//! Each HTTP handler calls the same function as the Kafka protocol does, with the same request
//! struct, so that both perform the same checks.

#![forbid(unsafe_code)]

mod acls;
mod body;
mod brokers;
mod claim;
mod clients;
mod cluster_health;
mod clusters;
mod configs;
mod connection;
mod console;
mod erased_handler;
mod error;
mod forwarding;
mod group_lag;
mod group_scrape;
mod groups;
mod health;
mod held_readers;
mod history;
mod host;
mod known_nodes;
mod last_answers;
mod login;
mod migrations;
mod move_progress;
mod move_speeds;
mod node_identity;
mod otlp_metrics;
mod partitions;
mod passwords;
mod path;
mod quorum;
mod quotas;
mod ranges;
mod reassignments;
mod records;
mod request_context;
mod request_limits;
mod resource;
mod revocation;
mod rights;
mod routes;
mod server;
mod startup;
mod state;
mod tls;
mod topic_traffic;
mod topics;
mod trend;
mod visible_metrics;

pub use server::serve;
pub use startup::StartupServer;
