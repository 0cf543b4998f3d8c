//! Probes, metrics, and the health and history of the whole cluster.

pub mod cluster_health;
pub mod probes;
pub mod reassignment_progress;
pub mod reassignment_throttle;
mod reassignment_verdicts;
pub mod stop_check;
pub mod storage;
pub mod time_series;
pub mod topic_throughput;
