//! The ZooKeeper service. It runs `milena_zookeeper::Server` on the leader of an internal topic's
//! only partition, and other brokers relay their clients there. `network::zookeeper` admits the
//! clients.
//!
//! | file | responsibility |
//! | --- | --- |
//! | `service` | the state that connections share, and their links to the leader |
//! | `roles` | creates the topic, and leads or relays as the metadata says |
//! | `leader` | the server behind its lock, and the routes to its clients |
//! | `log` | commits rounds to the partition |
//! | `standby` | replays the partition on a follower, for its reads and for a new leader |
//! | `backup` | reads the tree for the bucket, tracks how much of it is there, and restores it |
//! | `relay` | a broker's connections to the leader |
//! | `messages` | what those connections carry |
//! | `connection`, `four_letter_words` | serve one client |
//! | `report`, `metrics` | the status report with its visibility, and the metrics |
//! | `traffic` | counters of this node's client connections |

mod backup;
pub mod connection;
mod four_letter_words;
mod leader;
mod log;
pub mod messages;
mod metrics;
mod relay;
mod report;
mod roles;
mod service;
mod standby;
mod traffic;

pub use backup::TreeSave;
pub use report::{is_report_visible, report};
pub use service::ZooKeeperService;
pub use standby::Standby;
