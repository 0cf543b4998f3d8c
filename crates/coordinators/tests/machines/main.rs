//! Scenarios, models and seeded simulations of the coordinators.
#![cfg_attr(not(feature = "long"), allow(dead_code, reason = "only the long tests plant bugs"))]

mod assignors;
mod consumer_group;
mod consumer_group_sim;
mod consumer_topics;
mod gate;
mod group;
mod record_owners;
mod replay;
mod share_partition_sim;
mod share_state_sim;
mod transaction;
mod transaction_sim;
