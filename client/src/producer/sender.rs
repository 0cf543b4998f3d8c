//! Sends batches: finds the leader of each partition, combines ready batches into one request per
//! leader, and handles the responses. One task per producer owns this state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use milena_base::backoff::Backoff;
use milena_protocol::api::init_producer_id::InitProducerIdRequest;
use milena_protocol::api::produce::{
    ProducePartitionData, ProducePartitionResponse, ProduceRequest, ProduceResponse,
    ProduceTopicData,
};
use milena_protocol::codec::Records;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Uuid};
use milena_protocol::message::Message;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::delivery::Delivered;
use super::lane::{self, ProducerBatch, ProducerIdentity};
use super::options::Acks;
use super::shared::ProducerShared;
use crate::client::Topics;
use crate::connection::Connection;
use crate::consumer::Key;
use crate::error::{ClientError, Refused};
use crate::tasks::SpawnBoxed;

/// How old the metadata of written topics may become; a refresh finds new partitions.
const METADATA_AGE: Duration = Duration::from_secs(300);
/// The highest version of Produce that identifies topics by name, for brokers that report no topic
/// ids.
const LAST_VERSION_WITH_NAMES: i16 = 12;
/// The highest version of Produce in which the broker does not add partitions to a transaction.
const LAST_EXPLICIT_VERSION: i16 = 11;
/// How much longer than the broker's own replication timeout the client waits for a response.
const RESPONSE_SLACK: Duration = Duration::from_secs(5);

/// Runs the sender until the producer is dropped.
pub async fn run(shared: Arc<ProducerShared>) {
    let mut sender = BatchSender::new(shared);
    loop {
        let again = sender.send_ready();
        let again_at = again.unwrap_or_else(|| Instant::now() + METADATA_AGE);
        tokio::select! {
            () = sender.shared.wake.notified() => {}
            Some(event) = sender.tasks.join_next(), if !sender.tasks.is_empty() => {
                // A task that panicked has dropped its batches, which settles their outcomes.
                if let Ok(event) = event {
                    sender.handle(event);
                }
            }
            () = sleep_until(again_at) => {}
        }
    }
}

/// The batches of one request to a leader.
type LeaderBatches = Vec<(Key, ProducerBatch)>;

struct BatchSender {
    shared: Arc<ProducerShared>,
    tasks: JoinSet<SenderEvent>,
    links: BTreeMap<NodeId, LeaderConnection>,
    identity: Option<ProducerIdentity>,
    /// Background requests in flight.
    identifying: bool,
    adding: bool,
    refreshing: bool,
    /// Topics whose leaders must be looked up again.
    stale: BTreeSet<Arc<str>>,
    refreshed_at: Instant,
    not_before: Instant,
    backoff: Backoff,
}

/// The connection to a leader and its requests in flight.
#[derive(Default)]
struct LeaderConnection {
    connection: Option<Arc<Connection>>,
    is_dialling: bool,
    under_way: usize,
}

/// The result of a background task.
enum SenderEvent {
    Dialled(NodeId, Result<Arc<Connection>, ClientError>),
    Answered(NodeId, LeaderBatches, Result<ProduceResponse, ClientError>),
    Identified(Result<ProducerIdentity, ClientError>),
    Refreshed(Result<(), ClientError>),
    /// The result of adding partitions to the transaction.
    Added(BTreeSet<Key>, Result<(), ClientError>),
}

impl BatchSender {
    fn new(shared: Arc<ProducerShared>) -> Self {
        let now = Instant::now();
        Self {
            shared,
            tasks: JoinSet::new(),
            links: BTreeMap::new(),
            identity: None,
            identifying: false,
            adding: false,
            refreshing: false,
            stale: BTreeSet::new(),
            refreshed_at: now,
            not_before: now,
            backoff: Backoff::default(),
        }
    }

    /// Sends every batch that is ready, and returns when to call again.
    fn send_ready(&mut self) -> Option<Instant> {
        self.shared.discard_if_failed();
        loop {
            let now = Instant::now();
            let (loads, again) = self.collect(now);
            if loads.is_empty() {
                self.start_background_requests(now);
                let waits_for_errand = self.waits_for_errand(now);
                return again.into_iter().chain(waits_for_errand).min();
            }
            for (node_id, load) in loads {
                self.send(node_id, load);
            }
        }
    }

    /// Collects at most one request per leader, and notes what is missing to send the rest.
    fn collect(&mut self, now: Instant) -> (BTreeMap<NodeId, LeaderBatches>, Option<Instant>) {
        let shared = Arc::clone(&self.shared);
        let options = &shared.options;
        let metadata = shared.client.metadata();
        let mut loads: BTreeMap<NodeId, LeaderBatches> = BTreeMap::new();
        let mut bytes: BTreeMap<NodeId, usize> = BTreeMap::new();
        let mut missing: BTreeSet<Key> = BTreeSet::new();
        let transaction = self.shared.is_transactional().then(|| shared.transaction());
        if let Some(transaction) = &transaction {
            self.identity = transaction.identity();
        }
        let again = lane::lock(&shared.lanes).visit(now, options, |key, lane| {
            let Some((node_id, _)) = metadata.leader(&key.0, key.1) else {
                self.stale.insert(Arc::clone(&key.0));
                let code = metadata.troubles.get(&key.0).copied();
                let code = code.unwrap_or(ErrorCode::LEADER_NOT_AVAILABLE);
                let rejected = Refused { code, message: None };
                let error = rejected.of(format!("the leader of {} {}", key.0, key.1));
                if !error.is_retriable() || !lane.is_hindered() {
                    lane.hinder(&error);
                }
                return;
            };
            let identity = lane.identity(self.identity);
            if let Some(transaction) = &transaction {
                if identity.is_none() {
                    // The next transaction sends it.
                    return;
                }
                if !transaction.has(key) {
                    missing.insert(key.clone());
                    return;
                }
            } else if options.is_idempotent() && identity.is_none() {
                self.identity = None;
                self.identifying = self.spawn_identify();
                return;
            }
            let taken = bytes.entry(node_id).or_default();
            let fits = *taken == 0 || *taken + lane.next_bytes() <= options.max_request_bytes;
            if !fits || !self.may_send(node_id) {
                return;
            }
            let identity = identity.filter(|_| options.is_idempotent());
            *taken += lane.next_bytes();
            if let Some(batch) = lane.take(identity) {
                loads.entry(node_id).or_default().push((key.clone(), batch));
            }
        });
        drop(transaction);
        self.add(missing);
        (loads, again)
    }

    /// Adds partitions to the transaction at the coordinator, for brokers that do not do it
    /// themselves.
    fn add(&mut self, keys: BTreeSet<Key>) {
        if keys.is_empty() || self.adding || Instant::now() < self.not_before {
            return;
        }
        let Some((coordinator, identity)) = self.shared.coordinator().zip(self.identity) else {
            return;
        };
        // The lock is held while the transaction is being ended.
        let Ok(adding) = Arc::clone(&self.shared.adding).try_lock_owned() else {
            return;
        };
        self.adding = true;
        let shared = Arc::clone(&self.shared);
        self.tasks.spawn_boxed(async move {
            let outcome = coordinator.add(identity, keys.iter().cloned().collect()).await;
            if outcome.is_ok() {
                shared.transaction().add(keys.iter().cloned());
            }
            drop(adding);
            SenderEvent::Added(keys, outcome)
        });
    }

    /// Returns whether a request can be sent to a leader now. Opens a connection if there is none.
    fn may_send(&mut self, node_id: NodeId) -> bool {
        let width = self.shared.options.max_in_flight.max(1);
        let link = self.links.entry(node_id).or_default();
        if link.connection.as_ref().is_some_and(|connection| connection.is_lost()) {
            link.connection = None;
        }
        if link.connection.is_some() {
            return link.under_way < width;
        }
        if !link.is_dialling && Instant::now() >= self.not_before {
            link.is_dialling = true;
            let client = self.shared.client.clone();
            self.tasks.spawn_boxed(async move {
                SenderEvent::Dialled(node_id, client.broker(node_id).await)
            });
        }
        false
    }

    fn send(&mut self, node_id: NodeId, load: LeaderBatches) {
        let link = self.links.entry(node_id).or_default();
        let Some(connection) = link.connection.clone() else {
            let why = ClientError::Closed;
            return self.return_batches(load, &why);
        };
        link.under_way += 1;
        let mut ready = Vec::with_capacity(load.len());
        let mut request = self.request();
        for (key, mut batch) in load {
            match batch.encode() {
                Ok(bytes) => {
                    self.put(&mut request, &key, bytes);
                    ready.push((key, batch));
                }
                Err(error) => {
                    let why = error.to_string();
                    let api = milena_protocol::api::ApiKey::Produce;
                    self.return_batches(vec![(key, batch)], &ClientError::Unwritable { api, why });
                }
            }
        }
        let last = match self.shared.is_transactional() && !self.shared.transaction().is_implicit()
        {
            true => LAST_EXPLICIT_VERSION,
            false => ProduceRequest::VERSIONS.max,
        };
        let response = submit(&connection, &request, self.shared.options.acks, last);
        let limit = self.shared.options.request_timeout + RESPONSE_SLACK;
        self.tasks.spawn_boxed(async move {
            let outcome = match response {
                Ok(response) => response.wait_at_most(limit).await,
                Err(error) => Err(error),
            };
            SenderEvent::Answered(node_id, ready, outcome)
        });
    }

    fn request(&self) -> ProduceRequest {
        ProduceRequest {
            acks: self.shared.options.acks.number(),
            timeout_ms: i32::try_from(self.shared.options.request_timeout.as_millis())
                .unwrap_or(i32::MAX),
            transactional_id: self.shared.options.transactional_id.as_deref().map(Into::into),
            ..Default::default()
        }
    }

    fn put(&self, request: &mut ProduceRequest, key: &Key, bytes: bytes::Bytes) {
        let data = ProducePartitionData { index: key.1, records: Some(Records(bytes)) };
        let topic = request.topic_data.iter_mut().find(|topic| *topic.name == *key.0);
        if let Some(topic) = topic {
            return topic.partition_data.push(data);
        }
        let known = self.shared.client.metadata();
        request.topic_data.push(ProduceTopicData {
            name: (*key.0).into(),
            topic_id: known.topic(&key.0).map_or(Uuid::ZERO, |topic| topic.id),
            partition_data: vec![data],
        });
    }

    fn handle(&mut self, event: SenderEvent) {
        match event {
            SenderEvent::Dialled(node_id, outcome) => {
                let link = self.links.entry(node_id).or_default();
                link.is_dialling = false;
                match outcome {
                    Ok(connection) => link.connection = Some(connection),
                    Err(error) => {
                        let metadata = self.shared.client.metadata();
                        self.hinder(&error, |key, _| {
                            metadata.leader(&key.0, key.1).is_some_and(|leader| leader.0 == node_id)
                        });
                        self.look_for_leaders();
                    }
                }
            }
            SenderEvent::Answered(node_id, load, outcome) => {
                let link = self.links.entry(node_id).or_default();
                link.under_way = link.under_way.saturating_sub(1);
                match outcome {
                    Ok(response) => self.settle(load, &response),
                    Err(error) => {
                        self.return_batches(load, &error);
                        self.look_for_leaders();
                    }
                }
            }
            SenderEvent::Identified(outcome) => {
                self.identifying = false;
                match outcome {
                    Ok(identity) => {
                        self.identity = Some(identity);
                        self.backoff.reset();
                    }
                    Err(error) => {
                        self.hinder(&error, |_, lane| lane.identity(None).is_none());
                        self.not_before = Instant::now() + self.backoff.next_delay();
                    }
                }
            }
            SenderEvent::Added(keys, outcome) => {
                self.adding = false;
                if let Err(error) = outcome {
                    self.hinder(&error, |key, _| keys.contains(key));
                }
            }
            SenderEvent::Refreshed(outcome) => {
                self.refreshing = false;
                self.refreshed_at = Instant::now();
                // Back off even after success, since the response may still name the old leader.
                self.not_before = Instant::now() + self.backoff.next_delay();
                match outcome {
                    Ok(()) => self.stale.clear(),
                    Err(error) => {
                        let metadata = self.shared.client.metadata();
                        self.hinder(&error, |key, _| metadata.leader(&key.0, key.1).is_none());
                    }
                }
            }
        }
    }

    /// Records an error for the partitions that it keeps from being sent.
    fn hinder(&self, error: &ClientError, is_meant: impl Fn(&Key, &lane::PartitionQueue) -> bool) {
        tracing::warn!(%error, "records cannot be sent");
        lane::lock(&self.shared.lanes).hinder(error, is_meant);
    }

    fn settle(&mut self, load: LeaderBatches, response: &ProduceResponse) {
        let pending = self.shared.options.acks == Acks::None;
        let metadata = self.shared.client.metadata();
        for (key, batch) in load {
            let id = metadata.topic(&key.0).map_or(Uuid::ZERO, |topic| topic.id);
            let default = ProducePartitionResponse {
                base_offset: milena_protocol::ids::Offset::NONE,
                ..Default::default()
            };
            let reply = match find(response, &key, id) {
                Some(reply) => reply,
                None if pending => &default,
                None => {
                    let why = Refused { code: ErrorCode::UNKNOWN_SERVER_ERROR, message: None };
                    let why = why.of(format!("no response for {} {}", key.0, key.1));
                    self.return_batches(vec![(key, batch)], &why);
                    continue;
                }
            };
            match batch.judge(reply.error_code, reply.error_message.as_deref()) {
                Ok(()) => {
                    self.backoff.reset();
                    let delivered = Delivered {
                        topic: Arc::clone(&key.0),
                        partition: key.1,
                        offset: reply.base_offset,
                        log_append_time: reply.log_append_time_ms,
                    };
                    if let Some(lane) = lane::lock(&self.shared.lanes).lane(&key) {
                        lane.acknowledged(batch, delivered);
                    }
                }
                Err(error) => {
                    if error.code.refreshes_metadata() {
                        self.stale.insert(Arc::clone(&key.0));
                    }
                    let what = format!("writing to {} {}", key.0, key.1);
                    self.return_batches(vec![(key, batch)], &error.of(what));
                }
            }
        }
    }

    /// Returns batches to their queues.
    fn return_batches(&mut self, load: LeaderBatches, error: &ClientError) {
        let now = Instant::now();
        for (key, batch) in load {
            let mut lanes = lane::lock(&self.shared.lanes);
            let Some(lane) = lanes.lane(&key) else { continue };
            lane.failed(batch, error.clone(), now);
            if lane.has_more() {
                lanes.activate(key);
            }
        }
    }

    /// Schedules a new lookup of the leaders, after one did not respond.
    fn look_for_leaders(&mut self) {
        self.not_before = Instant::now() + self.backoff.next_delay();
        self.stale.extend(lane::lock(&self.shared.lanes).topics());
    }

    fn start_background_requests(&mut self, now: Instant) {
        if now >= self.refreshed_at + METADATA_AGE {
            self.stale.extend(lane::lock(&self.shared.lanes).topics());
        }
        if self.refreshing || self.stale.is_empty() || now < self.not_before {
            return;
        }
        self.refreshing = true;
        let topics: Vec<Arc<str>> = self.stale.iter().cloned().collect();
        let client = self.shared.client.clone();
        self.tasks.spawn_boxed(async move {
            let names: Vec<&str> = topics.iter().map(AsRef::as_ref).collect();
            let outcome = client.refresh(Topics::Named(&names), false).await;
            SenderEvent::Refreshed(outcome.map(drop))
        });
    }

    /// Returns when the next postponed background request may be sent.
    fn waits_for_errand(&self, now: Instant) -> Option<Instant> {
        (self.not_before > now).then_some(self.not_before)
    }

    /// Requests a producer id, unless it is too early to retry. Returns whether a request is in
    /// flight.
    fn spawn_identify(&mut self) -> bool {
        if self.identifying || Instant::now() < self.not_before {
            return self.identifying;
        }
        let client = self.shared.client.clone();
        self.tasks.spawn_boxed(async move {
            let request = InitProducerIdRequest {
                transactional_id: None,
                transaction_timeout_ms: i32::MAX,
                ..Default::default()
            };
            let outcome = client.ask_any(&request).await.and_then(|response| {
                Refused::check(response.error_code, None)
                    .map_err(|rejected| rejected.of("a producer id"))?;
                Ok(ProducerIdentity {
                    producer_id: response.producer_id,
                    producer_epoch: response.producer_epoch,
                })
            });
            SenderEvent::Identified(outcome)
        });
        true
    }
}

/// Sends a request in a version up to `last`. With `acks=0` there is no response.
fn submit(
    connection: &Connection,
    request: &ProduceRequest,
    acks: Acks,
    last: i16,
) -> Result<crate::connection::Answer<ProduceRequest>, ClientError> {
    let mut version = connection.version_of::<ProduceRequest>()?.min(last);
    if request.topic_data.iter().any(|topic| topic.topic_id == Uuid::ZERO) {
        version = version.min(LAST_VERSION_WITH_NAMES);
    }
    match acks {
        Acks::None => connection.submit_unanswered(request, version),
        Acks::Leader | Acks::All => connection.submit(request, version),
    }
}

fn find<'a>(
    response: &'a ProduceResponse,
    key: &Key,
    id: Uuid,
) -> Option<&'a ProducePartitionResponse> {
    let topics = response
        .responses
        .iter()
        .filter(|topic| *topic.name == *key.0 || (topic.name.is_empty() && topic.topic_id == id));
    topics.flat_map(|topic| &topic.partition_responses).find(|reply| reply.index == key.1)
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use milena_protocol::api::metadata::{MetadataResponse, MetadataTopic};
    use milena_protocol::ids::PartitionIndex;
    use tokio::sync::{Notify, Semaphore};

    use super::*;
    use crate::client::{Client, ClientOptions};
    use crate::metadata::Topic;
    use crate::producer::{Delivery, NewRecord, ProducerOptions};

    fn shared() -> Arc<ProducerShared> {
        Arc::new(ProducerShared {
            client: Client::unconnected(ClientOptions::new("127.0.0.1:1")),
            options: ProducerOptions { linger: Duration::ZERO, ..ProducerOptions::default() },
            lanes: Mutex::default(),
            wake: Notify::new(),
            memory: Arc::new(Semaphore::new(1000)),
            transaction: Mutex::default(),
            adding: Arc::default(),
            coordinators: Arc::default(),
        })
    }

    /// Queues a record for topic `t`.
    fn append(shared: &ProducerShared) -> Delivery {
        let topic =
            Topic { name: "t".into(), id: Uuid::ZERO, is_internal: false, partitions: Vec::new() };
        let permit = Arc::clone(&shared.memory).try_acquire_many_owned(100).unwrap();
        let (partition, record) = (PartitionIndex(0), NewRecord::new("t"));
        let mut lanes = lane::lock(&shared.lanes);
        lanes.append(&topic, partition, &record, permit, &shared.options).unwrap().0
    }

    /// An unauthorized producer fails with the reason instead of holding every record until it
    /// times out.
    #[tokio::test]
    async fn a_rejected_producer_id_is_reported_immediately() {
        let shared = shared();
        let delivery = append(&shared);
        let mut sender = BatchSender::new(shared);
        let code = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
        let rejected = Refused { code, message: None };
        sender.handle(SenderEvent::Identified(Err(rejected.of("a producer id"))));
        assert_eq!(delivery.wait().await.unwrap_err().code(), Some(code));
    }

    /// The same applies to a topic that the producer may not write to. A topic that is only
    /// temporarily without a leader keeps its records.
    #[tokio::test]
    async fn a_rejected_topic_is_reported_immediately() {
        let shared = shared();
        let delivery = append(&shared);
        let mut sender = BatchSender::new(Arc::clone(&shared));
        let code = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
        for error_code in [ErrorCode::LEADER_NOT_AVAILABLE, code] {
            let topic = MetadataTopic { error_code, name: Some("t".into()), ..Default::default() };
            let response = MetadataResponse { topics: vec![topic], ..Default::default() };
            shared.client.learn(&response, false);
            let has_more = |lanes: &mut lane::RecordAccumulator| {
                let key = ("t".into(), PartitionIndex(0));
                lanes.lane(&key).is_some_and(|lane| lane.has_more())
            };
            sender.collect(Instant::now());
            assert_eq!(has_more(&mut lane::lock(&shared.lanes)), error_code != code);
        }
        assert_eq!(delivery.wait().await.unwrap_err().code(), Some(code));
    }
}
