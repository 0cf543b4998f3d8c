//! Compares this node's wall clock with those of other nodes, and reports a doubt about it.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use milena_base::backoff::Backoff;
use milena_cluster::clock_trust::{ClockDoubt, SETTLING_PERIOD};
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::time::ClockReading;
use milena_protocol::ids::{NodeId, Timestamp};
use milena_reports::format::duration::format_seconds;
use milena_reports::health::{NodeObservations, ObservationsQuery, ProblemKind};
use milena_reports::status::query_over;
use milena_runtime::jobs::{Failure, Job, JobSpec, Step, Wake};
use milena_runtime::system::blocking;
use milena_runtime::telemetry::problems::ProblemSource;
use tokio::time::timeout;

use super::clock_file::ClockFile;
use super::controller_report::controller_address;
use crate::broker::Broker;
use crate::controller::status_client::ControllerStatusClient;

const NAME: &str = "clock check";
/// The pause without a doubt. A jump ends it, so these comparisons only have to find drift.
const INTERVAL: Duration = Duration::from_secs(600);
const MIN_DOUBT_PAUSE: Duration = Duration::from_millis(100);
const MAX_DOUBT_PAUSE: Duration = Duration::from_secs(10);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Starts the comparisons. Nothing expires on this node before the first one.
pub fn spawn_clock_check(broker: &Arc<Broker>) {
    let job = ClockCheck {
        broker: broker.clone(),
        problems: broker.metrics.observed.problems.source(ProblemKind::FailingAuxiliaryJob, NAME),
        backoff: Backoff::new(MIN_DOUBT_PAUSE, MAX_DOUBT_PAUSE),
        pause: INTERVAL,
        file: Arc::new(ClockFile::new(&broker.config.metadata_log_dir)),
        most_brokers: 0,
    };
    broker.diagnostics.jobs.spawn(JobSpec::essential(NAME), Box::new(job));
}

struct ClockCheck {
    broker: Arc<Broker>,
    problems: Arc<ProblemSource>,
    backoff: Backoff,
    pause: Duration,
    file: Arc<ClockFile>,
    /// The most unfenced brokers in any comparison. A further one may change the majority.
    most_brokers: usize,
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
            let image = broker.metadata.image_owned();
            self.most_brokers = self.most_brokers.max(count_unfenced(&image));
            compare_clocks(broker, &image).await;
            if clock.check().doubt != Some(ClockDoubt::Unconfirmed) {
                let (file, clock) = (self.file.clone(), clock.clone());
                let _ =
                    timeout(RESPONSE_TIMEOUT, blocking::spawn(move || file.store(&clock))).await;
            }
            let doubt = clock.check().doubt;
            let wait = clock.stored().map_or(Duration::ZERO, |stored| stored.wait);
            let failure = doubt.map(|doubt| failure(doubt, wait, &self.file.path()));
            self.problems.report(failure.into_iter().collect());
            self.pause = if doubt.is_some() {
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
        let (metadata, most) = (&self.broker.metadata, self.most_brokers);
        Box::pin(async move {
            tokio::select! {
                biased;
                () = metadata.clock().jumped() => {}
                () = metadata.until(move |image| count_unfenced(image) > most) => {}
            }
        })
    }
}

fn count_unfenced(image: &MetadataImage) -> usize {
    image.brokers().filter(|broker| !broker.fenced).count()
}

async fn compare_clocks(broker: &Broker, image: &MetadataImage) {
    let Some(peers) = peers(broker, image) else { return };
    let requests: Vec<_> = peers.iter().map(|it| read_clocks(broker, *it)).collect();
    let (mut others, mut trusted) = (Vec::new(), Vec::new());
    // A fenced broker may be gone for good, and a dedicated controller need not reach brokers.
    let is_awaited = |peer| match peer {
        Peer::Voter(_) => true,
        Peer::Broker(id) => {
            image.broker(broker.node_id).is_some() && image.broker(id).is_some_and(|it| !it.fenced)
        }
    };
    for (peer, response) in peers.into_iter().zip(join_all(requests).await) {
        match response {
            // Apache Kafka responds without a time.
            Some([wall, expiry]) => {
                others.extend((wall.wall.0 > 0).then_some(Some(wall)));
                trusted.extend((expiry.wall.0 > 0).then_some(expiry));
            }
            None if is_awaited(peer) => others.push(None),
            None => {}
        }
    }
    broker.metadata.clock().note_trusted_times(&trusted);
    broker.metadata.clock().compare(&others);
}

/// Returns all other nodes, or `None` while this node knows no member of the quorum.
fn peers(broker: &Broker, image: &MetadataImage) -> Option<Vec<Peer>> {
    let view = broker.controllers.local.quorum();
    let mut voters: Vec<NodeId> = view.members.iter().map(|voter| voter.key.id).collect();
    if voters.is_empty() {
        // An observer of a static quorum may know only the leader.
        voters.push(view.has_leader_contact.then_some(view.leader)?);
    }
    voters.retain(|id| *id != broker.node_id);
    let others = image.brokers().filter(|it| it.id != broker.node_id && !voters.contains(&it.id));
    let brokers: Vec<Peer> = others.map(|it| Peer::Broker(it.id)).collect();
    Some(voters.into_iter().map(Peer::Voter).chain(brokers).collect())
}

/// Returns a node's wall clock, and the time by which it expires data.
async fn read_clocks(broker: &Broker, peer: Peer) -> Option<[ClockReading; 2]> {
    let observed = timeout(RESPONSE_TIMEOUT, request_observations(broker, peer)).await.ok()??;
    let instant = broker.metadata.clock().instant();
    let reading = |ms| ClockReading { instant, wall: Timestamp(ms) };
    Some([observed.wall_clock_ms, observed.trusted_clock_ms].map(reading))
}

/// Uses a connection of its own, so that none stays open between the comparisons.
async fn request_observations(broker: &Broker, peer: Peer) -> Option<NodeObservations> {
    let (node, controller) = match peer {
        Peer::Voter(node) => (node, controller_address(broker, node)),
        Peer::Broker(node) => (node, None),
    };
    let response = match controller {
        Some(address) => {
            let client = ControllerStatusClient::new(&broker.config);
            client.observations(node, &address, &broker.controllers.link).await
        }
        // Also a voter whose controller listener is unknown here, which may be a broker too.
        None => {
            let pool = broker.peers.questions.apart();
            let connection = pool.connection(node).await?;
            query_over(&connection, node, &ObservationsQuery).await.map(Option::unwrap_or_default)
        }
    };
    response.inspect_err(|error| debug!(%error, "cannot read the clock of another node")).ok()
}

fn failure(doubt: ClockDoubt, wait: Duration, file: &Path) -> Failure {
    let (by, direction) = match doubt {
        ClockDoubt::Ahead(by) => (by, "ahead of"),
        ClockDoubt::Behind(by) => (by, "behind"),
        ClockDoubt::Unproven(by) => {
            let (by, file) = (format_seconds(by.as_secs()), file.display());
            let until = match wait.as_secs() {
                0 => "while another node has the former time".to_owned(),
                seconds => format!("for another {} of running time", format_seconds(seconds)),
            };
            return Failure::new(&format!(
                "the clock has advanced by {by} that this node has not seen pass, so older data \
                 is kept {until}; if the time is wrong, correct it, and if it is right, wait or \
                 delete {file}"
            ));
        }
        ClockDoubt::Unconfirmed => {
            let period = format_seconds(SETTLING_PERIOD.as_secs());
            return Failure::new(&format!(
                "most other nodes have not reported their time, so nothing expires here for \
                 {period} after the start; check that they run, and that this node reaches them"
            ));
        }
    };
    let by = format_seconds(by.as_secs());
    Failure::new(&format!(
        "this node's clock is {by} {direction} the other nodes or its own time before a jump, so \
         data expires by the earlier time and compaction waits; check the time synchronization"
    ))
}
