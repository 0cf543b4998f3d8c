//! Connections from this node to other nodes.
//!
//! [`NodeDialer`] opens all of them, so TLS and authentication between nodes have one place. What a
//! connection is for, a [`PeerPurpose`], decides its client id and its timeouts.
//! A connection for a certain node is dropped if it reaches another one.
//! `broker/clippy.toml` keeps the rest of the crate from opening connections by itself.

mod broker_connector;
mod connect_timeouts;
mod dialer;
mod identity;
mod purpose;
mod refused;

pub use broker_connector::{BrokerConnector, BrokerUnreachable};
pub use dialer::NodeDialer;
pub use identity::{PeerIdentity, identify_controller};
pub use purpose::PeerPurpose;
pub use refused::{is_refused, takes_connections};
