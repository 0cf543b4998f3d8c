//! Broker and controller settings, by subject.

mod balance;
mod compaction;
mod connections;
mod groups;
mod logs;
mod metrics;
mod mirror;
mod node;
mod quorum;
mod remote;
mod replication;
mod sasl;
mod schema_registry;
mod security;
mod share_groups;
mod transactions;
mod zookeeper;

pub use balance::*;
pub use compaction::*;
pub use connections::*;
pub use groups::*;
pub use logs::*;
pub use metrics::*;
pub use mirror::*;
pub use node::*;
pub use quorum::*;
pub use remote::*;
pub use replication::*;
pub use sasl::*;
pub use schema_registry::*;
pub use security::*;
pub use share_groups::*;
pub use transactions::*;
pub use zookeeper::*;

use super::declaration::ConfigDeclaration;

/// Every key, by subject.
pub(super) const ALL: &[&[&ConfigDeclaration]] = &[
    BALANCE_KEYS,
    COMPACTION_KEYS,
    CONNECTIONS_KEYS,
    GROUPS_KEYS,
    LOGS_KEYS,
    METRICS_KEYS,
    MIRROR_KEYS,
    NODE_KEYS,
    QUORUM_KEYS,
    REMOTE_KEYS,
    REPLICATION_KEYS,
    SASL_KEYS,
    SCHEMA_REGISTRY_KEYS,
    SECURITY_KEYS,
    SHARE_GROUPS_KEYS,
    TRANSACTIONS_KEYS,
    ZOOKEEPER_KEYS,
];
