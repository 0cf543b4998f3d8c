//! Client metrics (KIP-714): subscriptions, push rate limits, and the latest metrics of each
//! client.

mod pace;
mod pattern;
mod report;
mod spared;
mod subscription;
mod table;

pub use pace::{AnnouncedPush, ClientPace};
pub use pattern::{ClientAttributes, ClientPatterns};
pub use report::{ClientDataPoint, ClientIdentity, ClientReport};
pub use spared::ClientLibrary;
pub use subscription::{BASIC_METRICS, RequestedMetrics, Subscriptions};
pub use table::{ClientTable, MAX_CLIENTS};
