//! Collects the brokers' loads, and plans a round of the balancer with them.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use milena_admin::balance::BalanceReport;
use milena_admin::health::RESPONSE_TIMEOUT;
use milena_admin::status::{self, StatusKind, StatusQuery};
use milena_cluster::balance::{
    BalanceInput, BalanceRound, BalanceWatch, BrokerLoad, ReplicaLoad, ledger,
};
use milena_cluster::configs::ConfigResolver;
use milena_cluster::time::ClockReading;
use milena_protocol::ids::NodeId;
use tokio::time::timeout;

use crate::broker::Broker;
use crate::system::blocking;

/// Requests a broker's load.
pub struct LoadQuery;

impl StatusQuery for LoadQuery {
    const KIND: StatusKind = StatusKind::Load;
    type Report = BrokerLoad;
}

/// A round of the balancer, with what it was based on.
pub struct PlannedRound {
    pub round: BalanceRound,
    /// This node's watch, with the progress of the moves.
    pub watch: BalanceWatch,
    /// The rate at which each broker copies, in bytes per second.
    pub copy_rate: u64,
}

/// Describes this broker's disks and replicas.
pub fn own_load(broker: &Broker) -> BrokerLoad {
    let mut load = BrokerLoad::default();
    for usage in broker.replicas.directories().iter().map(|directory| directory.usage()) {
        if let Some(space) = usage.space.filter(|_| usage.offline_reason.is_none()) {
            load.total_bytes += space.total_bytes;
            load.free_bytes += space.usable_bytes;
        }
    }
    let partitions = broker.replicas.all();
    let rates = broker.balancer.rates.lock();
    for partition in partitions {
        let rate = rates.get(&partition.key()).copied();
        let of_topic = load.replicas.entry(partition.topic().to_string()).or_default();
        of_topic.insert(partition.index().0, ReplicaLoad(partition.reader().size_bytes(), rate));
    }
    load
}

async fn load_of(broker: &Broker, node: NodeId) -> Option<(NodeId, BrokerLoad)> {
    if node == broker.node_id {
        return Some((node, own_load(broker)));
    }
    let pool = broker.balancer.connections.get_or_init(|| broker.peers.questions.apart());
    let query = async {
        let connection = pool.connection(node).await?;
        status::query_over(&connection, node, &LoadQuery).await.ok()?
    };
    Some((node, timeout(RESPONSE_TIMEOUT, query).await.ok()??))
}

/// Plans a round. `earlier` is the watch of the previous one. Returns `None` at shutdown.
pub async fn plan_round(
    broker: &Broker,
    earlier: BalanceWatch,
    is_thorough: bool,
) -> Option<PlannedRound> {
    let _turn = broker.balancer.planning.lock().await;
    let image = broker.metadata.image_owned();
    let live = image.brokers().filter(|it| !it.fenced).map(|it| load_of(broker, it.id));
    let loads: BTreeMap<_, _> = join_all(live).await.into_iter().flatten().collect();
    // The queries may have taken seconds.
    let image = broker.metadata.image_owned();
    let now = ClockReading { instant: broker.balancer.clock.now(), wall: broker.clock.now() };
    let mut watch = {
        let mut shared = broker.balancer.watch.lock();
        shared.observe(&image, now.instant);
        shared.clone().with_progress_of(earlier)
    };
    let (node, static_values) = (broker.node_id, broker.config.static_values().clone());
    let planning = blocking::spawn(move || {
        let resolver = ConfigResolver { node, static_values: &static_values, image: &image };
        let input = BalanceInput { resolver, loads: &loads, now };
        let round = BalanceRound::new(&input, &mut watch, is_thorough);
        PlannedRound { round, watch, copy_rate: ledger::copy_rate(&resolver).unsigned_abs() }
    });
    planning.await.ok()
}

/// Reports what a requested run would do, not filtered for any caller.
pub async fn balance_report(broker: &Broker) -> Option<BalanceReport> {
    let planned = plan_round(broker, BalanceWatch::default(), true).await?;
    Some(BalanceReport::of(&planned.round, planned.copy_rate))
}
