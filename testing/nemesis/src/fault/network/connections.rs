//! Fills `max.connections` on every broker with the consumers of an empty topic. A broker cannot
//! close them as idle, because each awaits a response.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use milena_client::admin::{Admin, ConfigChange, NewTopic, Resource};
use milena_client::consumer::Isolation::ReadUncommitted;
use milena_protocol::api::fetch::{FetchPartition, FetchRequest};
use milena_protocol::error_code::ErrorCode;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

use crate::cluster::access::ClusterAccess;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::fault::contract::{ActiveFault, Hit};
use crate::operator::fetch_request;

const TOPIC: &str = "idle";
const SETTING: &str = "max.connections";
const FETCH_WAIT_MS: i32 = 2_000;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const RECONNECT_BACKOFF: Duration = Duration::from_secs(1);
const FILL_TIMEOUT: Duration = Duration::from_secs(60);
const FILL_POLL: Duration = Duration::from_millis(50);

/// What the consumers of one broker have seen.
#[derive(Default)]
struct ConsumerCounts {
    /// They connect in turn, because many simultaneous SCRAM exchanges would all time out.
    turn: Mutex<()>,
    connected: AtomicUsize,
    /// Connections that the broker closed, or did not accept in time.
    rejected: AtomicUsize,
}

pub(super) fn exhaust(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let limit = hit.options.take("limit", 100)?;
    let restarts_controller = hit.options.take("restart-controller", false)?;
    // The consumers end with their runtime.
    let consumers = new_runtime()?;
    let brokers = consumers.block_on(fill_brokers(&deployment.access(), limit))?;
    if let Some(controller) = hit.controller.filter(|_| restarts_controller) {
        deployment.kill(controller)?;
        deployment.restart(controller)?;
        hit.detail = format!("restarted node {}", controller.0);
    }
    let fault = ActiveFault::default().on_heal_with_detail(move |_| {
        let held: Vec<_> = brokers.iter().map(|it| it.connected.load(Ordering::Relaxed)).collect();
        let rejected: usize = brokers.iter().map(|it| it.rejected.load(Ordering::Relaxed)).sum();
        drop(consumers);
        Ok(format!("consumers held {held:?} of {limit} connections, and {rejected} were rejected"))
    });
    Ok(fault.on_recovery(|deployment| {
        new_runtime()?.block_on(async {
            let admin = Admin::new(deployment.access().connect().await?);
            let change = [ConfigChange::Delete(SETTING.into())];
            Ok(admin.alter_configs(&Resource::AllBrokers, &change, false).await?)
        })
    }))
}

fn new_runtime() -> std::io::Result<Runtime> {
    Builder::new_multi_thread().worker_threads(1).enable_all().build()
}

/// Sets the limit, starts more consumers than it allows, and waits until each broker rejects one.
async fn fill_brokers(access: &ClusterAccess, limit: usize) -> RunResult<Vec<Arc<ConsumerCounts>>> {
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
    let change = [ConfigChange::Set(SETTING.into(), limit.to_string())];
    admin.alter_configs(&Resource::AllBrokers, &change, false).await?;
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
        if let Ok(Ok(connection)) = opened {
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
