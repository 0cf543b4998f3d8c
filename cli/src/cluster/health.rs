//! `milena cluster health`: reports problems and how to fix them. Fails if there are any, so that a
//! script can wait for a healthy cluster.

use std::collections::BTreeMap;
use std::io::Write;
use std::time::Duration;

use clap::Args;
use futures_util::future::join_all;
use milena_client::admin::{
    Admin, ClusterDescription, DescribedBroker, LogDirStatus, QuorumStatus, Reassignment,
    TransactionFilter,
};
use milena_client::error::ClientError;
use milena_client::metadata::Topic;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, PartitionIndex};
use milena_storage::disk::DiskSpace;
use serde::Serialize;
use tokio::time::timeout;

use crate::connect::{Connect, block_on};
use crate::observations::observations;
use crate::output::{CliError, counted, write_json};
use milena_admin::health::{
    ClusterHealthCheck, Diagnosis, ExpectedCount, Finding, LONG_TRANSACTION, NodeObservations,
    PartitionHealth, ReplicaPlacement, UnavailableBroker, UnavailableBrokers, active_voters,
};
use milena_broker::api::takes_connections;
use milena_cluster::transaction::TransactionState;

/// The maximum number of topics in one request for settings.
const TOPICS_AT_ONCE: usize = 500;
/// The maximum number of affected items listed for a finding.
const MAX_LISTED_ITEMS: usize = 5;
/// The setting for how many in-sync replicas a write needs.
const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";
/// The timeout for a response from a broker or from the leader of the metadata quorum.
const BROKER_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a process may take to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// The arguments of `milena cluster health`.
#[derive(Args, Clone, Debug)]
pub struct Health {
    #[command(flatten)]
    connect: Connect,
    /// Fails if fewer than N brokers are active, so that a script can wait until the cluster is
    /// complete.
    #[arg(long, value_name = "N")]
    brokers: Option<usize>,
    /// Fails if fewer than N voters of the metadata quorum are active.
    #[arg(long, value_name = "N")]
    voters: Option<usize>,
    /// Prints JSON.
    #[arg(long)]
    json: bool,
}

pub fn run(arguments: &Health, out: &mut impl Write) -> Result<(), CliError> {
    let seen = block_on(HealthSnapshot::ask(&arguments.connect))?;
    let mut diagnosis = seen.diagnosis();
    for expected in seen.expected(arguments) {
        diagnosis.require_count(&expected);
    }
    let report = seen.report(&diagnosis);
    if arguments.json {
        write_json(&report, out)?;
    } else {
        report.write(out)?;
    }
    if diagnosis.healthy { Ok(()) } else { Err(CliError::PartialFailure) }
}

/// The output of the command.
#[derive(Serialize)]
struct HealthReport<'a> {
    /// The number of brokers, including fenced ones.
    brokers: usize,
    /// The number of voters of the metadata quorum; 0 if the brokers do not report them.
    voters: usize,
    partitions: usize,
    #[serde(flatten)]
    diagnosis: &'a Diagnosis,
}

/// The cluster state to diagnose.
struct HealthSnapshot {
    cluster: ClusterDescription,
    quorum: Option<QuorumStatus>,
    /// The number of voters; 0 if the brokers do not report them.
    voters: usize,
    topics: Vec<std::sync::Arc<Topic>>,
    min_insync: BTreeMap<String, usize>,
    /// Partitions that are being reassigned, with their new replicas.
    adding: BTreeMap<(String, PartitionIndex), Vec<NodeId>>,
    /// The log directories of the brokers that respond.
    directories: Vec<(NodeId, LogDirStatus)>,
    /// The observations that each broker reports about itself.
    observations: Vec<(NodeId, NodeObservations)>,
    /// Unfenced brokers that do not respond.
    silent: Vec<NodeId>,
    /// Fenced brokers whose process accepts connections.
    running: Vec<NodeId>,
    /// The ids of long-running open transactions.
    open_transactions: Vec<String>,
}

impl HealthSnapshot {
    async fn ask(connect: &Connect) -> Result<Self, CliError> {
        let admin = Admin::new(connect.client().await?);
        let topics = admin.list_topics().await?;
        let names: Vec<&str> = topics.iter().map(|topic| &*topic.name).collect();
        let mut min_insync = BTreeMap::new();
        for names in names.chunks(TOPICS_AT_ONCE) {
            let values = admin.topics_setting(names, MIN_INSYNC_REPLICAS).await?;
            let read = |(name, value): (String, String)| Some((name, value.parse().ok()?));
            min_insync.extend(values.into_iter().filter_map(read));
        }
        let cluster = admin.describe_cluster().await?;
        // Use separate connections, because a request that the broker delays blocks all later ones
        // on its connection.
        let apart = Admin::new(admin.client().apart());
        let noticed =
            async { (open_transactions(&apart).await, observations(&apart, &cluster).await) };
        let (answers, of_the_leader, noticed, running) = tokio::join!(
            directories(&apart, &cluster),
            of_the_leader(&admin),
            noticed,
            running(&cluster)
        );
        let ((directories, silent), (open_transactions, observations)) = (answers, noticed);
        let (quorum, moves) = of_the_leader?;
        let voters = match &quorum {
            Some(quorum) => quorum.voters.len(),
            None => count_known_voters(&admin).await,
        };
        let moved = |one: Reassignment| ((one.topic, one.partition), one.adding);
        let adding = moves.into_iter().map(moved).collect();
        Ok(Self {
            cluster,
            quorum,
            voters,
            topics,
            min_insync,
            adding,
            directories,
            observations,
            silent,
            running,
            open_transactions,
        })
    }

    fn diagnosis(&self) -> Diagnosis {
        let mut examination = ClusterHealthCheck::default();
        examination.note_open_transactions(self.open_transactions.clone());
        let active = self.cluster.brokers.iter().filter(|broker| !broker.is_fenced).count();
        for topic in &self.topics {
            let min_in_sync = self.min_insync.get(&*topic.name).copied().unwrap_or(1);
            for one in &topic.partitions {
                let place = (topic.name.to_string(), one.index);
                let adding = self.adding.get(&place);
                let leader = one.leader.filter(|leader| !self.silent.contains(leader));
                let standing = PartitionHealth {
                    has_leader: leader.is_some(),
                    replicas: one.replicas.len(),
                    adding: adding.map_or(0, Vec::len),
                    in_sync: one.isr.len(),
                    min_in_sync,
                    is_moving: adding.is_some(),
                };
                examination.check_partition(Some(&topic.name), one.index, &standing);
                let adding = adding.map(Vec::as_slice).unwrap_or_default();
                let replicas = ReplicaPlacement {
                    all: &one.replicas,
                    adding,
                    in_sync: &one.isr,
                    leader: leader.unwrap_or(NodeId::NONE),
                };
                examination.check_replicas(Some(&topic.name), one.index, &replicas);
            }
            let copies = topic.partitions.iter().map(|partition| partition.replicas.len());
            examination.check_replication_factor(
                Some(&topic.name),
                copies.min().unwrap_or(usize::MAX),
                active,
            );
        }
        for (node, noticed) in &self.observations {
            examination.note_observations(*node, noticed, |_| true);
        }
        for (node, directory) in &self.directories {
            if directory.is_offline {
                examination.note_offline_directory(*node, &directory.path);
            } else if let Some(space) = space(directory) {
                examination.check_disk(*node, &directory.path, space);
            }
        }
        let missed = |is_missed: &dyn Fn(&DescribedBroker) -> bool| {
            let brokers = self.cluster.brokers.iter().filter(|broker| is_missed(broker));
            brokers
                .map(|broker| UnavailableBroker {
                    node_id: broker.node_id,
                    address: broker.address.clone(),
                    silent_for: None,
                    takes_connections: self.running.contains(&broker.node_id),
                })
                .collect()
        };
        let missed = UnavailableBrokers {
            fenced: missed(&|broker| broker.is_fenced),
            silent: missed(&|broker| self.silent.contains(&broker.node_id)),
        };
        examination.diagnose(&missed, self.quorum.as_ref())
    }

    /// Returns the numbers of brokers and voters that the arguments require.
    fn expected(&self, arguments: &Health) -> [ExpectedCount; 2] {
        let active = self.cluster.brokers.iter().filter(|broker| !broker.is_fenced);
        [
            ExpectedCount {
                kind: "missing brokers",
                count: arguments.brokers.unwrap_or(0),
                there: active.count(),
                advice: "start them; `milena serve --join HOST:PORT` adds new ones",
            },
            ExpectedCount {
                kind: "missing voters",
                count: arguments.voters.unwrap_or(0),
                there: self.quorum.as_ref().map_or(0, active_voters),
                advice: "nodes that join vote by themselves while fewer than three do; \
                         `milena cluster voters` shows who does, and lets others vote",
            },
        ]
    }

    fn report<'a>(&self, diagnosis: &'a Diagnosis) -> HealthReport<'a> {
        HealthReport {
            brokers: self.cluster.brokers.len(),
            voters: self.voters,
            partitions: self.topics.iter().map(|topic| topic.partitions.len()).sum(),
            diagnosis,
        }
    }
}

/// Returns the fenced brokers whose process accepts connections.
async fn running(cluster: &ClusterDescription) -> Vec<NodeId> {
    let fenced = cluster.brokers.iter().filter(|broker| broker.is_fenced);
    let asked = fenced.map(async |broker: &DescribedBroker| {
        takes_connections(&broker.address, CONNECT_TIMEOUT).await.then_some(broker.node_id)
    });
    join_all(asked).await.into_iter().flatten().collect()
}

/// Fetches the state that only the leader of the metadata quorum has: the quorum status and the
/// reassignments.
///
/// # Errors
/// If the user is not authorized to describe the cluster, which would otherwise look less healthy
/// than it is.
async fn of_the_leader(
    admin: &Admin,
) -> Result<(Option<QuorumStatus>, Vec<Reassignment>), CliError> {
    let quorum = match timeout(BROKER_TIMEOUT, admin.describe_quorum()).await {
        Ok(Ok(quorum)) => quorum,
        Ok(Err(ClientError::Refused { refused, .. }))
            if refused.code == ErrorCode::CLUSTER_AUTHORIZATION_FAILED =>
        {
            return Err(CliError::Cannot(
                "you are not authorized to see the cluster's health; an administrator can allow it \
                 with `milena acl add USER describe --cluster`"
                    .to_owned(),
            ));
        }
        _ => return Ok((None, Vec::new())),
    };
    let moves = timeout(BROKER_TIMEOUT, admin.reassignments()).await;
    Ok((Some(quorum), moves.ok().and_then(Result::ok).unwrap_or_default()))
}

/// Returns the number of voters known to one broker, or 0 if it does not report them. Works without
/// a quorum leader.
async fn count_known_voters(admin: &Admin) -> usize {
    // The broker may still be delaying a request on the connection of `admin`.
    let apart = Admin::new(admin.client().apart());
    let known = timeout(BROKER_TIMEOUT, apart.known_voters()).await;
    known.ok().and_then(Result::ok).map_or(0, |known| known.voters.len())
}

/// Returns the log directories of the brokers that respond, and the ids of those that do not.
async fn directories(
    admin: &Admin,
    cluster: &ClusterDescription,
) -> (Vec<(NodeId, LogDirStatus)>, Vec<NodeId>) {
    let active = cluster.brokers.iter().filter(|broker| !broker.is_fenced);
    let asked = active.map(|broker| async move {
        (broker.node_id, timeout(BROKER_TIMEOUT, admin.all_log_dirs(broker.node_id)).await)
    });
    let (mut directories, mut silent) = (Vec::new(), Vec::new());
    for (node_id, answer) in join_all(asked).await {
        match answer {
            Ok(Ok(own)) => directories.extend(own.into_iter().map(|one| (node_id, one))),
            // The broker denied the request, so it is alive.
            Ok(Err(ClientError::Refused { .. })) => {}
            Ok(Err(_)) | Err(_) => silent.push(node_id),
        }
    }
    (directories, silent)
}

/// Returns the free space of a directory's volume, if the broker reports it.
fn space(directory: &LogDirStatus) -> Option<DiskSpace> {
    Some(DiskSpace {
        total_bytes: u64::try_from(directory.total_bytes).ok()?,
        usable_bytes: u64::try_from(directory.usable_bytes).ok()?,
    })
}

impl HealthReport<'_> {
    fn write(&self, out: &mut impl Write) -> Result<(), CliError> {
        let Self { brokers, voters, partitions, diagnosis } = *self;
        write!(out, "{}, ", counted(brokers, "broker"))?;
        if voters > 0 {
            write!(out, "{}, ", counted(voters, "voter"))?;
        }
        let state = if diagnosis.healthy { "healthy" } else { "NOT healthy" };
        writeln!(out, "{}: {state}", counted(partitions, "partition"))?;
        for finding in &diagnosis.findings {
            writeln!(out, "\n  {}{}", finding.title(), shown(finding))?;
            writeln!(out, "    {}", finding.advice)?;
        }
        for warning in &diagnosis.warnings {
            writeln!(out, "\n  warning: {}{}", warning.title(), shown(warning))?;
            writeln!(out, "    {}", warning.advice)?;
        }
        for hint in &diagnosis.hints {
            writeln!(out, "\n  hint: {}{}", hint.title(), shown(hint))?;
            writeln!(out, "    {}", hint.advice)?;
        }
        if diagnosis.reassignments > 0 {
            let moving = counted(diagnosis.reassignments, "partition");
            writeln!(out, "\n  {moving} being reassigned")?;
        }
        if voters > 0 && voters < 3 {
            writeln!(out, "\n  {}", few_voters(voters))?;
        }
        Ok(())
    }
}

/// Returns the ids of long-running open transactions. Finds none where a broker does not respond or
/// is too old to filter by duration.
async fn open_transactions(admin: &Admin) -> Vec<String> {
    let filter = TransactionFilter {
        states: TransactionState::OPEN.map(|state| state.name().to_owned()).to_vec(),
        open_for: Some(LONG_TRANSACTION),
        ..Default::default()
    };
    let listed = timeout(BROKER_TIMEOUT, admin.list_transactions(&filter)).await;
    let listed = listed.ok().and_then(Result::ok).unwrap_or_default();
    listed.into_iter().map(|one| one.transactional_id).collect()
}

/// Describes the risk of having this few voters. It is not a finding, since small clusters do this
/// on purpose.
fn few_voters(count: usize) -> &'static str {
    if count == 1 {
        "one voter: if it fails, nothing can be changed; add two with `milena serve --join`"
    } else {
        "two voters: if either fails, nothing can be changed; add one with `milena serve --join`"
    }
}

/// Formats the first few items affected by a finding, to print after its kind.
fn shown(finding: &Finding) -> String {
    let mut shown: Vec<&str> =
        finding.which.iter().take(MAX_LISTED_ITEMS).map(String::as_str).collect();
    if shown.is_empty() {
        return String::new();
    }
    if finding.count > shown.len() {
        shown.push("…");
    }
    format!(": {}", shown.join(", ")).replace(" in 1 partitions", " in 1 partition")
}
