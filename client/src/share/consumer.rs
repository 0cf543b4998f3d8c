//! The share consumer: fetches from the leaders of its partitions, and acknowledgements to them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use milena_base::backoff::Backoff;
use milena_protocol::api::share_acknowledge::{ShareAcknowledgeRequest, ShareAcknowledgeResponse};
use milena_protocol::api::share_fetch::{
    ShareFetchPartitionResponse, ShareFetchRequest, ShareFetchResponse,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Uuid};
use milena_protocol::partition::TopicIdPartition;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::acknowledgements::{GAP, RENEW};
use super::membership::Membership;
use super::options::{Acknowledgement, ShareOptions};
use super::records::{self, SharedRecord};
use super::session::{LeaderSession, ShareMemberId};
use crate::client::{Client, Topics};
use crate::consumer::Key;
use crate::entropy::fresh_id;
use crate::error::{ClientError, Refused};
use crate::metadata::Metadata;
use crate::tasks::SpawnBoxed;

/// A consumer in a share group. It uses its own connections; when they break, its records are
/// released to other members.
///
/// # Examples
///
/// ```no_run
/// # use milena_client::client::Client;
/// use milena_client::share::{Acknowledgement, ShareConsumer, ShareOptions};
/// use std::time::Duration;
///
/// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
/// let mut consumer = ShareConsumer::join(&client, ["jobs"], ShareOptions::new("workers"));
/// for record in consumer.poll(Duration::from_secs(1)).await? {
///     println!("attempt {}: {:?}", record.delivery_count, record.value);
///     consumer.acknowledge(&record, Acknowledgement::Accept);
/// }
/// consumer.close().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct ShareConsumer {
    client: Client,
    options: ShareOptions,
    who: ShareMemberId,
    membership: Membership,
    sessions: BTreeMap<NodeId, LeaderSession>,
    tasks: JoinSet<ShareEvent>,
    ready: VecDeque<SharedRecord>,
    /// How many more records may be acquired, besides those that fetches have reserved.
    allowance: Option<usize>,
    /// Whether leaders must not exceed `max_poll_records`.
    is_fetch_limited: bool,
    turns: u64,
    /// The first acknowledgement that failed since the last flush.
    lost: Option<ClientError>,
    /// The number of membership errors already reported to the application.
    reported_troubles: u64,
    /// The leaders may have changed.
    is_stale: bool,
    is_refreshing: bool,
    /// The earliest time for the next metadata request.
    refresh_at: Instant,
    backoff: Backoff,
}

/// The result of a background task.
#[derive(Debug)]
enum ShareEvent {
    Fetched(NodeId, Result<ShareFetchResponse, ClientError>),
    Acknowledged(NodeId, Result<(), ClientError>),
    Refreshed(Result<Arc<Metadata>, ClientError>),
}

/// The name of the operation in acknowledgement errors.
const ACKNOWLEDGING: &str = "acknowledging records of a share group";

/// The acquire mode in which a leader never exceeds the requested number of records (KIP-1206).
const RECORD_LIMIT: i8 = 1;

/// The partitions of each leader.
type PartitionsByLeader = BTreeMap<NodeId, BTreeSet<TopicIdPartition>>;

impl ShareConsumer {
    /// Joins a share group and subscribes to these topics.
    pub fn join<T: Into<Arc<str>>>(
        client: &Client,
        topics: impl IntoIterator<Item = T>,
        options: ShareOptions,
    ) -> Self {
        let client = client.apart();
        let topics: BTreeSet<Arc<str>> = topics.into_iter().map(Into::into).collect();
        let member = fresh_id();
        let membership = Membership::begin(&client, &options, &member, &topics);
        let who =
            ShareMemberId { group: options.group.as_str().into(), member: member.as_str().into() };
        Self {
            client,
            options,
            who,
            membership,
            sessions: BTreeMap::new(),
            tasks: JoinSet::new(),
            ready: VecDeque::new(),
            allowance: None,
            is_fetch_limited: false,
            turns: 0,
            lost: None,
            reported_troubles: 0,
            is_stale: false,
            is_refreshing: false,
            refresh_at: Instant::now(),
            backoff: Backoff::default(),
        }
    }

    /// Makes this member acquire at most `records` in total, so that it locks none that it will not
    /// process. Call it before the first poll. Kafka before 4.2 still delivers whole batches.
    #[must_use]
    pub fn limit_records(self, records: usize) -> Self {
        Self { allowance: Some(records), ..self }
    }

    /// Makes each fetch acquire at most `records`, also from a larger batch, so that few locks run
    /// while a slow record is processed. A poll returns up to that many from each leader. Kafka
    /// before 4.2 still delivers whole batches.
    #[must_use]
    pub fn limit_fetches(mut self, records: usize) -> Self {
        (self.options.max_poll_records, self.is_fetch_limited) = (records, true);
        self
    }

    /// Waits up to `limit` for records; an empty result means that none came. Each of them is
    /// locked for this member until it is [acknowledged](Self::acknowledge).
    ///
    /// # Errors
    /// When the member is rejected, or a partition cannot be read and a retry will not help. After
    /// any error other than a membership error, the next poll continues.
    pub async fn poll(&mut self, limit: Duration) -> Result<Vec<SharedRecord>, ClientError> {
        let deadline = Instant::now() + limit;
        loop {
            let retry_at = self.send_requests()?;
            if !self.ready.is_empty() {
                return Ok(self.ready.drain(..).collect());
            }
            let until = retry_at.map_or(deadline, |at| at.min(deadline));
            tokio::select! {
                Some(event) = self.tasks.join_next(), if !self.tasks.is_empty() => {
                    // A task that panicked returns no result.
                    if let Ok(event) = event {
                        self.handle(event)?;
                    }
                }
                () = self.membership.changed() => {}
                () = sleep_until(until) => {
                    if Instant::now() >= deadline {
                        return Ok(Vec::new());
                    }
                }
            }
        }
    }

    /// Acknowledges a record. The acknowledgement is sent to the leader with the next poll or
    /// [`ShareConsumer::flush`]. If it arrives too late, the record is delivered again.
    pub fn acknowledge(&mut self, record: &SharedRecord, fate: Acknowledgement) {
        self.note(record, fate.number());
    }

    /// Sends all pending acknowledgements, and restarts the locks of these unacknowledged records
    /// and of those that the next poll will return. Call it well before a lock expires. Kafka
    /// supports it from 4.2. Cancel-safe, as [`ShareConsumer::flush`].
    ///
    /// # Errors
    /// As [`ShareConsumer::flush`], and if a lock has expired or the group forbids renewals. The
    /// records are then delivered again.
    pub async fn renew(&mut self, records: &[SharedRecord]) -> Result<(), ClientError> {
        // A leader rejects a partition's acknowledgements together, so they go first.
        let flushed = self.settle().await.and(self.acknowledge_all(false).await);
        let buffered = std::mem::take(&mut self.ready);
        records.iter().chain(&buffered).for_each(|record| self.note(record, RENEW));
        self.ready = buffered;
        let renewed = self.acknowledge_all(false).await;
        flushed.and(renewed).and(self.take_lost())
    }

    fn note(&mut self, record: &SharedRecord, kind: i8) {
        match self.sessions.get_mut(&record.node_id) {
            Some(session) => session.noted.note(record.place, record.offset, kind),
            None => self.lost = self.lost.take().or_else(|| Some(lost_session())),
        }
    }

    /// Returns whether the member has partitions, and their leaders had nothing to deliver in their
    /// last responses.
    pub fn is_drained(&self) -> bool {
        let mut sessions = self.sessions.values().filter(|it| !it.is_retired()).peekable();
        self.ready.is_empty()
            && !self.membership.standing().partitions.is_empty()
            && sessions.peek().is_some()
            && sessions.all(|session| session.is_drained)
    }

    /// Sends all pending acknowledgements, and waits until all since the last flush are stored,
    /// including those that a poll has sent. Cancel-safe: the next call reports the result.
    ///
    /// # Errors
    /// The first rejection, or the error of a leader that does not respond. The records are then
    /// delivered again.
    pub async fn flush(&mut self) -> Result<(), ClientError> {
        let settled = self.settle().await;
        let acknowledged = self.acknowledge_all(false).await;
        settled.and(acknowledged).and(self.take_lost())
    }

    /// Sends all acknowledgements, returns the other records, and leaves the group. On Milena,
    /// those records get their attempt back. Dropping the consumer instead counts as a crash.
    ///
    /// # Errors
    /// As [`ShareConsumer::flush`]. The member has left in any case.
    pub async fn close(mut self) -> Result<(), ClientError> {
        let settled = self.settle().await;
        let acknowledged = self.acknowledge_all(true).await;
        let lost = self.take_lost();
        self.membership.end().await;
        settled.and(acknowledged).and(lost)
    }

    /// Returns the error of the first acknowledgement that failed since the last call.
    fn take_lost(&mut self) -> Result<(), ClientError> {
        let mut has_lost = false;
        for session in self.sessions.values_mut() {
            has_lost |= std::mem::take(&mut session.has_lost);
        }
        let lost = self.lost.take().or_else(|| has_lost.then(lost_session));
        lost.map_or(Ok(()), Err)
    }

    /// Waits for the requests in flight, because a leader accepts one request at a time.
    async fn settle(&mut self) -> Result<(), ClientError> {
        let mut outcome = Ok(());
        while self.sessions.values().any(|session| session.is_busy) {
            let Some(event) = self.tasks.join_next().await else { break };
            if let Ok(event) = event {
                outcome = outcome.and(self.handle(event));
            }
        }
        outcome
    }

    async fn acknowledge_all(&mut self, is_last: bool) -> Result<(), ClientError> {
        for (node_id, session) in &mut self.sessions {
            if !session.is_open() {
                session.reset();
                continue;
            }
            if session.noted.is_empty() && !is_last {
                continue;
            }
            let request = session.acknowledge(&self.who, is_last);
            let (client, node_id) = (self.client.clone(), *node_id);
            session.is_busy = true;
            self.tasks.spawn_boxed(async move {
                ShareEvent::Acknowledged(node_id, acknowledge(&client, node_id, &request).await)
            });
        }
        self.settle().await
    }

    /// Sends a fetch to every idle leader. Returns when the next postponed fetch is due.
    fn send_requests(&mut self) -> Result<Option<Instant>, ClientError> {
        let standing = self.membership.standing();
        let is_new = standing.troubles > self.reported_troubles;
        self.reported_troubles = standing.troubles;
        if let Some(trouble) = standing.trouble.filter(|_| is_new || standing.has_ended) {
            return Err(trouble);
        }
        let wanted = self.by_leader(&standing.partitions);
        self.refresh();
        for node_id in wanted.keys() {
            self.sessions.entry(*node_id).or_insert_with(LeaderSession::new);
        }
        let (now, nothing) = (Instant::now(), BTreeSet::new());
        let mut retry_at = (self.is_stale && !self.is_refreshing).then_some(self.refresh_at);
        // Under a record limit, the idle leaders share what is left, and take turns at the rest.
        let mut idle = Vec::from_iter(self.sessions.iter_mut());
        idle.retain(|(node_id, session)| wanted.contains_key(node_id) || !session.is_obsolete());
        let leaders = i32::try_from(idle.len()).unwrap_or(i32::MAX);
        idle.retain(|(_, session)| !session.is_busy);
        idle.sort_unstable_by_key(|(node_id, session)| (session.turn, **node_id));
        for (left, (node_id, session)) in (1..=idle.len()).rev().zip(idle) {
            // Return the records of the last fetch first, because their locks are running out.
            if self.ready.iter().any(|record| record.node_id == *node_id) {
                continue;
            }
            if session.not_before > now {
                let at = session.not_before;
                retry_at = Some(retry_at.map_or(at, |earlier| earlier.min(at)));
                continue;
            }
            let wanted = wanted.get(node_id).unwrap_or(&nothing);
            if self.allowance == Some(0) && session.noted.is_empty() {
                continue;
            }
            let mut request = session.fetch(&self.who, wanted, &self.options);
            if self.is_fetch_limited || self.allowance.is_some() {
                request.share_acquire_mode = RECORD_LIMIT;
            }
            if let Some(allowance) = &mut self.allowance {
                let most = request.max_records.unsigned_abs() as usize;
                session.reserved = allowance.div_ceil(left).min(most);
                *allowance -= session.reserved;
                if session.reserved > 0 {
                    self.turns += 1;
                    session.turn = self.turns;
                }
                request.max_records = session.reserved as i32;
                request.max_wait_ms /= leaders;
            }
            session.is_busy = true;
            let (client, node_id, wait) = (self.client.clone(), *node_id, self.options.max_wait);
            self.tasks.spawn_boxed(async move {
                ShareEvent::Fetched(node_id, fetch(&client, node_id, &request, wait).await)
            });
        }
        let mut has_lost = false;
        self.sessions.retain(|node_id, session| {
            let is_kept =
                wanted.contains_key(node_id) || session.is_open() || !session.is_obsolete();
            has_lost |= session.has_lost && !is_kept;
            is_kept
        });
        if has_lost && self.lost.is_none() {
            self.lost = Some(lost_session());
        }
        Ok(retry_at)
    }

    /// Groups partitions by leader. Those without a known leader wait for the next metadata
    /// refresh.
    fn by_leader(&mut self, partitions: &BTreeSet<TopicIdPartition>) -> PartitionsByLeader {
        let metadata = self.client.metadata();
        let names: BTreeMap<Uuid, &Arc<str>> =
            metadata.topics.values().map(|topic| (topic.id, &topic.name)).collect();
        let mut by_leader = PartitionsByLeader::new();
        for key in partitions {
            let leader =
                names.get(&key.topic_id).and_then(|name| metadata.leader(name, key.partition));
            match leader {
                Some((node_id, _)) => {
                    by_leader.entry(node_id).or_default().insert(*key);
                }
                None => self.is_stale = true,
            }
        }
        by_leader
    }

    /// Requests new metadata if leaders may have changed, unless it is too early.
    fn refresh(&mut self) {
        if !self.is_stale || self.is_refreshing || Instant::now() < self.refresh_at {
            return;
        }
        self.is_refreshing = true;
        self.refresh_at = Instant::now() + self.backoff.next_delay();
        let client = self.client.clone();
        let partitions = self.membership.standing().partitions;
        let ids: BTreeSet<Uuid> = partitions.iter().map(|key| key.topic_id).collect();
        self.tasks.spawn_boxed(async move {
            ShareEvent::Refreshed(client.refresh(Topics::WithIds(&ids), false).await)
        });
    }

    fn handle(&mut self, event: ShareEvent) -> Result<(), ClientError> {
        match event {
            ShareEvent::Refreshed(outcome) => {
                self.is_refreshing = false;
                match outcome {
                    Ok(_) => self.is_stale = false,
                    Err(error) if error.is_retriable() => {}
                    Err(error) => return Err(error),
                }
                Ok(())
            }
            ShareEvent::Acknowledged(node_id, outcome) => {
                let Some(session) = self.sessions.get_mut(&node_id) else { return Ok(()) };
                session.is_busy = false;
                let Err(error) = outcome else {
                    session.settle();
                    return Ok(());
                };
                // The leader of a retired session may have restarted long ago.
                if session.carries || !session.is_retired() {
                    self.lost.get_or_insert(error);
                }
                session.reset();
                Ok(())
            }
            ShareEvent::Fetched(node_id, outcome) => {
                let before = self.ready.len();
                let handled = self.handle_fetch(node_id, outcome);
                let reserved = self.sessions.get(&node_id).map_or(0, |it| it.reserved);
                let acquired = self.ready.len() - before;
                self.allowance = self.allowance.map(|it| (it + reserved).saturating_sub(acquired));
                handled
            }
        }
    }

    fn handle_fetch(
        &mut self,
        node_id: NodeId,
        outcome: Result<ShareFetchResponse, ClientError>,
    ) -> Result<(), ClientError> {
        let Some(session) = self.sessions.get_mut(&node_id) else { return Ok(()) };
        (session.is_busy, session.is_drained) = (false, false);
        // A leader responds to acknowledgements without searching for records.
        let has_searched = !session.carries;
        let response = match outcome {
            Ok(response) => {
                session.settle();
                response
            }
            Err(error) => {
                session.reset();
                session.not_before = Instant::now() + session.backoff.next_delay();
                self.is_stale = true;
                let is_known = matches!(
                    error.code(),
                    Some(
                        ErrorCode::SHARE_SESSION_NOT_FOUND
                            | ErrorCode::INVALID_SHARE_SESSION_EPOCH
                            | ErrorCode::SHARE_SESSION_LIMIT_REACHED
                    )
                );
                return if is_known || error.is_retriable() { Ok(()) } else { Err(error) };
            }
        };
        let metadata = self.client.metadata();
        let names: BTreeMap<Uuid, Arc<str>> =
            metadata.topics.values().map(|topic| (topic.id, Arc::clone(&topic.name))).collect();
        let (mut has_records, mut is_rejected, mut trouble) = (false, false, None);
        for topic in &response.responses {
            let Some(name) = names.get(&topic.topic_id) else { continue };
            for partition in &topic.partitions {
                has_records |= !partition.acquired_records.is_empty();
                let key = (Arc::clone(name), partition.partition_index);
                match self.take_records(node_id, &key, topic.topic_id, partition) {
                    Ok(()) => {}
                    Err(error) if error.is_retriable() => is_rejected = true,
                    Err(error) => trouble = Some(error),
                }
            }
        }
        self.is_stale |= is_rejected;
        if let Some(session) = self.sessions.get_mut(&node_id) {
            session.is_drained = has_searched && !has_records && !is_rejected && trouble.is_none();
            if is_rejected || trouble.is_some() {
                session.not_before = Instant::now() + session.backoff.next_delay();
            } else {
                session.backoff.reset();
            }
        }
        trouble.map_or(Ok(()), Err)
    }

    /// Buffers the records of a partition. Offsets without a record are acknowledged as gaps. If
    /// the bytes are corrupt, the records are released.
    fn take_records(
        &mut self,
        node_id: NodeId,
        key: &Key,
        topic_id: Uuid,
        response: &ShareFetchPartitionResponse,
    ) -> Result<(), ClientError> {
        let place = TopicIdPartition::new(topic_id, response.partition_index);
        let acknowledged = Refused::check(
            response.acknowledge_error_code,
            response.acknowledge_error_message.as_deref(),
        );
        if let (Err(error), None) = (acknowledged, &self.lost) {
            self.lost = Some(error.of(ACKNOWLEDGING));
        }
        Refused::check(response.error_code, response.error_message.as_deref())
            .map_err(|error| error.of(format!("reading {} {}", key.0, key.1)))?;
        let read = records::read(key, place, node_id, response, &self.options);
        let Some(session) = self.sessions.get_mut(&node_id) else { return Ok(()) };
        match read {
            Ok(acquired) => {
                for gap in acquired.gaps {
                    session.noted.note_range(place, gap, GAP);
                }
                self.ready.extend(acquired.records);
                Ok(())
            }
            Err(why) => {
                for range in &response.acquired_records {
                    let released = (range.first_offset, range.last_offset);
                    session.noted.note_range(place, released, Acknowledgement::Release.number());
                }
                let (topic, partition) = (key.0.to_string(), key.1);
                Err(ClientError::Unreadable { topic, partition, why })
            }
        }
    }
}

/// Returns the error for acknowledgements whose session has ended.
fn lost_session() -> ClientError {
    Refused { code: ErrorCode::SHARE_SESSION_NOT_FOUND, message: None }.of(ACKNOWLEDGING)
}

async fn fetch(
    client: &Client,
    node_id: NodeId,
    request: &ShareFetchRequest,
    wait: Duration,
) -> Result<ShareFetchResponse, ClientError> {
    let connection = client.broker(node_id).await?;
    let version = connection.version_of::<ShareFetchRequest>()?;
    let limit = wait.saturating_add(client.options().connection.request_timeout);
    let response = connection.submit(request, version)?.wait_at_most(limit).await?;
    Refused::check(response.error_code, response.error_message.as_deref())
        .map_err(|rejected| rejected.of("fetching for a share group"))?;
    Ok(response)
}

async fn acknowledge(
    client: &Client,
    node_id: NodeId,
    request: &ShareAcknowledgeRequest,
) -> Result<(), ClientError> {
    let connection = client.broker(node_id).await?;
    let response: ShareAcknowledgeResponse = connection.ask(request).await?;
    Refused::check(response.error_code, response.error_message.as_deref())
        .map_err(|rejected| rejected.of(ACKNOWLEDGING))?;
    for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
        Refused::check(partition.error_code, partition.error_message.as_deref())
            .map_err(|rejected| rejected.of(ACKNOWLEDGING))?;
    }
    Ok(())
}
