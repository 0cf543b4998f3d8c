//! The network between the nodes: a namespace and a virtual cable for each, on which packets are
//! dropped or delayed.

pub mod congestion;
pub mod filter;
pub mod wires;
