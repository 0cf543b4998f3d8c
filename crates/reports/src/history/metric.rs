//! The metrics that have a history.

use serde::Serialize;
use utoipa::ToSchema;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Metric {
    /// Records produced per second.
    RecordsIn,
    /// Records consumed per second, estimated from the bytes consumed.
    RecordsOut,
    /// Bytes produced per second.
    BytesIn,
    /// Bytes consumed per second, without replication.
    BytesOut,
    /// Requests per second, including those between nodes.
    Requests,
    /// Produce requests per second.
    ProduceRequests,
    /// Failed requests per second, and failed partitions in produce and fetch requests.
    Errors,
    /// The mean produce latency.
    ProduceLatency,
    /// The 99th percentile of the produce latency, on the slowest broker.
    ProduceLatencyP99,
    Connections,
    /// Under-replicated partitions, counted by their leaders.
    UnderReplicatedPartitions,
    /// Warnings and errors logged per minute.
    LoggedProblems,
    /// The size of a topic, counting each partition once.
    Size,
    /// The consumer lag of a group in records, summed over its partitions.
    Lag,
}

/// The unit of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Unit {
    Count,
    PerSecond,
    PerMinute,
    Bytes,
    BytesPerSecond,
    Milliseconds,
}

impl Metric {
    pub const OF_NODE: [Self; 11] = [
        Self::RecordsIn,
        Self::BytesIn,
        Self::BytesOut,
        Self::Requests,
        Self::ProduceRequests,
        Self::Errors,
        Self::ProduceLatency,
        Self::ProduceLatencyP99,
        Self::Connections,
        Self::UnderReplicatedPartitions,
        Self::LoggedProblems,
    ];
    pub const OF_TOPIC: [Self; 5] =
        [Self::RecordsIn, Self::BytesIn, Self::RecordsOut, Self::BytesOut, Self::Size];

    /// Returns the stable name in JSON.
    pub fn name(self) -> &'static str {
        self.description().0
    }

    pub fn title(self) -> &'static str {
        self.description().1
    }

    pub fn unit(self) -> Unit {
        self.description().2
    }

    fn description(self) -> (&'static str, &'static str, Unit) {
        use Unit::{Bytes, BytesPerSecond, Count, Milliseconds, PerMinute, PerSecond};
        match self {
            Self::RecordsIn => ("records_in", "Records produced per second", PerSecond),
            Self::RecordsOut => ("records_out", "Records consumed per second", PerSecond),
            Self::BytesIn => ("bytes_in", "Bytes produced per second", BytesPerSecond),
            Self::BytesOut => ("bytes_out", "Bytes consumed per second", BytesPerSecond),
            Self::Requests => ("requests", "Requests per second", PerSecond),
            Self::ProduceRequests => ("produce_requests", "Produce requests per second", PerSecond),
            Self::Errors => ("errors", "Failed requests per second", PerSecond),
            Self::ProduceLatency => ("produce_latency", "Mean produce latency (ms)", Milliseconds),
            Self::ProduceLatencyP99 => {
                ("produce_latency_p99", "p99 produce latency (ms)", Milliseconds)
            }
            Self::Connections => ("connections", "Open connections", Count),
            Self::UnderReplicatedPartitions => {
                ("under_replicated_partitions", "Under-replicated partitions", Count)
            }
            Self::LoggedProblems => {
                ("logged_problems", "Warnings and errors logged per minute", PerMinute)
            }
            Self::Size => ("size", "Size", Bytes),
            Self::Lag => ("lag", "Consumer lag", Count),
        }
    }
}
