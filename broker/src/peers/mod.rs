//! Connections from this node to other nodes.
//!
//! [`NodeDialer`] opens all of them, so TLS and authentication between nodes are handled in one
//! place. A connection's [`PeerPurpose`] determines its client id and timeouts. A connection
//! intended for a specific node is dropped if it reaches another. `broker/clippy.toml` prevents the
//! rest of the crate from opening connections directly.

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
