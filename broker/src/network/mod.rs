//! Inbound connections from clients and other nodes: accepting them, reading frames, and keeping
//! responses in order. [`milena_replication::peers`] has the outbound connections.

pub mod admission;
pub mod advertised_address;
pub mod authentication;
pub mod connection;
mod disconnect;
pub mod dispatch;
mod entrance;
mod faults;
pub mod frame;
pub mod listener;
mod node_identity;
pub mod outbox;
pub mod rejected_clients;
pub mod truststores;
pub mod zookeeper;
