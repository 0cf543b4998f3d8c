//! Fetching the partitions that this broker follows.

mod lane_count;
mod lanes;
pub mod network;
mod plan;
mod response;
mod response_wait;
mod session;
mod settlements;
mod task;

pub(crate) use lane_count::LaneSizing;
pub use lanes::FetcherManager;
pub use session::{FetchSessionHandler, forget_partition};
pub use task::{FetchRules, run};
