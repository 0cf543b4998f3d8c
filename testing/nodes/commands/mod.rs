//! The command line against real nodes.

mod basics;
mod conditional_append;
mod confirmation;
mod dead_letters;
mod decode;
mod denials;
mod export_round_trip;
mod initial_levels;
mod internal_topics;
mod lock;
mod log_output;
mod loggers;
mod manifest;
mod manual;
mod mirror;
mod positions;
mod profiles;
mod records;
mod schemas;
mod shell_docs;
mod slips;
mod start;
mod transactions;
mod watch;
mod znodes;
mod zookeeper_node;
