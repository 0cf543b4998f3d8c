//! The disks of all brokers, and the repairs that are in progress on them.

use milena_broker::access::AclResource;
use milena_protocol::ids::NodeId;
use milena_reports::health::{BrokerSurvey, DirectoryReport, RepairCounts};
use serde::Serialize;
use utoipa::ToSchema;

use crate::context::request_context::HttpRequestContext;

/// The disks and repairs of the cluster.
#[derive(Debug, Serialize, ToSchema)]
pub struct ClusterStorage {
    /// The brokers that have reported.
    pub brokers: Vec<BrokerStorage>,
    /// The brokers that are down or did not respond in time. Their entries are stale or absent.
    pub missing_broker_ids: Vec<i32>,
}

/// The disks and repairs of one broker.
#[derive(Debug, Serialize, ToSchema)]
pub struct BrokerStorage {
    /// The broker's id.
    pub broker_id: i32,
    /// Its data directories, with the progress of the replicas that are moving between them.
    pub directories: Vec<DirectoryReport>,
    /// The ranges of its logs that cannot be read until they are repaired.
    pub damaged_ranges: Vec<DamagedRange>,
    /// The number of replicas that may have lost records and are still catching up.
    pub incomplete_replicas: usize,
    /// What it has scrubbed and repaired since it started; null for Apache Kafka.
    pub repairs: Option<RepairCounts>,
}

/// A range of one replica that cannot be read.
#[derive(Debug, Serialize, ToSchema)]
pub struct DamagedRange {
    /// The topic, or a placeholder if the caller may not describe it.
    pub topic_name: String,
    /// The partition's index.
    pub partition_id: i32,
    /// The first unreadable offset.
    pub start_offset: i64,
    /// The offset after the last unreadable one.
    pub end_offset: i64,
    /// What is wrong with the file.
    pub cause: String,
    /// Whether another replica may have the records. If not, an operator must restore or skip them.
    pub is_repairable: bool,
    /// Why the last repair attempt failed; null before the first one.
    pub last_failure: Option<String>,
}

impl HttpRequestContext {
    /// Extracts the disks and repairs from a [survey](Self::query_brokers), without the names of
    /// topics that the caller may not describe.
    pub fn storage(&self, survey: &BrokerSurvey) -> ClusterStorage {
        let mut view = self.visibility();
        let mut brokers = Vec::new();
        for (NodeId(broker_id), report) in &survey.reports {
            let ranges = report.observations.damaged_ranges.iter().map(|range| DamagedRange {
                topic_name: view.name(AclResource::Topic(&range.topic)),
                partition_id: range.partition,
                start_offset: range.start_offset,
                end_offset: range.end_offset,
                cause: view.redact(&range.cause),
                is_repairable: range.is_repairable(),
                last_failure: (!range.obstacle.is_empty()).then(|| view.redact(&range.obstacle)),
            });
            brokers.push(BrokerStorage {
                broker_id: *broker_id,
                directories: report.directories.clone(),
                damaged_ranges: ranges.collect(),
                incomplete_replicas: report.observations.replica_losses.incomplete,
                repairs: report.repairs,
            });
        }
        let unavailable = survey.unavailable.fenced.iter().chain(&survey.unavailable.silent);
        let missing =
            unavailable.map(|broker| broker.node_id).chain(survey.pending.iter().copied());
        ClusterStorage { brokers, missing_broker_ids: missing.map(|node| node.0).collect() }
    }
}
