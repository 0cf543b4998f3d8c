//! Probes, metrics, health, and the samples that they are computed from.

pub mod blocked_consumers;
pub mod cluster_health;
pub mod group_lag;
pub mod group_scrape;
pub mod history;
pub mod node_state;
pub mod offset_ranges;
pub mod otlp_metrics;
pub mod probes;
pub mod reassignment_jobs;
pub mod reassignment_progress;
pub mod topic_throughput;
pub mod trend;
pub mod visible_metrics;
