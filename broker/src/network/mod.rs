//! Connections of clients and other nodes to this one: accepting them, reading frames, and keeping
//! the order of answers. [`crate::peers`] has the connections in the other direction.

pub mod admission;
pub mod advertised_address;
pub mod client_stream;
pub mod connection;
pub mod frame;
pub mod listener;
pub mod login;
pub mod node_gate;
pub mod refused_clients;
