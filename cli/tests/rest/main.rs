//! The REST API, the console, metrics and traces of real nodes.

mod basics;
mod cluster;
mod cluster_groups;
mod conditional_append;
mod console;
mod console_cluster;
mod console_commands;
mod console_locks;
mod console_records;
mod console_topics;
mod errors;
mod fixture;
mod groups;
mod lags;
mod metrics;
mod monitoring;
mod offsets;
mod openapi;
mod operations;
mod records;
mod resources;
mod restarts;
mod schemas;
mod telemetry;
mod tombstones;
mod warnings;
