//! The wire protocol and real clients against a broker process.

mod broker_configs;
mod client;
mod client_groups;
mod client_metrics;
mod client_transactions;
mod compaction;
mod conditional_append;
mod connection;
mod connection_limits;
mod error_responses;
mod fetch;
mod fetch_sessions;
mod groups;
mod idempotence;
mod metadata;
mod misuse;
mod offsets;
mod produce;
mod quotas;
mod rejected_batches;
mod request_cost;
mod share_states;
mod streams_groups;
mod topic_configs;
mod topics;
mod transactions;
