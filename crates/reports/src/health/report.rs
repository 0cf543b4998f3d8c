//! What a health check needs from each broker, and how to request it.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use milena_client::connection::Connection;
use milena_client::{ClientError, Refused};
use milena_coordinators::transaction::TransactionState;
use milena_protocol::api::describe_log_dirs::DescribeLogDirsRequest;
use milena_protocol::api::list_transactions::ListTransactionsRequest;
use milena_protocol::ids::{NodeId, Timestamp};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use utoipa::ToSchema;

use super::directory::DirectoryReport;
use super::hidden_partition::HiddenPartition;
use super::observations::NodeObservations;
use crate::status::{self, StatusKind, StatusQuery, json_report};

/// A transaction that stays open for longer than this blocks its consumers.
const LONG_TRANSACTION: Duration = Duration::from_secs(120);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct BrokerReport {
    pub directories: Vec<DirectoryReport>,
    /// The directory of the metadata log, if it is not one of them.
    pub metadata_directory: Option<DirectoryReport>,
    /// The problems that only the broker itself can detect.
    pub observations: NodeObservations,
    /// The transactional ids that it coordinates and whose transactions have been open for minutes.
    pub long_transactions: Vec<String>,
    /// The work of its scrubber; `None` if the broker does not report it.
    pub repairs: Option<RepairCounts>,
    /// The cluster's degraded partitions in topics that the caller may not describe.
    pub hidden_partitions: Vec<HiddenPartition>,
    /// The brokers that are fenced in its metadata.
    pub fenced_brokers: Vec<i32>,
}

/// What a broker has scrubbed and repaired since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct RepairCounts {
    /// The bytes whose checksums the scrubber has verified.
    pub scrubbed_bytes: u64,
    /// The scrubber's complete passes over all logs.
    pub scrub_passes: u64,
    /// The repairs that have completed.
    pub completed_repairs: u64,
    /// The damaged offsets that an operator has skipped.
    pub skipped_offsets: u64,
}

#[derive(Clone, Copy, Debug)]
pub struct HealthQuery;

impl StatusQuery for HealthQuery {
    const KIND: StatusKind = StatusKind::Health;
    json_report!(BrokerReport);
}

/// Requests only the [`NodeObservations`] of a broker.
#[derive(Clone, Copy, Debug)]
pub struct ObservationsQuery;

impl StatusQuery for ObservationsQuery {
    const KIND: StatusKind = StatusKind::Observations;
    json_report!(NodeObservations);
}

impl BrokerReport {
    /// How long a report waits for the transaction coordinators. They stall while their partitions
    /// are unavailable, which must not make the broker look unresponsive.
    pub const TRANSACTIONS_TIMEOUT: Duration = Duration::from_millis(500);

    /// The report of a dedicated controller whose observations a broker has relayed.
    pub fn of_controller(mut observations: NodeObservations) -> Self {
        let metadata_directory = observations.controller_directory.take();
        Self { metadata_directory, observations, ..Self::default() }
    }

    pub async fn request(connection: &Connection, broker: NodeId) -> Result<Self, ClientError> {
        let mut report = match status::query_over(connection, broker, &HealthQuery).await? {
            Some(report) => report,
            None => Self::request_in_parts(connection, broker).await?,
        };
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        report.observations = report.observations.received(Timestamp(now.as_millis() as i64));
        Ok(report)
    }

    /// Assembles the report of a broker that runs Apache Kafka.
    async fn request_in_parts(
        connection: &Connection,
        broker: NodeId,
    ) -> Result<Self, ClientError> {
        let without_partitions = DescribeLogDirsRequest { topics: Some(Vec::new()) };
        let directories = connection.ask(&without_partitions).await?;
        Refused::check(directories.error_code, None)
            .map_err(|refused| refused.of(format!("broker {broker}")))?;
        let mut long_transactions = Vec::new();
        // Version 0 cannot filter by duration.
        if connection.version_of::<ListTransactionsRequest>().is_ok_and(|version| version >= 1) {
            let request = long_transactions_request();
            let listed = timeout(Self::TRANSACTIONS_TIMEOUT, connection.ask(&request)).await;
            let states = listed.into_iter().flatten().flat_map(|it| it.transaction_states);
            long_transactions.extend(states.map(|state| state.transactional_id.to_string()));
        }
        Ok(Self {
            directories: directories.results.iter().map(DirectoryReport::from).collect(),
            long_transactions,
            ..Self::default()
        })
    }
}

/// Builds the request for the transactions that have been open for minutes.
pub fn long_transactions_request() -> ListTransactionsRequest {
    ListTransactionsRequest {
        state_filters: TransactionState::OPEN.map(|state| state.name().into()).to_vec(),
        duration_filter: LONG_TRANSACTION.as_millis() as i64,
        ..Default::default()
    }
}
