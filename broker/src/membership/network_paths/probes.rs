//! Runs rounds of probes to other brokers.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use milena_cluster::liveness::{PATH_PROBE_TIMEOUT, ProbeRound};
use milena_protocol::ids::NodeId;
use milena_replication::peers::{BrokerConnectionPool, BrokerConnector};
use milena_reports::status::query_over;
use milena_runtime::system::tasks;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::controller::network_status::PathProbeQuery;

/// The number of connections to each broker that a round compares.
const CONNECTIONS: usize = 3;

/// Its connections close when it is dropped and its rounds have ended.
pub(super) struct PathProber {
    pools: [BrokerConnectionPool; CONNECTIONS],
    running: BTreeMap<NodeId, JoinHandle<ProbeRound>>,
}

impl PathProber {
    pub(super) fn new(connector: &BrokerConnector) -> Self {
        let pools = std::array::from_fn(|_| BrokerConnectionPool::new(connector.clone()));
        Self { pools, running: BTreeMap::new() }
    }

    pub(super) fn start_round(&mut self, peer: NodeId, query: &PathProbeQuery) {
        let deadline = Instant::now() + PATH_PROBE_TIMEOUT;
        let probes = self.pools.clone().map(|pool| probe(pool, peer, query.clone(), deadline));
        let round = async move {
            let durations: Vec<_> = join_all(probes).await.into_iter().flatten().collect();
            if durations.is_empty() {
                // If the broker's process has exited, it is fenced by then.
                sleep_until(deadline).await;
            }
            ProbeRound::of(&durations)
        };
        self.running.insert(peer, tasks::spawn(round));
    }

    /// Takes the results of the rounds that have ended, without waiting for the others.
    pub(super) async fn take_results(&mut self) -> Vec<(NodeId, ProbeRound)> {
        let mut results = Vec::new();
        for (peer, task) in std::mem::take(&mut self.running) {
            if task.is_finished() {
                results.push((peer, task.await.unwrap_or(ProbeRound::Even)));
            } else {
                self.running.insert(peer, task);
            }
        }
        results
    }
}

/// Returns the time from the request to its response, or the whole timeout if none came. Returns
/// `None` if the connection has failed. A rejection is a response.
async fn probe(
    pool: BrokerConnectionPool,
    peer: NodeId,
    query: PathProbeQuery,
    deadline: Instant,
) -> Option<Duration> {
    // A handshake that outlasts this round serves a later one.
    let Ok(connected) = timeout_at(deadline, pool.connection_detached(peer)).await else {
        return Some(PATH_PROBE_TIMEOUT);
    };
    let (connection, sent_at) = (connected?, Instant::now());
    if timeout_at(deadline, query_over(&connection, peer, &query)).await.is_err() {
        pool.forget(peer);
        return Some(PATH_PROBE_TIMEOUT);
    }
    (!connection.is_lost()).then(|| sent_at.elapsed())
}
