//! The consumer: positions, fetches in flight, and records to return.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use milena_base::backoff::Backoff;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp, Uuid};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::fetch::{self, FetchOutcome, FetchTarget};
use super::options::{ConsumerOptions, Reset, Start};
use super::place::{Ends, Key};
use super::record::{ConsumedRecord, FetchedPartition};
use super::start::{self, ResolvedStarts, StartLookup};
use super::statistics::ConsumerStatistics;
use crate::client::{Client, Topics};
use crate::error::{ClientError, Refused};
use crate::metadata::Metadata;
use crate::offsets::{Isolation, OffsetSpec, look_up_offset};
use crate::tasks::SpawnBoxed;

/// How long one turn of [`Consumer::recv`] waits. Timeouts are checked between turns.
pub(crate) const RECV_TURN: Duration = Duration::from_secs(1);

/// A consumer of manually assigned partitions. It uses its own connections.
///
/// # Examples
///
/// ```no_run
/// # use milena_client::client::Client;
/// use milena_client::consumer::{Consumer, ConsumerOptions, Start};
/// use std::time::Duration;
///
/// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
/// let mut consumer = Consumer::new(&client, ConsumerOptions::default());
/// consumer.assign("orders", 0.into(), Start::Beginning);
/// for record in consumer.poll(Duration::from_secs(1)).await? {
///     println!("{}: {:?}", record.offset, record.value);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Consumer {
    client: Client,
    options: ConsumerOptions,
    partitions: BTreeMap<Key, AssignedPartition>,
    tasks: JoinSet<ConsumerEvent>,
    /// Leaders with a fetch in flight.
    leaders_in_flight: BTreeSet<NodeId>,
    ready: VecDeque<ConsumedRecord>,
    /// The number of assignments so far, which gives each assignment a number of its own.
    generations: u64,
    /// A metadata request is in flight.
    is_refreshing: bool,
    /// The earliest time for the next metadata request.
    refresh_at: Instant,
    backoff: Backoff,
    counters: ConsumerStatistics,
}

/// The result of a background task.
#[derive(Debug)]
enum ConsumerEvent {
    Fetched(FetchOutcome),
    Found(ResolvedStarts),
    Refreshed(BTreeSet<Arc<str>>, Result<Arc<Metadata>, ClientError>),
}

/// An assigned partition.
#[derive(Debug)]
struct AssignedPartition {
    start: Start,
    /// Returns the offset after the last returned record; `None` until the start is looked up.
    position: Option<Offset>,
    /// The leader epoch of the batch before the position; −1 if it is unknown.
    position_epoch: LeaderEpoch,
    /// The leader epoch of the last returned record; −1 before the first.
    read_epoch: LeaderEpoch,
    /// The offset to fetch next.
    fetched: Option<Offset>,
    /// The leader epoch of the batch before that offset; −1 if it is unknown.
    fetched_epoch: LeaderEpoch,
    /// The id of the topic that the offsets belong to; zero until a fetch has succeeded. Fetches
    /// keep using it, so that they fail once the topic has been recreated.
    topic_id: Uuid,
    /// The number of fetched records that are not returned yet.
    waiting: usize,
    /// The transactional batches of those records and of the last poll's, in order.
    transactional: Vec<Range<Offset>>,
    /// The number of this assignment. Responses to requests of an earlier one are dropped.
    generation: u64,
    is_paused: bool,
    ends: Option<Ends>,
    /// The lowest end offset that a lookup has returned.
    confirmed_end: Option<Offset>,
    /// A lookup of its start is in flight.
    is_sought: bool,
    /// When the start was requested.
    unplaced_at: Instant,
    /// Its leader must be looked up again before the next fetch.
    is_stale: bool,
    /// Why the last attempt to read it failed.
    trouble: Option<ClientError>,
    /// When `trouble` began, or was last reported as a stall.
    failing_since: Instant,
}

impl AssignedPartition {
    /// Records an error and marks the leader for another lookup, since it may have changed.
    fn fail(&mut self, error: ClientError) {
        if self.trouble.is_none() {
            self.failing_since = Instant::now();
        }
        self.is_stale = true;
        self.trouble = Some(error);
    }

    /// Restarts the partition at another position.
    fn reset_to(&mut self, start: Start) {
        (self.start, self.position, self.fetched) = (start, None, None);
        (self.position_epoch, self.fetched_epoch) = (LeaderEpoch::NONE, LeaderEpoch::NONE);
        self.unplaced_at = Instant::now();
        self.transactional.clear();
    }

    /// Advances the position past skipped records, if no fetched record is waiting to be returned.
    fn catch_up(&mut self) {
        if self.waiting == 0 {
            (self.position, self.position_epoch) = (self.fetched, self.fetched_epoch);
        }
    }

    /// Returns the number of offsets between the position and the end, if both are known.
    fn lag(&self, isolation: Isolation) -> Option<u64> {
        let end = match isolation {
            Isolation::ReadUncommitted => self.ends?.high_watermark,
            Isolation::ReadCommitted => self.ends?.last_stable_offset,
        };
        Some(u64::try_from(end.0.saturating_sub(self.position?.0)).unwrap_or(0))
    }

    fn is_complete(&self) -> bool {
        self.confirmed_end.is_some() && self.position >= self.confirmed_end
    }
}

fn no_leader(key: &Key) -> ClientError {
    let rejected = Refused { code: ErrorCode::LEADER_NOT_AVAILABLE, message: None };
    rejected.of(format!("the leader of {} {}", key.0, key.1))
}

impl Consumer {
    /// Creates a consumer without partitions.
    pub fn new(client: &Client, options: ConsumerOptions) -> Self {
        Self {
            client: client.apart(),
            options,
            partitions: BTreeMap::new(),
            tasks: JoinSet::new(),
            leaders_in_flight: BTreeSet::new(),
            ready: VecDeque::new(),
            generations: 0,
            is_refreshing: false,
            refresh_at: Instant::now(),
            backoff: Backoff::default(),
            counters: ConsumerStatistics::default(),
        }
    }

    /// Assigns a partition, to be read from `start`. One that is already assigned restarts there.
    pub fn assign(&mut self, topic: impl Into<Arc<str>>, partition: PartitionIndex, start: Start) {
        let key = (topic.into(), partition);
        self.generations += 1;
        let generation = self.generations;
        self.ready.retain(|record| !record.is_of(&key));
        let position = match start {
            Start::Offset(offset) => Some(offset),
            Start::Beginning | Start::End | Start::BeforeEnd(_) | Start::Time(_) => None,
        };
        let assigned = AssignedPartition {
            start,
            position,
            position_epoch: LeaderEpoch::NONE,
            read_epoch: LeaderEpoch::NONE,
            fetched: position,
            fetched_epoch: LeaderEpoch::NONE,
            topic_id: Uuid::ZERO,
            waiting: 0,
            transactional: Vec::new(),
            generation,
            is_paused: false,
            ends: None,
            confirmed_end: None,
            is_sought: false,
            unplaced_at: Instant::now(),
            is_stale: false,
            trouble: None,
            failing_since: Instant::now(),
        };
        self.partitions.insert(key, assigned);
    }

    /// Assigns a partition at a committed offset, which was read in a leader epoch.
    pub(crate) fn resume_at(&mut self, key: &Key, offset: Offset, epoch: LeaderEpoch) {
        self.assign(Arc::clone(&key.0), key.1, Start::Offset(offset));
        if let Some(assigned) = self.partitions.get_mut(key) {
            (assigned.position_epoch, assigned.fetched_epoch) = (epoch, epoch);
        }
    }

    /// Returns the leader epoch of the batch before the position; −1 if it is unknown.
    pub(crate) fn position_epoch(&self, key: &Key) -> LeaderEpoch {
        self.partitions.get(key).map_or(LeaderEpoch::NONE, |assigned| assigned.position_epoch)
    }

    /// Stops reading a partition.
    pub fn unassign(&mut self, topic: &str, partition: PartitionIndex) {
        let key = (Arc::from(topic), partition);
        self.partitions.remove(&key);
        self.ready.retain(|record| !record.is_of(&key));
    }

    /// Moves the position of a partition to `start`.
    pub fn seek(&mut self, topic: &str, partition: PartitionIndex, start: Start) {
        self.assign(topic, partition, start);
    }

    /// Stops fetching a partition. Records that are already fetched are still returned.
    pub fn pause(&mut self, topic: &str, partition: PartitionIndex) {
        self.set_paused(topic, partition, true);
    }

    /// Resumes a paused partition.
    pub fn resume(&mut self, topic: &str, partition: PartitionIndex) {
        self.set_paused(topic, partition, false);
    }

    fn set_paused(&mut self, topic: &str, partition: PartitionIndex, is_paused: bool) {
        if let Some(assigned) = self.partitions.get_mut(&(Arc::from(topic), partition)) {
            assigned.is_paused = is_paused;
        }
    }

    /// Returns the offset after the last returned record; `None` until the start is looked up.
    pub fn position(&self, topic: &str, partition: PartitionIndex) -> Option<Offset> {
        self.partitions.get(&(Arc::from(topic), partition))?.position
    }

    /// Returns the leader epoch of the last returned record; −1 if there is none.
    pub fn read_epoch(&self, topic: &str, partition: PartitionIndex) -> LeaderEpoch {
        let assigned = self.partitions.get(&(Arc::from(topic), partition));
        assigned.map_or(LeaderEpoch::NONE, |assigned| assigned.read_epoch)
    }

    /// Returns whether a record of the last poll was written in a transaction. With
    /// [`Isolation::ReadUncommitted`], that may be open or aborted.
    pub fn is_transactional(&self, record: &ConsumedRecord) -> bool {
        let assigned = self.partitions.get(&(Arc::clone(&record.topic), record.partition));
        let batches = assigned.map_or(&[][..], |assigned| &assigned.transactional);
        let index = batches.partition_point(|batch| batch.end <= record.offset);
        batches.get(index).is_some_and(|batch| batch.start <= record.offset)
    }

    /// Returns the offsets that bound the partition's log, as of the leader's last response.
    pub fn ends(&self, topic: &str, partition: PartitionIndex) -> Option<Ends> {
        self.partitions.get(&(Arc::from(topic), partition))?.ends
    }

    /// Returns whether every partition has been read to the end of its log, as of the leader's last
    /// response.
    pub fn is_at_end(&self) -> bool {
        self.ready.is_empty()
            && self
                .partitions
                .values()
                .all(|assigned| assigned.lag(self.options.isolation) == Some(0))
    }

    /// Returns the counters of this consumer, and its lag.
    pub fn statistics(&self) -> ConsumerStatistics {
        let mut statistics = self.counters.clone();
        statistics.buffered_records = self.ready.len();
        for (key, assigned) in &self.partitions {
            if let Some(lag) = assigned.lag(self.options.isolation) {
                statistics.lag.insert(key.clone(), lag);
            }
        }
        statistics
    }

    /// As [`Consumer::is_at_end`], but also looks up the end offsets, because the fetch responses
    /// of a new leader can end before acknowledged records (KIP-207). It keeps those offsets
    /// until it has returned true, so that a steady producer cannot keep it from ever doing so.
    ///
    /// # Errors
    /// When a leader rejects the lookup, or does not know its end within the retry timeout.
    pub async fn confirm_end(&mut self) -> Result<bool, ClientError> {
        if !self.is_at_end() {
            return Ok(false);
        }
        let mut retries = self.client.patience("the end of the log was not confirmed".to_owned());
        while let Err(error) = self.look_up_ends().await {
            retries.wait(Some(error)).await?;
            let mut names: Vec<&str> = self.partitions.keys().map(|key| &*key.0).collect();
            names.dedup();
            // If this fails, so does the next lookup.
            let _ = self.client.refresh(Topics::Named(&names), false).await;
        }
        let is_confirmed = self.partitions.values().all(AssignedPartition::is_complete);
        if is_confirmed {
            self.partitions.values_mut().for_each(|assigned| assigned.confirmed_end = None);
        }
        Ok(is_confirmed)
    }

    async fn look_up_ends(&mut self) -> Result<(), ClientError> {
        let metadata = self.client.metadata();
        let mut lookups: BTreeMap<NodeId, Vec<StartLookup>> = BTreeMap::new();
        for (key, assigned) in self.partitions.iter().filter(|(_, it)| !it.is_complete()) {
            let (node_id, epoch) = metadata.leader(&key.0, key.1).ok_or_else(|| no_leader(key))?;
            let (key, generation) = (key.clone(), assigned.generation);
            let lookup = StartLookup { key, start: Start::End, epoch, generation };
            lookups.entry(node_id).or_default().push(lookup);
        }
        for (node_id, lookups) in lookups {
            let (client, isolation) = (self.client.clone(), self.options.isolation);
            for (lookup, end) in start::resolve_starts(client, isolation, node_id, lookups).await {
                let end = end?;
                if let Some(assigned) = self.partitions.get_mut(&lookup.key) {
                    assigned.confirmed_end = Some(assigned.confirmed_end.unwrap_or(end).min(end));
                }
            }
        }
        Ok(())
    }

    /// Returns the error of a partition whose fetches have failed for the client's retry timeout,
    /// at most once per such period. [`Consumer::poll`] keeps retrying them without an error.
    pub fn take_stall(&mut self) -> Option<ClientError> {
        let (now, after) = (Instant::now(), self.client.options().patience);
        self.partitions.iter_mut().find_map(|((topic, index), assigned)| {
            let (offset, last) = (assigned.fetched?, assigned.trouble.as_ref()?);
            if assigned.is_paused || now.duration_since(assigned.failing_since) < after {
                return None;
            }
            let what = format!("offset {offset} of {topic}-{index} could not be read");
            let last = Some(last.to_string());
            assigned.failing_since = now;
            Some(ClientError::GaveUp { what, after, last })
        })
    }

    /// Waits up to `limit` for records; an empty result means that none came. Records of one
    /// partition come in order.
    ///
    /// # Errors
    /// When a partition cannot be read and a retry will not help. The next poll continues with the
    /// others.
    pub async fn poll(&mut self, limit: Duration) -> Result<Vec<ConsumedRecord>, ClientError> {
        self.fill(limit).await?;
        Ok(self.drain_ready())
    }

    /// Waits for the next record, and advances the position past that record only. Cancel-safe.
    ///
    /// # Errors
    /// As [`Consumer::poll`].
    pub async fn recv(&mut self) -> Result<ConsumedRecord, ClientError> {
        loop {
            if let Some(record) = self.take_ready() {
                return Ok(record);
            }
            self.fill(RECV_TURN).await?;
        }
    }

    /// Waits up to `limit` until records are ready, and returns whether they are.
    pub(crate) async fn fill(&mut self, limit: Duration) -> Result<bool, ClientError> {
        let deadline = Instant::now() + limit;
        loop {
            self.send_requests();
            if let Some(error) = self.take_start_timeout() {
                return Err(error);
            }
            if !self.ready.is_empty() {
                return Ok(true);
            }
            // Wakes when the next metadata request is allowed, if a partition needs one.
            let waits = !self.is_refreshing && self.partitions.values().any(|one| one.is_stale);
            let until = if waits { deadline.min(self.refresh_at) } else { deadline };
            tokio::select! {
                Some(event) = self.tasks.join_next(), if !self.tasks.is_empty() => {
                    // A task that panicked returns no result.
                    if let Ok(event) = event {
                        self.handle(event)?;
                    }
                }
                () = sleep_until(until) => {
                    if Instant::now() >= deadline {
                        return Ok(false);
                    }
                }
            }
        }
    }

    pub(crate) fn drain_ready(&mut self) -> Vec<ConsumedRecord> {
        let limit = self.options.max_poll_records.max(1);
        let records: Vec<ConsumedRecord> = if self.ready.len() <= limit {
            std::mem::take(&mut self.ready).into()
        } else {
            self.ready.drain(..limit).collect()
        };
        let is_same = |a: &ConsumedRecord, b: &ConsumedRecord| {
            a.partition == b.partition && a.topic == b.topic
        };
        records.chunk_by(is_same).for_each(|run| self.advance_past(run));
        records
    }

    pub(crate) fn take_ready(&mut self) -> Option<ConsumedRecord> {
        let record = self.ready.pop_front()?;
        self.advance_past(std::slice::from_ref(&record));
        Some(record)
    }

    /// Advances the position past records of one partition that are being returned.
    fn advance_past(&mut self, run: &[ConsumedRecord]) {
        let Some(last) = run.last() else { return };
        self.counters.count_returned(run);
        let key = (Arc::clone(&last.topic), last.partition);
        if let Some(assigned) = self.partitions.get_mut(&key) {
            assigned.waiting = assigned.waiting.saturating_sub(run.len());
            assigned.position = Some(last.offset.plus(1));
            assigned.position_epoch = last.leader_epoch;
            assigned.read_epoch = last.leader_epoch;
            assigned.catch_up();
        }
    }

    /// Sends a request to every idle leader: for starting offsets, and for records if the buffer
    /// has capacity. Never waits, so that no partition holds up another.
    fn send_requests(&mut self) {
        let metadata = self.client.metadata();
        let has_room = self.ready.len() <= self.options.max_poll_records;
        let mut wanted: BTreeMap<NodeId, Vec<FetchTarget>> = BTreeMap::new();
        let mut sought: BTreeMap<NodeId, Vec<StartLookup>> = BTreeMap::new();
        for (key, assigned) in &mut self.partitions {
            let is_idle = match assigned.fetched {
                None => assigned.is_sought,
                Some(_) => assigned.is_paused || !has_room,
            };
            if assigned.is_stale || is_idle {
                continue;
            }
            let Some((node_id, epoch)) = metadata.leader(&key.0, key.1) else {
                assigned.fail(no_leader(key));
                continue;
            };
            let (key, generation) = (key.clone(), assigned.generation);
            match assigned.fetched {
                Some(_) if self.leaders_in_flight.contains(&node_id) => {}
                Some(offset) => {
                    let topic_id = match metadata.topic(&key.0) {
                        Some(topic) if assigned.topic_id == Uuid::ZERO => topic.id,
                        _ => assigned.topic_id,
                    };
                    // A leader loses no record within its own epoch.
                    let last_epoch = Some(assigned.fetched_epoch).filter(|last| *last < epoch);
                    let last_epoch = last_epoch.unwrap_or(LeaderEpoch::NONE);
                    let one = FetchTarget { key, topic_id, offset, epoch, last_epoch, generation };
                    wanted.entry(node_id).or_default().push(one);
                }
                None => {
                    assigned.is_sought = true;
                    let one = StartLookup { key, start: assigned.start, epoch, generation };
                    sought.entry(node_id).or_default().push(one);
                }
            }
        }
        for (node_id, wanted) in wanted {
            self.leaders_in_flight.insert(node_id);
            let (client, options) = (self.client.clone(), self.options.clone());
            self.tasks.spawn_boxed(async move {
                ConsumerEvent::Fetched(fetch::fetch(client, options, node_id, wanted).await)
            });
        }
        for (node_id, sought) in sought {
            let (client, isolation) = (self.client.clone(), self.options.isolation);
            self.tasks.spawn_boxed(async move {
                ConsumerEvent::Found(
                    start::resolve_starts(client, isolation, node_id, sought).await,
                )
            });
        }
        self.refresh();
    }

    /// Requests new metadata for partitions that could not be read, unless it is too early.
    fn refresh(&mut self) {
        let stale = self.partitions.iter().filter(|(_, assigned)| assigned.is_stale);
        let topics: BTreeSet<Arc<str>> = stale.map(|(key, _)| Arc::clone(&key.0)).collect();
        if topics.is_empty() || self.is_refreshing || Instant::now() < self.refresh_at {
            return;
        }
        self.is_refreshing = true;
        self.refresh_at = Instant::now() + self.backoff.next_delay();
        let client = self.client.clone();
        self.tasks.spawn_boxed(async move {
            let names: Vec<&str> = topics.iter().map(AsRef::as_ref).collect();
            let outcome = client.refresh(Topics::Named(&names), false).await;
            ConsumerEvent::Refreshed(topics, outcome)
        });
    }

    /// Returns the error for a starting offset that was not found within the client's `timeout`,
    /// at most once per such period.
    fn take_start_timeout(&mut self) -> Option<ClientError> {
        let (now, timeout) = (Instant::now(), self.client.options().patience);
        let mut open = self.partitions.iter_mut().filter(|(_, one)| one.fetched.is_none());
        let (key, late) = open.find(|(_, one)| {
            one.trouble.is_some() && now.duration_since(one.unplaced_at) >= timeout
        })?;
        late.unplaced_at = now;
        Some(ClientError::GaveUp {
            what: format!("the start of partition {} of topic {} was not found", key.1, key.0),
            after: timeout,
            last: late.trouble.as_ref().map(ToString::to_string),
        })
    }

    fn handle(&mut self, event: ConsumerEvent) -> Result<(), ClientError> {
        match event {
            ConsumerEvent::Fetched(fetched) => self.handle_fetch(fetched),
            ConsumerEvent::Found(found) => self.apply_starts(found),
            ConsumerEvent::Refreshed(topics, outcome) => self.handle_metadata(&topics, outcome),
        }
    }

    /// Applies the starting offsets that were found.
    fn apply_starts(&mut self, found: ResolvedStarts) -> Result<(), ClientError> {
        let mut trouble = None;
        for (sought, outcome) in found {
            let Some(assigned) = self.partitions.get_mut(&sought.key) else { continue };
            if assigned.generation != sought.generation || assigned.fetched.is_some() {
                continue;
            }
            assigned.is_sought = false;
            match outcome {
                Ok(offset) => {
                    (assigned.position, assigned.fetched) = (Some(offset), Some(offset));
                    assigned.trouble = None;
                }
                Err(error) if error.is_retriable() => assigned.fail(error),
                Err(error) => trouble = Some(error),
            }
        }
        self.reset_backoff();
        trouble.map_or(Ok(()), Err)
    }

    /// Makes partitions that waited for their leader readable again. A topic that does not exist is
    /// an error.
    fn handle_metadata(
        &mut self,
        topics: &BTreeSet<Arc<str>>,
        outcome: Result<Arc<Metadata>, ClientError>,
    ) -> Result<(), ClientError> {
        self.is_refreshing = false;
        let metadata = match outcome {
            Ok(metadata) => metadata,
            Err(error) if error.is_retriable() => return Ok(()),
            Err(error) => return Err(error),
        };
        let requested = self.partitions.iter_mut().filter(|(key, _)| topics.contains(&key.0));
        let mut missing = None;
        for (key, assigned) in requested {
            assigned.is_stale = false;
            let Some(topic) = metadata.topic(&key.0) else { continue };
            let count = topic.partitions.len();
            if usize::try_from(key.1.0).map_or(true, |index| index >= count) {
                let (topic, partition) = (key.0.to_string(), key.1);
                missing = Some(ClientError::NoSuchPartition { topic, partition, count });
            }
        }
        let trouble = topics.iter().find_map(|topic| {
            let code = *metadata.troubles.get(topic)?;
            let is_missing = code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
            let rejected = Refused { code, message: None };
            (is_missing || !code.is_retriable()).then(|| rejected.of(format!("topic {topic}")))
        });
        missing.or(trouble).map_or(Ok(()), Err)
    }

    /// Resets the backoff once every partition can be read.
    fn reset_backoff(&mut self) {
        if self.partitions.values().all(|assigned| assigned.trouble.is_none()) {
            self.backoff.reset();
        }
    }

    /// Applies a fetch response.
    fn handle_fetch(&mut self, fetched: FetchOutcome) -> Result<(), ClientError> {
        self.leaders_in_flight.remove(&fetched.node_id);
        self.counters.fetches += 1;
        self.counters.failed_fetches += u64::from(fetched.outcome.is_err());
        let partitions = match fetched.outcome {
            Ok(partitions) => partitions,
            Err(error) if error.is_retriable() => {
                self.handle_disconnect(fetched.node_id, &error);
                return Ok(());
            }
            Err(error) => return Err(error),
        };
        let mut trouble = None;
        for (wanted, partition) in partitions {
            let Some(assigned) = self.partitions.get_mut(&wanted.key) else { continue };
            // The same offset may have been requested from two leaders; the second response is
            // dropped.
            let is_current =
                assigned.generation == wanted.generation && assigned.fetched == Some(wanted.offset);
            if !is_current {
                continue;
            }
            match partition {
                Ok(FetchedPartition { diverges_at: Some(end), .. }) => {
                    trouble = self.rewind(&wanted, end).or(trouble);
                }
                Ok(partition) => {
                    assigned.trouble = None;
                    assigned.fetched_epoch = partition.last_epoch.unwrap_or(assigned.fetched_epoch);
                    assigned.topic_id = wanted.topic_id;
                    assigned.ends = Some(partition.ends);
                    assigned.fetched = Some(partition.next);
                    let position = assigned.position;
                    assigned.transactional.retain(|batch| Some(batch.end) > position);
                    assigned.transactional.extend(partition.transactional);
                    assigned.waiting += partition.records.len();
                    assigned.catch_up();
                    if self.ready.is_empty() {
                        // Takes over the allocation instead of copying the records.
                        self.ready = partition.records.into();
                    } else {
                        self.ready.extend(partition.records);
                    }
                }
                Err(error) => trouble = self.recover_partition(&wanted, error).or(trouble),
            }
        }
        self.reset_backoff();
        trouble.map_or(Ok(()), Err)
    }

    /// Goes back to where the leader's log differs from what was read, as after a power cut, so
    /// that the records which have taken the lost offsets are not skipped. Returns an error if
    /// there is no reset policy.
    fn rewind(&mut self, wanted: &FetchTarget, end: Offset) -> Option<ClientError> {
        let key = &wanted.key;
        let assigned = self.partitions.get_mut(key)?;
        let is_past_end = assigned.position > Some(end);
        tracing::warn!(topic = %key.0, partition = %key.1, %end, "the log was truncated");
        self.ready.retain(|record| !record.is_of(key) || record.offset < end);
        assigned.waiting = self.ready.iter().filter(|record| record.is_of(key)).count();
        assigned.transactional.retain(|batch| batch.start < end);
        assigned.fetched = Some(end.min(wanted.offset));
        assigned.fetched_epoch = LeaderEpoch::NONE;
        assigned.catch_up();
        let message = Some(format!("the log was truncated at offset {end}, where reading resumes"));
        let rejected = Refused { code: ErrorCode::OFFSET_OUT_OF_RANGE, message };
        (is_past_end && self.options.reset == Reset::Fail)
            .then(|| rejected.of(format!("reading {} {}", key.0, key.1)))
    }

    /// Handles a leader that did not respond.
    fn handle_disconnect(&mut self, node_id: NodeId, error: &ClientError) {
        tracing::warn!(%node_id, %error, "retrying a fetch");
        let metadata = self.client.metadata();
        for (key, assigned) in &mut self.partitions {
            if metadata.leader(&key.0, key.1).is_none_or(|leader| leader.0 == node_id) {
                assigned.fail(error.clone());
            }
        }
    }

    /// Recovers from a partition's error, or returns it if there is no recovery.
    fn recover_partition(
        &mut self,
        wanted: &FetchTarget,
        error: ClientError,
    ) -> Option<ClientError> {
        match error.code() {
            Some(ErrorCode::UNKNOWN_TOPIC_ID) if self.is_recreated(&wanted.key) => {
                self.restart_in_recreated_topic(wanted)
            }
            // The leader may only lack that epoch.
            Some(ErrorCode::OFFSET_OUT_OF_RANGE) if wanted.last_epoch != LeaderEpoch::NONE => {
                self.partitions.get_mut(&wanted.key)?.fetched_epoch = LeaderEpoch::NONE;
                None
            }
            Some(ErrorCode::OFFSET_OUT_OF_RANGE) => {
                let assigned = self.partitions.get_mut(&wanted.key)?;
                // Retention can move the beginning between its lookup and the first fetch.
                let is_unread = assigned.start == Start::Beginning && assigned.ends.is_none();
                let start = match self.options.reset {
                    _ if is_unread => Start::Beginning,
                    Reset::Beginning => Start::Beginning,
                    Reset::End => Start::Offset(wanted.offset),
                    Reset::Fail => return Some(error),
                };
                tracing::warn!(offset = %wanted.offset, ?start, %error, "resetting the position");
                assigned.reset_to(start);
                None
            }
            Some(code) if code.is_retriable() => {
                if let Some(assigned) = self.partitions.get_mut(&wanted.key) {
                    assigned.fail(error);
                }
                None
            }
            _ => Some(error),
        }
    }

    /// Returns whether the topic now has another id than the one that a partition was read from.
    fn is_recreated(&self, key: &Key) -> bool {
        let read = self.partitions.get(key).map_or(Uuid::ZERO, |assigned| assigned.topic_id);
        let current = self.client.metadata().topic(&key.0).map_or(Uuid::ZERO, |topic| topic.id);
        read != Uuid::ZERO && current != Uuid::ZERO && read != current
    }

    /// Starts over, because no record of the new topic has been read.
    fn restart_in_recreated_topic(&mut self, wanted: &FetchTarget) -> Option<ClientError> {
        let (topic, partition) = &wanted.key;
        if self.options.reset == Reset::Fail {
            let message = Some("the topic was deleted and recreated".to_owned());
            let rejected = Refused { code: ErrorCode::OFFSET_OUT_OF_RANGE, message };
            return Some(rejected.of(format!("reading {topic} {partition}")));
        }
        tracing::warn!(%topic, %partition, "the topic was recreated");
        let is_paused = self.partitions.get(&wanted.key).is_some_and(|it| it.is_paused);
        self.seek(topic, *partition, Start::Beginning);
        self.set_paused(topic, *partition, is_paused);
        None
    }

    /// Returns the offset of the first record with this timestamp or a later one, if there is one.
    ///
    /// # Errors
    /// When the leader does not respond.
    pub async fn offset_at(
        &self,
        topic: &str,
        partition: PartitionIndex,
        timestamp: Timestamp,
    ) -> Result<Option<Offset>, ClientError> {
        let spec = OffsetSpec::Time(timestamp);
        let isolation = self.options.isolation;
        let found = look_up_offset(&self.client, topic, partition, spec, isolation).await?;
        Ok((found.offset != Offset::NONE).then_some(found.offset))
    }
}

#[cfg(test)]
mod tests;
