//! Collects the brokers' loads, plans a round of the balancer with them, and reports both.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use milena_cluster::balance::{
    BalanceInput, BalanceRound, BalanceWatch, BrokerLoad, ReplicaLoad, ledger,
};
use milena_cluster::configs::ConfigResolver;
use milena_cluster::time::ClockReading;
use milena_protocol::ids::NodeId;
use milena_reports::balance::BalanceReport;
use milena_reports::health::RESPONSE_TIMEOUT;
use milena_reports::status::{self, StatusKind, StatusQuery};
use milena_runtime::security::{AclResource, Visibility};
use milena_runtime::system::blocking;
use milena_runtime::system::clock::WallClock;
use milena_storage::SpaceState;
use tokio::time::timeout;

use super::state::Balancer;

pub struct LoadQuery;

impl StatusQuery for LoadQuery {
    const KIND: StatusKind = StatusKind::Load;
    milena_reports::json_report!(BrokerLoad);
}

/// A round of the balancer, with what it was based on.
pub struct PlannedRound {
    pub round: BalanceRound,
    /// This node's watch, with the progress of the moves.
    pub watch: BalanceWatch,
    /// The rate at which each broker copies, in bytes per second.
    pub copy_rate: u64,
}

pub fn own_load(balancer: &Balancer) -> BrokerLoad {
    let is_degraded = balancer.controller.disks().hold_of(balancer.node_id).is_some();
    let online = balancer.replicas.directories().iter().filter(|it| !it.is_offline());
    let pauses_copies = online.map(|it| it.space().copy_bytes()).max() == Some(0);
    let mut load = BrokerLoad { is_degraded, pauses_copies, ..BrokerLoad::default() };
    for usage in balancer.replicas.directories().iter().map(|directory| directory.usage()) {
        if let Some(space) = usage.space.filter(|_| usage.offline_reason.is_none()) {
            load.total_bytes += space.capacity_bytes();
            load.free_bytes += space.usable_bytes;
        }
    }
    for directory in balancer.replicas.directories() {
        if directory.space().state != SpaceState::Fine && !directory.is_offline() {
            load.short_directories.insert(directory.id().to_string());
        }
    }
    let partitions = balancer.replicas.all();
    let rates = balancer.rates.lock();
    for topic in partitions.chunk_by(|one, next| one.topic_id() == next.topic_id()) {
        let of_topic = load.replicas.entry(topic[0].topic().to_string()).or_default();
        for partition in topic {
            let (bytes, rate) = (partition.reader().size_bytes(), rates.get(&partition.key()));
            of_topic.insert(partition.index().0, ReplicaLoad(bytes, rate.copied()));
        }
    }
    load
}

async fn load_of(balancer: &Balancer, node: NodeId) -> Option<(NodeId, BrokerLoad)> {
    if node == balancer.node_id {
        return Some((node, own_load(balancer)));
    }
    let query = async {
        let connection = balancer.connections.connection(node).await?;
        status::query_over(&connection, node, &LoadQuery).await.ok()?
    };
    Some((node, timeout(RESPONSE_TIMEOUT, query).await.ok()??))
}

/// Plans a round. `earlier` is the watch of the previous one. Returns `None` at shutdown.
pub async fn plan_round(
    balancer: &Balancer,
    earlier: BalanceWatch,
    is_thorough: bool,
) -> Option<PlannedRound> {
    let _turn = balancer.planning.lock().await;
    let image = balancer.metadata.image_owned();
    let live = image.brokers().filter(|it| !it.fenced).map(|it| load_of(balancer, it.id));
    let loads: BTreeMap<_, _> = join_all(live).await.into_iter().flatten().collect();
    // The queries may have taken seconds.
    let image = balancer.metadata.image_owned();
    let now = ClockReading { instant: balancer.clock.now(), wall: WallClock.now() };
    let mut watch = {
        let mut shared = balancer.watch.lock();
        shared.observe(&image, now.instant);
        shared.clone().with_progress_of(earlier)
    };
    let (node, static_values) = (balancer.node_id, balancer.static_values.clone());
    let planning = blocking::spawn(move || {
        let resolver = ConfigResolver { node, static_values: &static_values, image: &image };
        let input = BalanceInput { resolver, loads: &loads, now };
        let round = BalanceRound::new(&input, &mut watch, is_thorough);
        PlannedRound { round, watch, copy_rate: ledger::copy_rate(&resolver).unsigned_abs() }
    });
    planning.await.ok()
}

/// Reports what a requested run would do, not filtered for any caller.
pub async fn balance_report(balancer: &Balancer) -> Option<BalanceReport> {
    let planned = plan_round(balancer, BalanceWatch::default(), true).await?;
    Some(BalanceReport::of(&planned.round, planned.copy_rate))
}

/// Removes the moves and the pins of hidden topics. They still count in the totals.
pub fn hide_in_balance(view: &Visibility<'_>, report: &mut BalanceReport) {
    report.moves.retain(|step| view.sees(AclResource::Topic(&step.topic_name)));
    report.pinned_topics.retain(|topic| view.sees(AclResource::Topic(topic)));
}
