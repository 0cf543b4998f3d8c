//! The health of the cluster, with the same findings as `milena cluster health`.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use futures_util::future::join_all;
use milena_client::admin::QuorumStatus;
use milena_client::metadata::host_and_port;
use milena_cluster::configs::topic_keys;
use milena_cluster::transaction::TransactionState;
use milena_protocol::api::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use milena_protocol::api::describe_log_dirs::{DescribeLogDirsRequest, DescribeLogDirsResult};
use milena_protocol::api::list_transactions::ListTransactionsRequest;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_storage::disk::DiskSpace;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use crate::context::error::Failure;
use crate::context::forwarding::VersionedRequest;
use crate::context::known_nodes::NodeReport;
use crate::context::path::{ClusterPath, ClusterRequest};
use crate::context::request_context::HttpRequestContext;
use milena_admin::health::{
    ClusterHealthCheck, Diagnosis, LONG_TRANSACTION, NodeObservations, ObservedName,
    PartitionHealth, ReplicaPlacement, UnavailableBroker, UnavailableBrokers,
};
use milena_broker::access::{AclOperation, AclResource, RequestedApi};
use milena_broker::api::{
    describe_configs, describe_log_dirs, list_transactions, takes_connections,
};
use milena_broker::monitoring::OBSERVATIONS_KEY;
use milena_broker::os::WallClock;

/// How long an API request waits for a broker before counting it as unresponsive.
const BROKER_TIMEOUT: Duration = Duration::from_millis(1500);
/// The resource type of brokers in Kafka's protocol.
const BROKER: i8 = 4;

/// The latest status reports of the brokers.
#[derive(Default)]
pub struct BrokerReports {
    /// The brokers that are currently not responding.
    pub missed: UnavailableBrokers,
    /// The latest report of each broker.
    pub reports: Vec<(NodeId, Arc<NodeReport>)>,
}

impl BrokerReports {
    /// Returns the brokers' log directories.
    pub fn directories(&self) -> impl Iterator<Item = (NodeId, &DescribeLogDirsResult)> {
        self.reports
            .iter()
            .flat_map(|(node, report)| report.directories.iter().map(move |one| (*node, one)))
    }
}

impl HttpRequestContext {
    /// Queries every unfenced broker for its status, waiting at most `patience`. This detects
    /// brokers that have just died and are not fenced yet, brokers that hang, and brokers that stay
    /// unfenced because no controller is left.
    ///
    /// # Errors
    /// If the caller is not authorized to describe the cluster.
    pub async fn query_brokers(&self, patience: Duration) -> Result<BrokerReports, Failure> {
        let (fenced, active): (Vec<_>, Vec<_>) =
            self.registered_brokers().await?.into_iter().partition(|broker| broker.is_fenced);
        let missed = |id, host: &str, port, silent_for| UnavailableBroker {
            node_id: id,
            address: host_and_port(host, port),
            silent_for,
            takes_connections: false,
        };
        let mut heard = BrokerReports::default();
        heard.missed.fenced = fenced
            .iter()
            .map(|broker| missed(broker.broker_id, &broker.host, broker.port, None))
            .collect();
        let running = heard.missed.fenced.iter().map(async |broker: &UnavailableBroker| {
            takes_connections(&broker.address, patience).await
        });
        let running = join_all(running);
        let answers = join_all(active.iter().map(|broker| {
            let (at, node) = (self.clone(), broker.broker_id);
            self.nodes.reports.ask(node, patience, move || {
                let at = at.clone();
                async move { at.report_of(node).await }
            })
        }));
        let (running, answers) = tokio::join!(running, answers);
        for (broker, takes_connections) in heard.missed.fenced.iter_mut().zip(running) {
            broker.takes_connections = takes_connections;
        }
        for (broker, last) in active.iter().zip(answers) {
            heard.reports.extend(last.answer.map(|report| (broker.broker_id, report)));
            if last.silent_for.is_some() {
                let silent = missed(broker.broker_id, &broker.host, broker.port, last.silent_for);
                heard.missed.silent.push(silent);
            }
        }
        Ok(heard)
    }

    /// Queries a broker for its status.
    async fn report_of(&self, node: NodeId) -> Option<NodeReport> {
        // Disks only, without the partitions on them.
        let request = DescribeLogDirsRequest { topics: Some(Vec::new()) };
        let asked = VersionedRequest::newest(request);
        let directories = self.query_unfiltered(node, asked, describe_log_dirs::handle);
        // The report is shared between callers, and this node's own list depends on the caller.
        let transactions = async {
            if node == self.broker.node_id {
                Vec::new()
            } else {
                self.open_transactions(node).await
            }
        };
        let noticed = async {
            let told: Option<NodeObservations> = self.observed(node, OBSERVATIONS_KEY).await;
            told.map(|it: NodeObservations| it.received(WallClock.now()))
        };
        let (directories, transactions, noticed) = tokio::join!(directories, transactions, noticed);
        Some(NodeReport {
            directories: directories.ok()?.results,
            noticed: noticed.unwrap_or_default(),
            open_transactions: transactions,
        })
    }

    /// The ids of a coordinator's transactions that have been open for minutes.
    async fn open_transactions(&self, node: NodeId) -> Vec<Text> {
        let request = VersionedRequest::newest(ListTransactionsRequest {
            state_filters: TransactionState::OPEN.map(|state| state.name().into()).to_vec(),
            duration_filter: i64::try_from(LONG_TRANSACTION.as_millis()).unwrap_or(i64::MAX),
            ..Default::default()
        });
        let listed = self.query_unfiltered(node, request, list_transactions::handle).await;
        let open = listed.map(|listed| listed.transaction_states).unwrap_or_default();
        open.into_iter().map(|one| one.transactional_id).collect()
    }

    /// What a broker has observed, not filtered for the caller. None if it does not respond, or is
    /// too old.
    pub async fn observed<T: DeserializeOwned>(&self, node: NodeId, key: &str) -> Option<T> {
        if node == self.broker.node_id {
            let observed = describe_configs::observation(&self.broker, key)?;
            return serde_json::from_str(&observed).ok();
        }
        let resource = DescribeConfigsResource {
            resource_type: BROKER,
            resource_name: node.to_string().into(),
            configuration_keys: Some(vec![key.into()]),
        };
        let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
        let asked = VersionedRequest::newest(request);
        let answer = self.query_unfiltered(node, asked, describe_configs::handle).await.ok()?;
        let parts = answer.results.into_iter().flat_map(|result| result.configs);
        let text: String = parts.filter_map(|part| Some(part.value?.to_string())).collect();
        serde_json::from_str(&text).ok()
    }

    /// Returns the status of the metadata quorum; `None` if no leader responds in time.
    pub async fn known_quorum(&self, patience: Duration) -> Option<Arc<QuorumStatus>> {
        let at = self.clone();
        let asked = self.nodes.quorum.ask((), patience, move || {
            let at = at.clone();
            async move { at.quorum_status().await.ok() }
        });
        let last = asked.await;
        last.answer.filter(|_| last.silent_for.is_none())
    }

    /// Diagnoses the cluster, waiting at most `patience` for other nodes to respond.
    ///
    /// # Errors
    /// If the caller is not authorized to describe the cluster.
    pub async fn diagnose(&self, patience: Duration) -> Result<Diagnosis, Failure> {
        self.check(
            RequestedApi::Http("/v3/clusters/{cluster_id}/health"),
            (AclOperation::Describe, AclResource::Cluster),
        )?;
        let open_here = timeout(patience, self.open_transactions(self.broker.node_id));
        let (heard, quorum, open_here) =
            tokio::join!(self.query_brokers(patience), self.known_quorum(patience), open_here);
        let heard = heard?;
        let mut examination = self.examine_partitions(&heard.missed);
        if !self.broker.config.process_roles.broker {
            self.examine_disks(&mut examination);
        }
        for (node, directory) in heard.directories() {
            if directory.error_code == ErrorCode::KAFKA_STORAGE_ERROR {
                examination.note_offline_directory(node, &directory.log_dir);
            } else if let Some(space) = space(directory) {
                examination.check_disk(node, &directory.log_dir, space);
            }
        }
        let may_know = |name: ObservedName<'_>| {
            self.may_see(match name {
                ObservedName::Topic(topic) => AclResource::Topic(topic),
                ObservedName::Group(group) => AclResource::Group(group),
            })
        };
        let mut open_transactions: Vec<_> =
            open_here.unwrap_or_default().iter().map(ToString::to_string).collect();
        for (node, report) in &heard.reports {
            examination.note_observations(*node, &report.noticed, may_know);
            let open = report.open_transactions.iter();
            let known = open.filter(|id| self.may_see(AclResource::TransactionalId(id)));
            open_transactions.extend(known.map(ToString::to_string));
        }
        examination.note_open_transactions(open_transactions);
        // Without a leader of the quorum, the other findings are still reported.
        let mut diagnosis = examination.diagnose(&heard.missed, quorum.as_deref());
        // Causes are free text, which may name other topics.
        let mut view = self.visibility();
        let findings = diagnosis.findings.iter_mut().chain(&mut diagnosis.warnings);
        for item in findings.flat_map(|finding| &mut finding.which) {
            *item = view.redact(item);
        }
        Ok(diagnosis)
    }

    /// Examines all partitions in this node's metadata. Topics that the caller may not describe are
    /// counted but not named.
    fn examine_partitions(&self, missed: &UnavailableBrokers) -> ClusterHealthCheck {
        let image = self.broker.metadata.image_owned();
        let resolver = self.broker.resolver(&image);
        let active_brokers = image.brokers().filter(|broker| !broker.fenced).count();
        let is_silent = |id: NodeId| missed.silent.iter().any(|broker| broker.node_id == id);
        let mut examination = ClusterHealthCheck::default();
        for topic in image.topics() {
            let may_know = self.may_see(AclResource::Topic(topic.name()));
            let name = may_know.then_some(&**topic.name());
            let min_in_sync = resolver.topic(topic.name(), topic_keys::MIN_INSYNC_REPLICAS);
            let mut fewest = usize::MAX;
            for (index, partition) in topic.partitions() {
                // Without a majority of controllers, no other broker takes over from an
                // unresponsive leader.
                let has_leader = self.broker.is_leader_available(&image, partition.leader)
                    && !is_silent(partition.leader);
                let standing =
                    PartitionHealth { has_leader, ..PartitionHealth::of(partition, min_in_sync) };
                examination.check_partition(name, index, &standing);
                let replicas = ReplicaPlacement {
                    all: &partition.replicas,
                    adding: &partition.adding_replicas,
                    in_sync: &partition.isr,
                    leader: partition.leader,
                };
                examination.check_replicas(name, index, &replicas);
                fewest = fewest.min(partition.replicas.len());
            }
            examination.check_replication_factor(name, fewest, active_brokers);
        }
        examination
    }
}

/// Returns the free space of a directory's volume, if the broker reports it.
fn space(directory: &DescribeLogDirsResult) -> Option<DiskSpace> {
    Some(DiskSpace {
        total_bytes: u64::try_from(directory.total_bytes).ok()?,
        usable_bytes: u64::try_from(directory.usable_bytes).ok()?,
    })
}

/// Reports what is wrong with the cluster and how to fix it.
///
/// Any node can serve this request. It queries every broker and the leader of the metadata quorum,
/// and reports those that do not respond within 1.5 seconds.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/health", operation_id = "getClusterHealth",
    tag = "Clusters", params(ClusterPath),
    responses((status = 200, description = "The findings.", body = Diagnosis), Failure))]
pub async fn health(at: ClusterRequest<ClusterPath>) -> Result<Json<Diagnosis>, Failure> {
    Ok(Json(at.diagnose(BROKER_TIMEOUT).await?))
}
