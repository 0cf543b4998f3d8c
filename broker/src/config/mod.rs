//! The startup configuration of a node.
//!
//! Kafka's keys come from four sources, in increasing order of precedence: defaults, a properties
//! file, the environment and `--set`. `milena_cluster::configs` declares the keys and explains how
//! to add one. An unknown key causes a warning. An invalid value prevents the node from starting,
//! and the error names the key, the value, its source and the valid values.

mod client_ca;
mod cordoned;
mod environment;
mod error;
mod groups;
mod http;
mod listener_security;
mod listeners;
mod listening;
mod load;
mod otlp;
mod peer_security;
mod protection;
mod providers;
mod reading;
mod reference;
mod secure;
mod secure_clients;
mod settings;
mod sources;
mod typed;

pub use client_ca::ClientCa;
pub use cordoned::{is_cordoned, unknown_cordoned_dirs};
pub use error::{ConfigError, ConfigProblem, ConfigWarning};
pub use listener_security::ListenerSecurity;
pub use listeners::{ConfiguredVoter, HostPort, HttpListener, ListenerConfig, SecurityProtocol};
pub use load::nearest;
pub use milena_auth::properties::{PropertyEntry, PropertyError, parse as parse_properties};
pub use milena_cluster::configs::Secret;
pub use peer_security::PeerSecurity;
pub use reference::markdown;
pub use secure::{ADMINISTRATOR, CLIENT_LISTENER, NODE_LISTENER, SecureConflict, SecureFiles};
pub use settings::{ExplicitSettings, Setting, SettingSource, SettingValue};
pub use sources::ConfigSources;
pub use typed::{Config, ProcessRoles, QuorumConfig};

#[cfg(test)]
mod tests;
