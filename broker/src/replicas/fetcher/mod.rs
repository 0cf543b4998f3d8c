//! Fetching the partitions that this broker follows.

mod lanes;
mod network;
mod plan;
mod session;
mod task;

pub use lanes::{FetcherLane, FetcherManager, LaneKey};
pub use network::{LeaderChannel, LeaderConnector, LeaderUnreachable};
pub use task::{FetchRules, run};
