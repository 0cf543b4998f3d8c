//! What `milena dev` exchanges with its nodes, its HTTP clients and `milena fault`.

pub mod cluster;
pub mod node_channel;
pub mod rules;
