//! Fills `max.connections` on every broker with the consumers of an empty topic. A broker cannot
//! close them as idle, because each awaits a response.
//!
//! With `files`, no setting changes, and `limit` must be the topology's `open-files`.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use milena_client::admin::{Admin, ConfigChange, NewTopic, Resource};
use milena_client::connection::Connection;
use milena_client::consumer::Isolation::ReadUncommitted;
use milena_protocol::api::fetch::{FetchPartition, FetchRequest};
use milena_protocol::error_code::ErrorCode;
use rustix::process::{Resource::Nofile, Rlimit, getrlimit, setrlimit};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

use crate::cluster::access::ClusterAccess;
use crate::cluster::plan::NodeId;
use crate::cluster::watch::{metadata_request, quorum_request};
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::fault::contract::{ActiveFault, Hit};
use crate::operator::fetch_request;

const TOPIC: &str = "idle";
const SETTING: &str = "max.connections";
const FETCH_WAIT_MS: i32 = 2_000;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const RECONNECT_BACKOFF: Duration = Duration::from_secs(1);
const FILL_TIMEOUT: Duration = Duration::from_secs(180);
const FILL_POLL: Duration = Duration::from_millis(50);
/// The restart of the controller causes one, and a split vote another.
const MAX_ELECTIONS: i32 = 3;

/// What the consumers of one broker have seen.
#[derive(Default)]
struct ConsumerCounts {
    /// They connect in turn, because many simultaneous SCRAM exchanges would all time out.
    turn: Mutex<()>,
    connected: AtomicUsize,
    /// Connections that the broker closed, or did not accept in time.
    rejected: AtomicUsize,
    /// A full broker can only be queried through these.
    connections: Mutex<Vec<Weak<Connection>>>,
}

struct ClusterState {
    quorum_epoch: i32,
    /// Whether every broker serves consumers, and reports all replicas in sync.
    is_in_sync: bool,
}

pub(super) fn exhaust(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let limit = hit.options.take("limit", 100)?;
    let restarts_controller = hit.options.take("restart-controller", false)?;
    let sets_limit = !hit.options.take("files", false)?;
    let maximum = getrlimit(Nofile).maximum;
    setrlimit(Nofile, Rlimit { current: maximum, maximum })?;
    // The consumers end with their runtime.
    let consumers = new_runtime()?;
    let access = deployment.access();
    let quorum = async { Admin::new(access.connect().await?).describe_quorum().await };
    let quorum = consumers.block_on(quorum)?;
    let restart =
        restarts_controller.then_some((NodeId(quorum.leader_id.0), quorum.leader_epoch.0));
    let brokers = consumers.block_on(fill_brokers(&access, limit, sets_limit))?;
    if let Some((controller, _)) = restart {
        deployment.kill(controller)?;
        deployment.restart(controller)?;
        hit.detail = format!("restarted node {}", controller.0);
    }
    let fault = ActiveFault::default().on_heal_with_detail(move |_| {
        let held: Vec<_> = brokers.iter().map(|it| it.connected.load(Ordering::Relaxed)).collect();
        let rejected: usize = brokers.iter().map(|it| it.rejected.load(Ordering::Relaxed)).sum();
        let mut detail =
            format!("consumers held {held:?} of {limit} connections, and {rejected} were rejected");
        if let Some((node, epoch)) = restart {
            detail += "; ";
            detail += &consumers.block_on(check_rejoined(&brokers, node, epoch))?;
        }
        drop(consumers);
        Ok(detail)
    });
    Ok(fault.on_recovery(|deployment| {
        new_runtime()?.block_on(async {
            let admin = Admin::new(deployment.access().connect().await?);
            let change = [ConfigChange::Delete(SETTING.into())];
            Ok(admin.alter_configs(&Resource::AllBrokers, &change, false).await?)
        })
    }))
}

/// Fails unless a restarted node is back in sync, after few elections since the quorum's `epoch`.
async fn check_rejoined(
    brokers: &[Arc<ConsumerCounts>],
    node: NodeId,
    epoch: i32,
) -> RunResult<String> {
    let state = query_brokers(brokers).await?;
    let elections = state.quorum_epoch - epoch;
    let outcome = if state.is_in_sync { "rejoined" } else { "did not rejoin" };
    let text = format!("node {} {outcome}, elections: {elections}", node.0);
    if state.is_in_sync && elections <= MAX_ELECTIONS { Ok(text) } else { Err(text.into()) }
}

/// Queries each broker through the connection of one of its consumers.
async fn query_brokers(brokers: &[Arc<ConsumerCounts>]) -> RunResult<ClusterState> {
    let (mut quorum_epoch, mut is_in_sync) = (None, true);
    for broker in brokers {
        let newest = broker.connections.lock().await.iter().rev().find_map(Weak::upgrade);
        let Some(connection) = newest else {
            is_in_sync = false;
            continue;
        };
        let (quorum, metadata) = (quorum_request(), metadata_request(TOPIC));
        let (quorum, metadata) = tokio::join!(connection.ask(&quorum), connection.ask(&metadata));
        let quorums = quorum.iter().flat_map(|it| &it.topics).flat_map(|it| &it.partitions);
        let epochs = quorums.filter(|it| it.error_code.is_none()).map(|it| it.leader_epoch.0);
        quorum_epoch = quorum_epoch.max(epochs.max());
        is_in_sync &= metadata.is_ok_and(|response| {
            let mut partitions = response.topics.iter().flat_map(|it| &it.partitions);
            partitions.all(|it| it.isr_nodes.len() == it.replica_nodes.len())
        });
    }
    Ok(ClusterState {
        quorum_epoch: quorum_epoch.ok_or("no broker reaches a controller")?,
        is_in_sync,
    })
}

fn new_runtime() -> std::io::Result<Runtime> {
    Builder::new_multi_thread().worker_threads(1).enable_all().build()
}

/// Sets the limit, starts more consumers than it allows, and waits until each broker rejects one.
async fn fill_brokers(
    access: &ClusterAccess,
    limit: usize,
    sets_limit: bool,
) -> RunResult<Vec<Arc<ConsumerCounts>>> {
    let admin = Admin::new(access.connect().await?);
    let topic = NewTopic::new(TOPIC)
        .partitions(access.broker_count().try_into()?)
        .replication_factor(access.replication_factor());
    if let Some((_, Err(error))) = admin.create_topics(&[topic], false).await?.pop()
        && error.code != ErrorCode::TOPIC_ALREADY_EXISTS
    {
        return Err(format!("cannot create the topic {TOPIC}: {error}").into());
    }
    let topic = admin.client().topic(TOPIC, true).await?;
    if sets_limit {
        let change = [ConfigChange::Set(SETTING.into(), limit.to_string())];
        admin.alter_configs(&Resource::AllBrokers, &change, false).await?;
    }
    let mut brokers = Vec::new();
    for (id, broker) in &admin.client().metadata().brokers {
        // A drained broker has no consumers.
        let Some(held) = topic.partitions.iter().find(|it| it.replicas.contains(id)) else {
            continue;
        };
        let partitions = vec![FetchPartition { partition: held.index, ..Default::default() }];
        let request = fetch_request((TOPIC, topic.id), partitions, ReadUncommitted, FETCH_WAIT_MS);
        let counts = Arc::<ConsumerCounts>::default();
        for _ in 0..=limit {
            let address = broker.address.clone();
            tokio::spawn(consume(access.clone(), address, request.clone(), Arc::clone(&counts)));
        }
        brokers.push(counts);
    }
    let counts = brokers.iter().flat_map(|it| [&it.connected, &it.rejected]);
    let filled = async move {
        while counts.clone().any(|count| count.load(Ordering::Relaxed) == 0) {
            sleep(FILL_POLL).await;
        }
    };
    timeout(FILL_TIMEOUT, filled).await.or(Err("a broker accepts all consumers, or none"))?;
    Ok(brokers)
}

async fn consume(
    access: ClusterAccess,
    address: String,
    request: FetchRequest,
    counts: Arc<ConsumerCounts>,
) {
    loop {
        let turn = counts.turn.lock().await;
        let opened = timeout(CONNECT_TIMEOUT, access.open(&address)).await;
        drop(turn);
        // A full broker authenticates a client too, to find out whether it is a node.
        let metadata = metadata_request(TOPIC);
        if let Ok(Ok(connection)) = opened
            && matches!(timeout(CONNECT_TIMEOUT, connection.ask(&metadata)).await, Ok(Ok(_)))
        {
            let connection = Arc::new(connection);
            counts.connections.lock().await.push(Arc::downgrade(&connection));
            counts.connected.fetch_add(1, Ordering::Relaxed);
            while let Ok(response) = connection.ask(&request).await {
                let mut partitions = response.responses.iter().flat_map(|it| &it.partitions);
                if !partitions.any(|partition| partition.error_code.is_none()) {
                    sleep(RECONNECT_BACKOFF).await;
                }
            }
            counts.connected.fetch_sub(1, Ordering::Relaxed);
        }
        counts.rejected.fetch_add(1, Ordering::Relaxed);
        sleep(RECONNECT_BACKOFF).await;
    }
}
