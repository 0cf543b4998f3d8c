//! Clusters of real nodes: forming, changing and failing over.

mod addresses;
mod balance;
mod commands;
mod copy_space;
mod default_copies;
mod disks;
mod drain;
mod frozen;
mod full_disks;
mod health;
mod hung_disks;
mod internal_topics;
mod isolation;
mod join;
mod leader_acks;
mod mirror;
mod roles;
mod schema_registry;
mod set_aside;
mod slow_links;
mod three_nodes;
mod zookeeper;
