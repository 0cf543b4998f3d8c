//! Clients of the schema registry and of the ZooKeeper listener, for real and simulated nodes.

pub mod recorder;
pub mod schema_client;
pub mod znode_client;
mod znode_session;
