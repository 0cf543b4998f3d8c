//! A lane: one connection to one broker of the source, with one shared fetch in flight.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use milena_base::backoff::Backoff;
use milena_client::ClientError;
use milena_client::connection::Connection;
use milena_cluster::mirror::partition::{PartitionMirror, SourceRequest};
use milena_cluster::mirror::progress::StopReason;
use milena_protocol::api::fetch::{FetchPartitionResponse, FetchRequest, FetchResponse};
use milena_protocol::api::metadata::{MetadataRequest, MetadataRequestTopic};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Timestamp, Uuid};
use milena_protocol::partition::TopicPartition;
use milena_replication::replicas::planted::MirrorBug;
use milena_runtime::limits::memory_plan::MemoryPart;
use milena_runtime::system::blocking::run_in_place_if;
use milena_runtime::system::clock::WallClock;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::super::source::{self, EARLIEST, LATEST, MIN_FETCH_VERSION, sentence};
use super::copy::{STOPPED_PAUSE, UNAVAILABLE_PAUSE};
use super::link::LinkFetcher;
use super::response::{FetchMode, ParsedBatches, ResponseStep};
use super::session::{Assignment, LanePlan, LaneSession, PROBE_BYTES};

/// How long the source holds a fetch without records. A new partition waits for that.
const MAX_WAIT: Duration = Duration::from_millis(250);
/// The same while a partition waits for its replicas.
const SHORT_WAIT: Duration = Duration::from_millis(10);
/// The shortest time between two fetches that are not full. Fewer, larger ones cost less CPU.
const MIN_INTERVAL: Duration = Duration::from_millis(5);
const FETCH_TIMEOUT: Duration = Duration::from_secs(30);
/// The bounds of a response's size. It grows while the round trip limits the throughput.
const MIN_RESPONSE_BYTES: usize = 1 << 20;
const FIRST_RESPONSE_BYTES: usize = 4 << 20;
const GROWS_FROM: Duration = Duration::from_millis(40);
const SHRINKS_FROM: Duration = Duration::from_secs(2);
/// Applying a response with this many bytes or partitions would hold up the thread's other tasks.
const COSTLY_BYTES: usize = 2 << 20;
const COSTLY_PARTITIONS: usize = 256;
/// The most partitions that one turn fetches alone.
const ALONE_PER_TURN: usize = 32;
/// How often idle partitions are visited, and one at a gap is fetched.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// Before 3.8, Apache Kafka gives a read from its remote tier only the fetch's own wait.
const REMOTE_WAIT_MS: i32 = 2000;

/// The router's end of a lane.
#[derive(Default)]
pub(super) struct LaneInbox {
    assigned: Mutex<Vec<Assignment>>,
    arrived: Notify,
    /// When the lane last got a response, in milliseconds since 1970.
    pub(super) contact: Arc<AtomicI64>,
}

impl LaneInbox {
    pub(super) fn assign(&self, assignment: Assignment) {
        self.assigned.lock().push(assignment);
        self.arrived.notify_one();
    }
}

/// An open connection, and how to fetch over it.
#[derive(Clone)]
struct Channel {
    connection: Arc<Connection>,
    version: i16,
    is_milena: bool,
}

pub(super) struct Lane {
    link: Arc<LinkFetcher>,
    leader: NodeId,
    inbox: Arc<LaneInbox>,
    session: LaneSession,
    channel: Option<Channel>,
    /// Whether a turn has succeeded since the last failure.
    has_worked: bool,
    backoff: Backoff,
    parsed: ParsedBatches,
    response_bytes: usize,
    swept_at: Instant,
}

impl Lane {
    pub(super) fn new(link: Arc<LinkFetcher>, leader: NodeId, inbox: Arc<LaneInbox>) -> Self {
        Self {
            link,
            leader,
            inbox,
            session: LaneSession::default(),
            channel: None,
            has_worked: false,
            backoff: Backoff::new(UNAVAILABLE_PAUSE, STOPPED_PAUSE),
            parsed: ParsedBatches::default(),
            response_bytes: FIRST_RESPONSE_BYTES.min(MemoryPart::MirrorFetch.bytes()),
            swept_at: Instant::now(),
        }
    }

    /// Runs until it is dropped.
    pub(super) async fn run(mut self) {
        loop {
            let assigned = std::mem::take(&mut *self.inbox.assigned.lock());
            if assigned.iter().any(|it| it.route.topic_id == Uuid::ZERO) {
                // The version of a session is fixed, and this partition needs one with names.
                self.channel.take_if(|channel| channel.version > MIN_FETCH_VERSION);
            }
            assigned.into_iter().for_each(|assignment| self.session.admit(assignment));
            if self.session.is_empty() {
                self.channel = None;
                self.inbox.arrived.notified().await;
            } else if let Err(error) = self.turn().await {
                self.fail(&error);
            }
        }
    }

    async fn turn(&mut self) -> Result<(), ClientError> {
        let allowed = match self.link.allowance() {
            Ok(bytes) => bytes,
            Err(wait) => {
                sleep(wait.clamp(MIN_INTERVAL, MAX_WAIT)).await;
                return Ok(());
            }
        };
        let (channel, began_at) = (self.channel().await?, Instant::now());
        if self.swept_at.elapsed() >= SWEEP_INTERVAL {
            self.sweep();
        }
        let LanePlan { mut shared, alone, ranges, is_urgent, has_waiting, has_released } =
            self.session.plan();
        if has_released {
            self.link.changed.notify_one();
        }
        let wait = match (is_urgent, has_waiting) {
            (true, _) => Duration::ZERO,
            (false, true) => SHORT_WAIT,
            (false, false) => MAX_WAIT,
        };
        let mut is_full = false;
        if self.session.has_fetches(&shared) {
            let max_bytes = self.response_bytes.min(allowed);
            (shared.max_wait_ms, shared.min_bytes) = (wait.as_millis() as i32, 1);
            shared.max_bytes = i32::try_from(max_bytes).unwrap_or(i32::MAX);
            is_full = self.fetch_shared(&channel, &shared).await? >= max_bytes / 2;
        } else {
            let _ = timeout(wait, self.inbox.arrived.notified()).await;
        }
        self.locate(&channel, &ranges).await?;
        self.fetch_alone(&channel, alone.into_iter().take(ALONE_PER_TURN).collect()).await?;
        self.link.set_error(Some(self.leader), None);
        self.has_worked = true;
        if !is_full {
            sleep_until(began_at + MIN_INTERVAL).await;
        }
        Ok(())
    }

    async fn channel(&mut self) -> Result<Channel, ClientError> {
        match &self.channel {
            Some(channel) if channel.connection.is_lost() => return Err(ClientError::Closed),
            Some(channel) => return Ok(channel.clone()),
            None => {}
        }
        let client = self.link.client.lock().as_ref().map(|client| client.apart());
        let opened = client.ok_or(ClientError::Closed)?.broker(self.leader).await;
        let connection =
            opened.inspect_err(|_| self.link.needs_client.store(true, Ordering::Relaxed))?;
        let mut version = connection.version_of::<FetchRequest>()?;
        if version < MIN_FETCH_VERSION {
            let what = "a broker of the source is too old; upgrade it to Apache Kafka 2.8";
            return Err(ClientError::Misused { what });
        }
        if self.session.assignments().any(|it| it.route.topic_id == Uuid::ZERO) {
            version = MIN_FETCH_VERSION;
        }
        self.session.restart();
        let is_milena = source::is_milena(&connection);
        Ok(self.channel.insert(Channel { connection, version, is_milena }).clone())
    }

    /// Drops the partitions that the router has taken back, and isolates those that get none of
    /// the records which the source has.
    fn sweep(&mut self) {
        self.swept_at = Instant::now();
        self.session.revisit_all();
        for Assignment { copy, ticket, .. } in self.session.assignments() {
            let mut state = copy.state.lock();
            let end = state.machine.as_ref().map(|machine| machine.tip().end_offset);
            if state.ticket == *ticket && !state.awaits_replicas(&copy.partition) {
                let was_swept = std::mem::replace(&mut state.swept_end, end) == end;
                state.is_isolated |= was_swept && (state.source_end > end || !state.is_confirmed());
            }
        }
    }

    /// Returns the bytes received.
    async fn fetch_shared(
        &mut self,
        channel: &Channel,
        request: &FetchRequest,
    ) -> Result<usize, ClientError> {
        let sent_at = Instant::now();
        let response = channel.fetch(request).await?;
        let (took, now) = (sent_at.elapsed(), WallClock.now());
        let (bytes, count) = size_of_response(&response);
        let replaced = channel.replaced_topics(&response, &self.session).await?;
        run_in_place_if(bytes >= COSTLY_BYTES || count >= COSTLY_PARTITIONS, || {
            for topic in &response.responses {
                let Some(name) = self.session.name_of(topic) else { continue };
                let is_replaced = replaced.contains(&name);
                for found in &topic.partitions {
                    let at = TopicPartition::new(name.clone(), found.partition_index);
                    let Some(assignment) = self.session.receive(at) else { continue };
                    with_step(&self.link, assignment, now, |step| match is_replaced {
                        true => step.take_error(ErrorCode::UNKNOWN_TOPIC_ID),
                        false => step.take_fetch(found, FetchMode::Shared, &mut self.parsed),
                    });
                }
            }
        });
        self.session.advance(&response);
        self.link.spend(bytes);
        if took >= SHRINKS_FROM {
            self.response_bytes = (self.response_bytes / 2).max(MIN_RESPONSE_BYTES);
        } else if took >= GROWS_FROM && bytes >= self.response_bytes / 2 {
            self.response_bytes = (self.response_bytes * 2).min(MemoryPart::MirrorFetch.bytes());
        }
        if !response.error_code.is_none() {
            sleep(self.backoff.next_delay()).await;
        } else if response.throttle_time_ms > 0 {
            await_quota(&response).await;
        } else {
            self.backoff.reset();
            self.inbox.contact.store(now.0, Ordering::Relaxed);
        }
        Ok(bytes)
    }

    async fn locate(
        &mut self,
        channel: &Channel,
        assignments: &[Assignment],
    ) -> Result<(), ClientError> {
        if assignments.is_empty() {
            return Ok(());
        }
        let wanted: Vec<_> = assignments.iter().map(|it| (it.at.clone(), it.route.epoch)).collect();
        let starts = source::list_offsets(&channel.connection, &wanted, EARLIEST).await?;
        let ends = source::list_offsets(&channel.connection, &wanted, LATEST).await?;
        let missing = Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        for assignment in assignments {
            let [start, end] =
                [&starts, &ends].map(|it| it.get(&assignment.at).copied().unwrap_or(missing));
            with_step(&self.link, assignment, WallClock.now(), |step| match (start, end) {
                (Ok((start, _)), Ok((end, _))) => step.take_range(start, end),
                (Err(code), _) | (_, Err(code)) => step.take_error(code),
            });
        }
        Ok(())
    }

    async fn fetch_alone(
        &mut self,
        channel: &Channel,
        requests: Vec<(Assignment, SourceRequest)>,
    ) -> Result<(), ClientError> {
        for (assignment, wanted) in requests {
            if self.link.allowance().is_err() {
                break;
            }
            let mut request = FetchRequest { max_bytes: PROBE_BYTES, ..Default::default() };
            // With a minimum of 0 bytes, no other read waits.
            request.max_wait_ms = if channel.is_milena { 0 } else { REMOTE_WAIT_MS };
            assignment.add_to(&mut request.topics, wanted);
            let response = match channel.fetch(&request).await {
                Err(ClientError::Garbled { why, .. }) => {
                    let reason = StopReason::InvalidResponse { detail: sentence(why) };
                    with_step(&self.link, &assignment, WallClock.now(), |step| step.stop(reason));
                    self.channel = None;
                    return Ok(());
                }
                response => response?,
            };
            self.link.spend(size_of_response(&response).0);
            if response.throttle_time_ms > 0 && response.responses.is_empty() {
                await_quota(&response).await;
                break;
            }
            let is_replaced = !channel.replaced_topics(&response, &self.session).await?.is_empty();
            let found = response.responses.first().and_then(|topic| topic.partitions.first());
            let found =
                found.filter(|it| it.partition_index == assignment.at.partition && !is_replaced);
            with_step(&self.link, &assignment, WallClock.now(), |step| {
                let Some(found) = found else {
                    return step.take_error(ErrorCode::UNKNOWN_TOPIC_ID);
                };
                let local_settings = &step.link.link().settings.local_settings;
                // A read from a remote tier may return nothing in time. Apache Kafka tiers no
                // compacted topic, and Milena always returns a last batch.
                let is_exhaustive = step.state.topic.tombstone_ms.is_some()
                    && local_settings.iter().all(|key| key != "cleanup.policy")
                    && !channel.is_milena
                    && response.throttle_time_ms == 0;
                let mode = if is_exhaustive { FetchMode::Exhaustive } else { FetchMode::Alone };
                step.take_fetch(found, mode, &mut self.parsed);
                if step.state.route.is_some() {
                    // Apache Kafka returns at once at a gap, so a shared fetch would never wait.
                    let gap_end = step.state.machine.as_ref().and_then(PartitionMirror::gap_end);
                    step.state.is_isolated =
                        is_exhaustive && gap_end.is_some() && !has_records(found);
                    step.state.rests_until =
                        step.state.is_isolated.then(|| Instant::now() + SWEEP_INTERVAL);
                }
            });
        }
        Ok(())
    }

    /// Gives all partitions back to the router.
    fn fail(&mut self, error: &ClientError) {
        let is_garbled = matches!(error, ClientError::Garbled { .. }) && self.channel.is_some();
        if matches!(error, ClientError::TimedOut { .. }) {
            self.response_bytes = MIN_RESPONSE_BYTES;
        }
        // An expiring SASL session closes the connection too, but not twice in a row.
        let has_worked = std::mem::take(&mut self.has_worked);
        let is_closed = has_worked && matches!(error, ClientError::Closed);
        if !is_closed {
            self.link.set_error(Some(self.leader), Some(sentence(error)));
        }
        let pause = if is_closed { Duration::ZERO } else { self.backoff.next_delay() };
        for assignment in std::mem::take(&mut self.session).assignments() {
            with_step(&self.link, assignment, WallClock.now(), |step| {
                step.state.is_isolated |= is_garbled;
                step.state.release(&assignment.copy.partition, pause);
            });
        }
        self.channel = None;
        self.link.changed.notify_one();
    }
}

impl Channel {
    async fn fetch(&self, request: &FetchRequest) -> Result<FetchResponse, ClientError> {
        self.connection.submit(request, self.version)?.wait_at_most(FETCH_TIMEOUT).await
    }

    /// The topics with records whose id has changed. A fetch by name does not show that.
    async fn replaced_topics(
        &self,
        response: &FetchResponse,
        session: &LaneSession,
    ) -> Result<Vec<Text>, ClientError> {
        if self.version > MIN_FETCH_VERSION || MirrorBug::TopicIdIgnored.is_planted() {
            return Ok(Vec::new());
        }
        let topics =
            response.responses.iter().filter(|topic| topic.partitions.iter().any(has_records));
        let mut names: Vec<Text> = topics.map(|topic| topic.topic.clone()).collect();
        if names.is_empty() {
            return Ok(names);
        }
        let named =
            |name: &Text| MetadataRequestTopic { name: Some(name.clone()), topic_id: Uuid::ZERO };
        let topics = Some(names.iter().map(named).collect());
        let request =
            MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
        let current = self.connection.ask(&request).await?.topics;
        names.retain(|name| {
            let found =
                current.iter().find(|it| it.name.as_ref() == Some(name) && it.error_code.is_none());
            found.is_none_or(|found| session.has_other_id(name, found.topic_id))
        });
        Ok(names)
    }
}

async fn await_quota(response: &FetchResponse) {
    let throttle = Duration::from_millis(response.throttle_time_ms.unsigned_abs().into());
    sleep(throttle.min(FETCH_TIMEOUT)).await;
}

/// Runs a step on a partition, unless the lane has lost it.
fn with_step(
    link: &LinkFetcher,
    assignment: &Assignment,
    now: Timestamp,
    run: impl FnOnce(&mut ResponseStep<'_>),
) {
    let Assignment { copy, ticket, route, .. } = assignment;
    let mut state = copy.state.lock();
    if state.ticket == *ticket {
        run(&mut ResponseStep { link, copy, state: &mut state, route: *route, now });
    }
}

fn has_records(partition: &FetchPartitionResponse) -> bool {
    partition.records.as_ref().is_some_and(|records| !records.0.is_empty())
}

/// The bytes of a response's records, and the number of its partitions.
fn size_of_response(response: &FetchResponse) -> (usize, usize) {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    let sizes = partitions.map(|it| it.records.as_ref().map_or(0, |records| records.0.len()));
    sizes.fold((0, 0), |(bytes, count), size| (bytes + size, count + 1))
}
