//! Scenarios, models and seeded simulations of the state machines.

mod assignors;
mod balance_sim;
mod beginning;
mod consumer_group;
mod consumer_group_sim;
mod consumer_topics;
mod controller_sim;
mod group;
mod liveness_sim;
mod node;
mod quorum_sim;
mod quorum_traps;
mod reachability;
mod replay;
mod replica_sim;
mod scenarios;
mod share_partition_sim;
mod share_state_sim;
mod simulation;
mod tombstone_model;
mod transaction;
mod transaction_sim;
