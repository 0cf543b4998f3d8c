//! The simulated clients, each on its own host: writers and readers of a topic, copiers that copy
//! it to a second topic in transactions, auditors that read the second topic, an administrator, and
//! a watcher that waits for the cluster to become healthy. Some runs also have ZooKeeper clients.

mod administrator;
mod auditor;
mod bootstrap;
mod copier;
mod imbalance;
mod records;
mod watcher;
mod zookeeper;

pub use administrator::{administer, move_between_directories};
pub use auditor::{audit_leaders, audit_replicas};
pub(crate) use bootstrap::{allow_fast_writes, connect, connect_with, options_for};
pub use copier::copy;
pub(crate) use copier::{Copier, GROUP as COPIER_GROUP};
pub use records::{read, write};
pub(crate) use watcher::{check_health, set_features};
pub use watcher::{monitor_isr, watch};
pub use zookeeper::write_znode;
