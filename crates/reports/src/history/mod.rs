//! The last hour of key metrics: of the cluster, of a topic and of a group.
//!
//! Each broker keeps its own [`Samples`] in memory, so they are lost when it restarts. A
//! [`TimeSeries`] combines the samples of all brokers.

mod metric;
mod samples;
mod series;

pub use metric::{Metric, Unit};
pub use samples::{GroupHistoryQuery, NodeHistoryQuery, Samples, TopicHistoryQuery};
pub use series::{Series, TimeSeries};
