//! `milena cluster info`: shows the brokers, the metadata quorum and the features.

use std::collections::BTreeMap;
use std::io::Write;

use clap::Args;
use milena_admin::brokers::query_each_broker;
use milena_client::admin::{Admin, ClusterDescription, DescribedBroker, QuorumStatus};
use milena_client::error::ClientError;
use milena_protocol::ids::NodeId;
use serde_json::{Value, json};

use super::{features, quorum};
use crate::connect::{Connect, block_on};
use crate::outage::{self, ControllerOutage, await_controller};
use crate::output::{CliResult, counted, format_bytes, format_count, write_json};
use crate::table::Table;

/// The arguments of `milena cluster info`.
#[derive(Args, Clone, Debug)]
pub struct Info {
    #[command(flatten)]
    connect: Connect,
    /// Prints JSON.
    #[arg(long)]
    json: bool,
}

pub fn run(info: &Info, out: &mut impl Write) -> CliResult {
    let report = block_on(ClusterReport::fetch(&info.connect))?;
    if info.json { Ok(write_json(&report.json(), out)?) } else { report.write(out) }
}

/// The partition counts and data size of one broker.
#[derive(Default)]
struct BrokerUsageSummary {
    leaders: usize,
    replicas: usize,
    /// `None` if the broker does not respond.
    bytes: Option<i64>,
}

struct ClusterReport {
    cluster: ClusterDescription,
    /// `None` if the broker does not report it.
    quorum: Result<Option<QuorumStatus>, ControllerOutage>,
    topics: usize,
    partitions: usize,
    leaderless: usize,
    under_replicated: usize,
    /// The number of partitions being reassigned; `None` if the broker does not report it.
    moving: Option<usize>,
    loads: BTreeMap<NodeId, BrokerUsageSummary>,
    /// Unfenced brokers that do not respond.
    silent: Vec<NodeId>,
}

impl ClusterReport {
    async fn fetch(connect: &Connect) -> CliResult<Self> {
        let admin = connect.admin().await?;
        let cluster = admin.describe_cluster().await?;
        let topics = admin.list_topics().await?;
        // Use separate connections, because a request that the broker delays blocks all later ones
        // on its connection.
        let apart = Admin::new(admin.client().apart());
        let (sizes, (quorum, moving)) =
            tokio::join!(sizes(&apart, &cluster), of_the_leader(&admin));
        let (bytes, silent) = sizes?;
        let mut loads: BTreeMap<NodeId, BrokerUsageSummary> = BTreeMap::new();
        for (node_id, bytes) in bytes {
            loads.insert(
                node_id,
                BrokerUsageSummary { bytes: Some(bytes), ..BrokerUsageSummary::default() },
            );
        }
        let partitions = || topics.iter().flat_map(|topic| &topic.partitions);
        for partition in partitions() {
            if let Some(leader) = partition.leader {
                loads.entry(leader).or_default().leaders += 1;
            }
            for replica in &partition.replicas {
                loads.entry(*replica).or_default().replicas += 1;
            }
        }
        Ok(Self {
            quorum,
            moving,
            topics: topics.len(),
            partitions: partitions().count(),
            leaderless: partitions().filter(|one| one.leader.is_none()).count(),
            under_replicated: partitions().filter(|one| one.isr.len() < one.replicas.len()).count(),
            loads,
            silent,
            cluster,
        })
    }

    fn quorum(&self) -> Option<&QuorumStatus> {
        self.quorum.as_ref().ok()?.as_ref()
    }

    /// Returns the active controller. Kafka's metadata names an arbitrary broker as controller, so
    /// the quorum leader is used instead.
    fn controller(&self) -> Option<NodeId> {
        self.quorum().map(|quorum| quorum.leader_id)
    }

    fn write(&self, out: &mut impl Write) -> CliResult {
        let absent = if self.quorum.is_ok() { "not reported" } else { "none" };
        let controller = self.controller().map_or(absent.to_owned(), |id| id.to_string());
        writeln!(out, "cluster     {}", self.cluster.cluster_id)?;
        writeln!(out, "controller  {controller}")?;
        writeln!(
            out,
            "topics      {} with {}, {} without a leader, {} under-replicated",
            format_count(self.topics as i64),
            counted(self.partitions, "partition"),
            self.leaderless,
            self.under_replicated
        )?;
        if let Some(moving) = self.moving.filter(|count| *count > 0) {
            writeln!(out, "reassigning {}", counted(moving, "partition"))?;
        }
        let mut brokers =
            Table::new(&[">BROKER", "ADDRESS", "RACK", "STATE", ">LEADS", ">REPLICAS", ">SIZE"]);
        for broker in &self.cluster.brokers {
            let load = self.loads.get(&broker.node_id);
            brokers.row([
                broker.node_id.to_string(),
                broker.address.clone(),
                broker.rack.clone().unwrap_or_else(|| "–".to_owned()),
                self.state(broker).to_owned(),
                load.map_or(0, |load| load.leaders).to_string(),
                load.map_or(0, |load| load.replicas).to_string(),
                format_bytes(load.and_then(|load| load.bytes).unwrap_or(-1)),
            ]);
        }
        writeln!(out)?;
        brokers.write("", out)?;
        writeln!(out)?;
        match &self.quorum {
            Ok(Some(quorum)) => quorum::write(quorum, out)?,
            Ok(None) => writeln!(out, "quorum      not reported by this broker")?,
            Err(outage) => {
                writeln!(out, "quorum      {outage}\n        the values above may be outdated")?
            }
        }
        if self.cluster.features.is_empty() {
            return Ok(());
        }
        writeln!(out)?;
        features::write(&self.cluster.features, out)
    }

    fn state(&self, broker: &DescribedBroker) -> &'static str {
        match (broker.is_fenced, self.silent.contains(&broker.node_id)) {
            (true, _) => "fenced",
            (false, true) => "no response",
            (false, false) => "active",
        }
    }

    fn json(&self) -> Value {
        let load = |node: NodeId| self.loads.get(&node);
        json!({
            "cluster_id": self.cluster.cluster_id,
            "controller_id": self.controller().map(|id| id.0),
            "topics": self.topics,
            "partitions": self.partitions,
            "leaderless_partitions": self.leaderless,
            "under_replicated_partitions": self.under_replicated,
            "brokers": self.cluster.brokers.iter().map(|broker| json!({
                "id": broker.node_id.0,
                "address": broker.address,
                "rack": broker.rack,
                "is_fenced": broker.is_fenced,
                "answers": !broker.is_fenced && !self.silent.contains(&broker.node_id),
                "leaders": load(broker.node_id).map_or(0, |load| load.leaders),
                "replicas": load(broker.node_id).map_or(0, |load| load.replicas),
                "bytes": load(broker.node_id).and_then(|load| load.bytes),
            })).collect::<Vec<_>>(),
            "quorum": self.quorum().map(quorum::json),
            "reassignments": self.moving,
            "features": features::features_json(&self.cluster.features),
        })
    }
}

/// Returns the size of each broker's replicas in bytes, and the brokers that do not respond.
async fn sizes(
    admin: &Admin,
    cluster: &ClusterDescription,
) -> CliResult<(Vec<(NodeId, i64)>, Vec<NodeId>)> {
    let active = cluster.brokers.iter().filter(|broker| !broker.is_fenced);
    let size = async |node_id| match admin.describe_log_dirs(node_id).await {
        Ok(directories) => {
            let replicas = directories.iter().flat_map(|one| &one.replicas);
            Ok(Some(replicas.map(|replica| replica.bytes).sum()))
        }
        // The broker reported a failed disk or denied the request, so it is alive.
        Err(ClientError::Refused { .. }) => Ok(None),
        Err(error) => Err(error),
    };
    let parts = query_each_broker(active.map(|broker| broker.node_id), size).await?;
    let told = parts.responses.into_iter().filter_map(|(node_id, bytes)| Some((node_id, bytes?)));
    Ok((told.collect(), parts.failures.into_iter().map(|(node_id, _)| node_id).collect()))
}

/// Fetches the state that only the leader of the metadata quorum has: the quorum status and the
/// number of reassignments.
async fn of_the_leader(
    admin: &Admin,
) -> (Result<Option<QuorumStatus>, ControllerOutage>, Option<usize>) {
    let quorum = outage::quorum(admin).await;
    if quorum.is_err() {
        return (quorum, None);
    }
    let moves = await_controller(admin, admin.reassignments()).await;
    (quorum, moves.ok().map(|moves| moves.len()))
}
