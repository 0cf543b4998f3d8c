//! Fetching the partitions that this broker follows.

mod lanes;
pub mod network;
mod plan;
mod response;
mod session;
mod task;

pub use lanes::FetcherManager;
pub use session::{FetchSessionHandler, forget_partition};
pub use task::{FetchRules, run};
