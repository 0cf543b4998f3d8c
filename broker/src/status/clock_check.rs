//! Compares this node's wall clock with those of other nodes, and reports a doubt about it.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use milena_base::backoff::Backoff;
use milena_cluster::clock_trust::{ClockDoubt, SETTLING_PERIOD};
use milena_cluster::time::ClockReading;
use milena_protocol::ids::{NodeId, Timestamp};
use milena_reports::format::duration::format_seconds;
use milena_reports::health::{NodeObservations, ObservationsQuery, ProblemKind};
use milena_reports::status::query_over;
use milena_runtime::jobs::{Failure, Job, JobSpec, Step, Wake};
use milena_runtime::telemetry::problems::ProblemSource;
use tokio::time::timeout;

use super::controller_report::controller_address;
use crate::broker::Broker;
use crate::controller::status_client::ControllerStatusClient;

const NAME: &str = "clock check";
/// The pause without a doubt. A jump ends it, so these comparisons only have to find drift.
const INTERVAL: Duration = Duration::from_secs(600);
const MIN_DOUBT_PAUSE: Duration = Duration::from_millis(100);
const MAX_DOUBT_PAUSE: Duration = Duration::from_secs(10);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of other nodes that outvote this one. Brokers make up for missing voters.
const MIN_PEERS: usize = 2;

/// Starts the comparisons. Nothing expires on this node before the first one.
pub fn spawn_clock_check(broker: &Arc<Broker>) {
    let job = ClockCheck {
        broker: broker.clone(),
        problems: broker.metrics.observed.problems.source(ProblemKind::FailingAuxiliaryJob, NAME),
        backoff: Backoff::new(MIN_DOUBT_PAUSE, MAX_DOUBT_PAUSE),
        pause: INTERVAL,
    };
    broker.diagnostics.jobs.spawn(JobSpec::essential(NAME), Box::new(job));
}

struct ClockCheck {
    broker: Arc<Broker>,
    problems: Arc<ProblemSource>,
    backoff: Backoff,
    pause: Duration,
}

#[derive(Clone, Copy)]
enum Peer {
    Voter(NodeId),
    Broker(NodeId),
}

impl Job for ClockCheck {
    fn step(&mut self) -> Step<'_> {
        Box::pin(async move {
            let (broker, clock) = (&*self.broker, self.broker.metadata.clock());
            if let Some(peers) = peers(broker) {
                let requests: Vec<_> = peers.into_iter().map(|it| read_clock(broker, it)).collect();
                let mut others = join_all(requests).await;
                // Apache Kafka responds without a time.
                others.retain(|other| other.is_none_or(|it| it.wall.0 > 0));
                clock.compare(&others);
            }
            let doubt = clock.check().doubt;
            self.problems.report(doubt.and_then(failure).into_iter().collect());
            self.pause = if doubt.is_some_and(|it| it != ClockDoubt::Resumed) {
                self.backoff.next_delay()
            } else {
                self.backoff.reset();
                INTERVAL
            };
            Ok(())
        })
    }

    fn pause(&self) -> Option<Duration> {
        Some(self.pause)
    }

    fn woken(&mut self) -> Wake<'_> {
        Box::pin(self.broker.metadata.clock().jumped())
    }
}

/// Returns the nodes to ask, or `None` while this node knows no member of the quorum.
fn peers(broker: &Broker) -> Option<Vec<Peer>> {
    let (view, image) = (broker.controllers.local.quorum(), broker.metadata.image_owned());
    let mut voters: Vec<NodeId> = view.members.iter().map(|voter| voter.key.id).collect();
    if voters.is_empty() {
        // An observer of a static quorum may know only the leader.
        voters.push(view.has_leader_contact.then_some(view.leader)?);
    }
    voters.retain(|id| *id != broker.node_id);
    let others = image.brokers().filter(|it| it.id != broker.node_id && !voters.contains(&it.id));
    let mut brokers: Vec<(bool, NodeId)> = others.map(|it| (it.fenced, it.id)).collect();
    brokers.sort();
    brokers.truncate(MIN_PEERS.saturating_sub(voters.len()));
    let brokers = brokers.into_iter().map(|(_, id)| Peer::Broker(id));
    Some(voters.into_iter().map(Peer::Voter).chain(brokers).collect())
}

async fn read_clock(broker: &Broker, peer: Peer) -> Option<ClockReading> {
    let observed = timeout(RESPONSE_TIMEOUT, request_observations(broker, peer)).await.ok()??;
    let instant = broker.metadata.clock().instant();
    Some(ClockReading { instant, wall: Timestamp(observed.wall_clock_ms) })
}

/// Uses a connection of its own, so that none stays open between the comparisons.
async fn request_observations(broker: &Broker, peer: Peer) -> Option<NodeObservations> {
    let response = match peer {
        Peer::Voter(node) => {
            let address = controller_address(broker, node)?;
            let client = ControllerStatusClient::new(&broker.config);
            client.observations(node, &address, &broker.controllers.link).await
        }
        Peer::Broker(node) => {
            let pool = broker.peers.questions.apart();
            let connection = pool.connection(node).await?;
            query_over(&connection, node, &ObservationsQuery).await.map(Option::unwrap_or_default)
        }
    };
    response.inspect_err(|error| debug!(%error, "cannot read the clock of another node")).ok()
}

fn failure(doubt: ClockDoubt) -> Option<Failure> {
    let period = format_seconds(SETTLING_PERIOD.as_secs());
    let (by, direction) = match doubt {
        ClockDoubt::Ahead(by) => (by, "ahead of"),
        ClockDoubt::Behind(by) => (by, "behind"),
        // A long downtime is far more likely than a wrong clock.
        ClockDoubt::Resumed => return None,
        ClockDoubt::Unconfirmed => {
            return Some(Failure::new(&format!(
                "no other node has reported its time, so nothing expires here for {period} after \
                 the start; check that they run, and that this node reaches them"
            )));
        }
    };
    let by = format_seconds(by.as_secs());
    Some(Failure::new(&format!(
        "this node's clock is {by} {direction} the other nodes or its own time before a jump, so \
         data expires by the earlier time and compaction waits; check the time synchronization \
         (a new time is accepted {period} after a jump, if the other nodes agree)"
    )))
}
