//! The workloads in which producers and a consumer group run at once, at a fixed rate.

mod backlog;
mod clients;
mod fetch_session;
mod member;
mod tally;

pub use backlog::{Backlog, disk_read_bytes};
pub use clients::{Pipeline, PipelineOptions};
pub use tally::PipelineTraffic;
