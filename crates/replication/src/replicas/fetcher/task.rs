//! The task of a lane: it fetches all its partitions in one request, handles the response, and
//! repeats.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::configs::broker_keys;
use milena_protocol::api::fetch::{FetchPartitionResponse, FetchReplicaState, FetchResponse};
use milena_protocol::api::node_fetch::FetchRequest;
use milena_protocol::ids::{NodeId, Offset, Timestamp};
use milena_protocol::partition::TopicIdPartition;
use milena_runtime::config::Config;
use milena_runtime::request::tracer::Tracer;
use milena_runtime::system::blocking::run_in_place_if;
use milena_runtime::system::clock::{SteadyClock, WallClock};
use milena_runtime::telemetry::otlp::span::{OpenSpan, SpanKind};
use milena_runtime::telemetry::stages;
use tokio::task::JoinSet;

use super::super::context::ReplicaContext;
use super::super::partition::Partition;
use super::super::role::ReplicaFetch;
use super::lanes::{FetcherLane, FetcherManager};
use super::network::{LeaderChannel, LeaderConnector, LeaderUnreachable};
use super::plan::FetchPlan;
use super::session::FetchSessionHandler;
use crate::replicas::follower::follower_step::{FetchFollowUp, is_costly, records_of};

/// Appending this many bytes of one partition takes a millisecond or more, which is worth handing
/// the thread's other tasks to another one.
const COSTLY_FROM_BYTES: usize = 2 << 20;
/// The same for a replica that catches up. Its file grows in bursts, so an append often allocates
/// space, which waits for the file's direct writes.
const COSTLY_BACKLOG_BYTES: usize = 128 << 10;
/// This many truncations share one write of the checkpoint files. More would gain little, because
/// the periodic checkpoint undoes the announcements.
const TRUNCATED_TOGETHER: usize = 128;
/// The state of this many partitions fits into a core's own cache.
const PREFETCHED_TOGETHER: usize = 32;
/// How long a response with many partitions may delay the thread's other tasks.
const LONGEST_TURN: Duration = Duration::from_millis(1);

/// The fetch settings of followers.
#[derive(Clone, Copy, Debug)]
pub struct FetchRules {
    /// `replica.fetch.wait.max.ms`.
    pub max_wait: Duration,
    /// `replica.fetch.min.bytes`.
    pub min_bytes: i32,
    /// `replica.fetch.max.bytes`.
    pub partition_max_bytes: i32,
    /// `replica.fetch.response.max.bytes`.
    pub max_bytes: i32,
    /// `replica.fetch.backoff.ms`.
    pub backoff: Duration,
}

impl FetchRules {
    /// Reads the settings from the configuration.
    pub fn new(config: &Config) -> Self {
        Self {
            max_wait: config.get(broker_keys::REPLICA_FETCH_WAIT_MAX_MS),
            min_bytes: config.get(broker_keys::REPLICA_FETCH_MIN_BYTES),
            partition_max_bytes: config.get(broker_keys::REPLICA_FETCH_MAX_BYTES),
            max_bytes: config.get(broker_keys::REPLICA_FETCH_RESPONSE_MAX_BYTES),
            backoff: config.get(broker_keys::REPLICA_FETCH_BACKOFF_MS),
        }
    }
}

/// Runs a task for each lane, until this is dropped.
pub async fn run<N: LeaderConnector>(
    lanes: Arc<FetcherManager>,
    shared: Arc<ReplicaContext>,
    network: Arc<N>,
    rules: FetchRules,
    tracer: Option<Arc<Tracer>>,
) {
    let mut tasks = JoinSet::new();
    loop {
        let opened = tokio::select! {
            opened = lanes.opened() => opened,
            Some(ended) = tasks.join_next() => {
                if let Err(error) = ended {
                    error!(%error, "a fetcher stopped");
                }
                continue;
            }
        };
        for lane in opened {
            let fetcher = ReplicaFetcher {
                lanes: Arc::clone(&lanes),
                clock: shared.clock(),
                shared: Arc::clone(&shared),
                network: Arc::clone(&network),
                rules,
                tracer: tracer.clone(),
                lane,
                session: FetchSessionHandler::default(),
                channel: None,
                is_in_trouble: false,
            };
            tasks.spawn(fetcher.run());
        }
    }
}

/// A lane's task.
struct ReplicaFetcher<N: LeaderConnector> {
    lanes: Arc<FetcherManager>,
    shared: Arc<ReplicaContext>,
    network: Arc<N>,
    rules: FetchRules,
    tracer: Option<Arc<Tracer>>,
    lane: Arc<FetcherLane>,
    clock: SteadyClock,
    session: FetchSessionHandler,
    channel: Option<N::Channel>,
    /// Whether the last request to the leader got no response.
    is_in_trouble: bool,
}

impl<N: LeaderConnector> ReplicaFetcher<N> {
    async fn run(mut self) {
        let lane = Arc::clone(&self.lane);
        let mut due = FetchPlan::default();
        loop {
            let (changed, loosened) = (lane.changed.notified(), lane.throttle_changed.notified());
            if due.refresh(&lane, self.session.is_new()) {
                self.session.replace();
            }
            if !due.has_fetches() {
                if due.is_empty() && self.lanes.close_if_empty(&lane) {
                    self.shared.absent().mark_found(self.leader());
                    self.shared.absent().settle(self.leader());
                    return;
                }
                if !due.has_withheld {
                    // There is nothing to fetch, so the leader need not keep any state.
                    self.disconnect();
                }
                wait(changed, loosened, due.next_at.map(|at| self.clock.at(at))).await;
                continue;
            }
            let span = self.span();
            let urgent_at = due.urgent_at.map(|at| self.clock.at(at));
            tokio::select! {
                biased;
                // A change must not wait until the leader has records for the other partitions.
                // That response would come first on this connection, so drop the connection.
                () = changed => self.disconnect(),
                () = reached(urgent_at) => self.disconnect(),
                responded = stages::drive(span.clone(), self.fetch(&mut due)) => match responded {
                    Ok(response) => stages::drive(span, self.take(&mut due, response)).await,
                    Err(lost) => self.lost(&due, lost),
                },
            }
        }
    }

    /// The span of a fetch, if it gets one.
    fn span(&self) -> Option<OpenSpan> {
        let name = || format!("fetch from broker {}", self.leader().0);
        self.tracer.as_ref()?.begin(SpanKind::Client, name)
    }

    fn leader(&self) -> NodeId {
        self.lane.key().leader
    }

    fn disconnect(&mut self) {
        self.channel = None;
        self.session.replace();
    }

    async fn fetch(&mut self, due: &mut FetchPlan) -> Result<FetchResponse, LeaderUnreachable> {
        let shared = Arc::clone(&self.shared);
        let replica_epoch = shared.broker_epoch().await;
        if self.channel.as_ref().is_none_or(LeaderChannel::is_retired) {
            self.disconnect();
            self.channel = Some(self.network.connect(self.leader()).await?);
            shared.absent().mark_found(self.leader());
        }
        let Some(channel) = &self.channel else {
            return Err(LeaderUnreachable("there is no connection".into()));
        };
        let rules = &self.rules;
        let mut request = FetchRequest {
            replica_id: shared.node(),
            replica_state: FetchReplicaState { replica_id: shared.node(), replica_epoch },
            max_wait_ms: i32::try_from(rules.max_wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: rules.min_bytes,
            max_bytes: rules.max_bytes,
            ..Default::default()
        };
        self.session.fill(due, rules.partition_max_bytes, &mut request);
        let _stage = stages::begin("wait for the leader");
        channel.fetch(&request).await
    }

    fn lost(&mut self, due: &FetchPlan, lost: LeaderUnreachable) {
        self.disconnect();
        // The leader may restart, and give the session's id to another client.
        self.session.end();
        let (leader, absent) = (self.leader(), self.shared.absent());
        absent.mark_lost(leader);
        if absent.is_news(leader) {
            warn!(leader = leader.0, error = lost.0, "cannot fetch from a leader");
        }
        self.is_in_trouble = true;
        due.fetched().for_each(|partition| partition.rest(self.rules.backoff));
    }

    async fn take(&mut self, due: &mut FetchPlan, response: FetchResponse) {
        let code = response.error_code;
        if !self.session.on_response(&response) {
            debug!(leader = self.leader().0, %code, "a leader rejected a fetch");
            return;
        }
        if std::mem::take(&mut self.is_in_trouble) && self.shared.absent().settle(self.leader()) {
            info!(leader = self.leader().0, "fetching from the leader again");
        }
        let appending = stages::begin("append");
        let truncations = truncations(&response);
        let mut groups = truncations.chunks(TRUNCATED_TOGETHER).peekable();
        let (mut settling, mut resumed_at) = (Vec::new(), tokio::time::Instant::now());
        let (mut appended_at, mut indexes) = (WallClock.now(), Vec::new());
        let mut runs = Vec::new();
        for topic in &response.responses {
            runs.extend(
                topic.partitions.chunks(PREFETCHED_TOGETHER).map(|run| (topic.topic_id, run)),
            );
        }
        for (topic_id, run) in runs {
            let key_of =
                |it: &FetchPartitionResponse| TopicIdPartition::new(topic_id, it.partition_index);
            indexes.clear();
            indexes.extend(run.iter().map(|responded| due.index_of(&key_of(responded))));
            due.prefetch(&indexes);
            for (responded, index) in run.iter().zip(&indexes) {
                if resumed_at.elapsed() >= LONGEST_TURN {
                    tokio::task::yield_now().await;
                    (resumed_at, appended_at) = (tokio::time::Instant::now(), WallClock.now());
                }
                let starts_here = |group: &&[(TopicIdPartition, Offset)]| {
                    group.first().is_some_and(|it| it.0 == key_of(responded))
                };
                for (diverged, end) in groups.next_if(starts_here).unwrap_or_default() {
                    if let Some((partition, _)) =
                        due.index_of(diverged).and_then(|it| due.receive(it))
                    {
                        partition.expect_truncation(*end);
                    }
                }
                let Some((partition, requested)) = index.and_then(|it| due.receive(it)) else {
                    continue;
                };
                let after = self.take_one(partition, requested, responded, appended_at);
                if after != FetchFollowUp::default() {
                    // All syncs run at the same time.
                    partition.begin_to_settle(after);
                    settling.push((Arc::clone(partition), after));
                }
            }
        }
        drop(appending);
        let _stage = (!settling.is_empty()).then(|| stages::begin("sync"));
        for (partition, after) in settling {
            partition.settled(after).await;
        }
    }

    fn take_one(
        &self,
        partition: &Partition,
        requested: &ReplicaFetch,
        responded: &FetchPartitionResponse,
        appended_at: Timestamp,
    ) -> FetchFollowUp {
        let take = || partition.take(requested, responded, appended_at, self.rules.backoff);
        run_in_place_if(may_block(requested.fetch_offset, responded), take)
    }
}

/// Whether applying a response would hold up the thread's other tasks.
fn may_block(fetch_offset: Offset, responded: &FetchPartitionResponse) -> bool {
    let is_behind = fetch_offset < responded.high_watermark;
    let costly_bytes = if is_behind { COSTLY_BACKLOG_BYTES } else { COSTLY_FROM_BYTES };
    is_costly(responded) || records_of(responded).len() >= costly_bytes
}

/// The partitions of a response whose logs diverge, each with the offset at which it must end.
fn truncations(response: &FetchResponse) -> Vec<(TopicIdPartition, Offset)> {
    let mut found = Vec::new();
    for topic in &response.responses {
        for responded in &topic.partitions {
            let end = responded.diverging_epoch.end_offset;
            if responded.error_code.is_none() && end != Offset::NONE {
                found.push((TopicIdPartition::new(topic.topic_id, responded.partition_index), end));
            }
        }
    }
    found
}

async fn reached(at: Option<tokio::time::Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}

async fn wait(
    changed: impl Future<Output = ()>,
    loosened: impl Future<Output = ()>,
    until: Option<tokio::time::Instant>,
) {
    tokio::select! {
        () = changed => {}
        () = loosened => {}
        () = reached(until) => {}
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::codec::Records;

    use super::*;

    #[test]
    fn only_a_replica_that_catches_up_hands_off_its_thread_for_a_default_sized_response() {
        let responded = FetchPartitionResponse {
            high_watermark: Offset(100),
            records: Some(Records(vec![0; 1 << 20].into())),
            ..Default::default()
        };
        assert!(may_block(Offset(99), &responded));
        assert!(!may_block(Offset(100), &responded));
    }
}
