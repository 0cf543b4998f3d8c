//! The network between the nodes, and its faults. Either a proxy in front of every listener
//! forwards the data over links, one per direction between two ends, or each node has a network
//! namespace and a virtual cable.

pub mod bursts;
pub mod disturbance;
pub mod faults;
pub mod link;
pub mod owner;
pub mod proxies;
pub mod proxy;
pub mod pump;
pub mod wires;
