//! The simulated clients, each on its own host: writers and readers of a topic, copiers that copy
//! it to a second topic in transactions, auditors that read the second topic, an administrator, and
//! a watcher that waits for the cluster to become healthy.

mod administrator;
mod auditor;
mod copier;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use milena_client::admin::{Admin, NewTopic};
use milena_client::client::{Client, ClientOptions};
use milena_client::connection::Connection;
use milena_client::consumer::{Consumer, ConsumerOptions, Isolation, Reset, Start};
use milena_client::error::ClientError;
use milena_client::metadata::Partition;
use milena_client::producer::{Acks, NewRecord, Producer, ProducerOptions};
use milena_protocol::api::metadata::MetadataRequest;
use milena_protocol::api::update_features::{UpdateFeaturesRequest, UpdateFeaturesUpdate};
use milena_protocol::ids::{Offset, PartitionIndex};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use crate::history::{PartitionNumber, RecordId, RunHistory};
use crate::host::{PORT, name};
use crate::plan::NODES;
use crate::planted::PlantedBug;
pub use administrator::administer;
pub use auditor::{AUDITORS, audit_leaders, audit_replicas};
pub use copier::{COPIERS, copy};

/// The topic that writers produce to.
pub const TOPIC: &str = "orders";
/// The topic that copiers produce to.
pub const COPIES: &str = "copies";
/// The topics that clients produce to. By the end of a run, every broker has a replica of each.
const CLIENT_TOPICS: [&str; 2] = [TOPIC, COPIES];
/// The coordinators' internal topics.
const COORDINATOR_TOPICS: [&str; 2] = ["__consumer_offsets", "__transaction_state"];
const TOPIC_COUNT: usize = CLIENT_TOPICS.len() + COORDINATOR_TOPICS.len();
/// The number of partitions per topic.
pub const PARTITIONS: i32 = 2;
/// The number of writers.
pub const WRITERS: usize = 2;
/// The number of readers, which consume throughout the run.
pub const READERS: usize = 2;

/// The maximum number of in-flight records per writer.
const MAX_IN_FLIGHT: usize = 32;
/// The interval between a writer's records.
const PACE: Duration = Duration::from_millis(30);
/// How long a record is retried.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(20);
/// The pause between two checks.
const REST: Duration = Duration::from_millis(200);
/// The number of empty half-second polls after which a reader assumes that it has read everything.
const MAX_EMPTY_POLLS: u32 = 10;

/// The phase of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RunPhase {
    /// The topic does not exist yet.
    Forming,
    /// Faults are being injected.
    Faulty,
    /// Fault injection has stopped, and the cluster must recover.
    Healing,
    /// Every broker has joined, every replica is in sync, and every record is acknowledged or
    /// abandoned.
    Recovered,
}

/// The progress of a run, shared by all clients.
#[derive(Clone, Debug)]
pub struct RunProgress {
    phase: Rc<Cell<RunPhase>>,
    /// The number of writers still running.
    writing: Rc<Cell<usize>>,
    /// The number of copiers still running.
    copying: Rc<Cell<usize>>,
    /// The position of each auditor in each partition.
    audited: Rc<RefCell<[[i64; PARTITIONS as usize]; AUDITORS]>>,
    /// When each node last reported all replicas in sync.
    sound_at: Rc<Cell<[Duration; NODES]>>,
}

impl Default for RunProgress {
    fn default() -> Self {
        Self {
            phase: Rc::new(Cell::new(RunPhase::Forming)),
            writing: Rc::new(Cell::new(WRITERS)),
            copying: Rc::new(Cell::new(COPIERS)),
            audited: Rc::default(),
            sound_at: Rc::default(),
        }
    }
}

impl RunProgress {
    #[must_use]
    pub fn phase(&self) -> RunPhase {
        self.phase.get()
    }

    pub fn advance_to(&self, phase: RunPhase) {
        self.phase.set(phase);
    }

    /// Returns when the node last reported all replicas in sync.
    #[must_use]
    pub fn last_in_sync_at(&self, node: usize) -> Duration {
        self.sound_at.get()[node]
    }

    fn mark_in_sync(&self, node: usize) {
        let mut sound_at = self.sound_at.get();
        sound_at[node] = turmoil::sim_elapsed().unwrap_or_default();
        self.sound_at.set(sound_at);
    }

    fn copier_is_done(&self) {
        self.copying.set(self.copying.get() - 1);
    }

    /// Returns whether all copiers have finished.
    fn is_all_copied(&self) -> bool {
        self.copying.get() == 0
    }

    fn mark_audited(&self, auditor: usize, partition: PartitionNumber, next: i64) {
        self.audited.borrow_mut()[auditor][partition as usize] = next;
    }

    /// Returns the offset up to which all auditors have read the partition.
    fn audited_up_to(&self, partition: PartitionNumber) -> i64 {
        let audited = self.audited.borrow();
        audited.iter().map(|next| next[partition as usize]).min().unwrap_or(0)
    }

    async fn wait_for(&self, phase: RunPhase) {
        while self.phase() < phase {
            sleep(REST).await;
        }
    }
}

fn options() -> ClientOptions {
    let brokers: Vec<String> = (0..NODES).map(|node| format!("{}:{PORT}", name(node))).collect();
    let mut options = ClientOptions::new(&brokers.join(","));
    options.patience = Duration::from_secs(10);
    options.connection.connect_timeout = Duration::from_secs(2);
    options.connection.request_timeout = Duration::from_secs(4);
    options
}

async fn connect() -> Client {
    loop {
        match Client::connect(options()).await {
            Ok(client) => return client,
            Err(_) => sleep(REST).await,
        }
    }
}

/// Creates the topics once all brokers have joined, and signals when the cluster has recovered.
pub async fn watch(
    bug: Option<PlantedBug>,
    progress: RunProgress,
    history: RunHistory,
) -> turmoil::Result {
    let admin = Admin::new(connect().await);
    while check_health(&admin).await.is_err() {
        let topic =
            |name| NewTopic::new(name).partitions(PARTITIONS).replication_factor(NODES as i16);
        let brokers = admin.describe_cluster().await.map_or(0, |known| known.brokers.len());
        if brokers == NODES && set_elr_version(&admin, bug).await.is_ok() {
            // The health check shows whether the topics exist, no matter which attempt created
            // them.
            let _ = admin.create_topics(&[topic(TOPIC), topic(COPIES)], false).await;
            // A broker creates the internal topics when a client looks up a coordinator.
            let _ = admin.client().coordinator(copier::GROUP).await;
            let _ = admin.client().transaction_coordinator(&copier::transactional_id(0)).await;
        }
        sleep(REST).await;
    }
    history.note(None, "the cluster serves");
    progress.advance_to(RunPhase::Faulty);
    progress.wait_for(RunPhase::Healing).await;
    let mut last = String::new();
    loop {
        match check_health(&admin).await {
            Ok(()) if progress.writing.get() == 0 => break,
            Ok(()) => {}
            Err(why) if why != last => {
                history.note(None, format_args!("not well yet: {why}"));
                last = why;
            }
            Err(_) => {}
        }
        sleep(REST).await;
    }
    history.note(None, "the cluster is well");
    progress.advance_to(RunPhase::Recovered);
    Ok(())
}

/// Polls a node for whether all replicas are in sync. A node that restarted with data loss reports
/// this only once it is back in sync, because its metadata already reflects the restart.
pub async fn monitor_isr(node: usize, progress: RunProgress) -> turmoil::Result {
    progress.wait_for(RunPhase::Faulty).await;
    let address = format!("{}:{PORT}", name(node));
    let request = MetadataRequest { topics: None, ..Default::default() };
    while progress.phase() == RunPhase::Faulty {
        let Ok(connection) = Connection::open(&address, options().connection).await else {
            sleep(REST).await;
            continue;
        };
        while progress.phase() == RunPhase::Faulty
            && let Ok(answer) = connection.ask(&request).await
        {
            let partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
            let in_sync = partitions.filter(|one| one.isr_nodes.len() == one.replica_nodes.len());
            if in_sync.count() == TOPIC_COUNT * PARTITIONS as usize {
                progress.mark_in_sync(node);
            }
            sleep(REST).await;
        }
    }
    Ok(())
}

/// Enables tracking of eligible leader replicas, on which the power-loss guarantee depends.
async fn set_elr_version(admin: &Admin, bug: Option<PlantedBug>) -> Result<(), ClientError> {
    let level = i16::from(bug != Some(PlantedBug::NobodyIsEligible));
    let update = UpdateFeaturesUpdate {
        feature: "eligible.leader.replicas.version".into(),
        max_version_level: level,
        upgrade_type: if level == 0 { 3 } else { 1 },
        ..UpdateFeaturesUpdate::default()
    };
    let request =
        UpdateFeaturesRequest { feature_updates: vec![update], ..UpdateFeaturesRequest::default() };
    admin.client().ask_controller(&request).await.map(|_| ())
}

async fn check_health(admin: &Admin) -> Result<(), String> {
    let brokers = admin.describe_cluster().await.map_err(|error| error.to_string())?.brokers.len();
    if brokers < NODES {
        return Err(format!("{brokers} brokers are in"));
    }
    for name in CLIENT_TOPICS.into_iter().chain(COORDINATOR_TOPICS) {
        let topic = admin.describe_topic(name).await.map_err(|error| error.to_string())?;
        let is_lagging = |one: &&Partition| one.leader.is_none() || one.isr.len() < NODES;
        let lagging = topic.partitions.iter().find(is_lagging);
        if lagging.is_some() || topic.partitions.len() != PARTITIONS as usize {
            return Err(format!("{name}: {lagging:?}"));
        }
    }
    Ok(())
}

/// Produces at a steady rate until the faults end, and records the outcome of each record.
pub async fn write(
    writer: usize,
    bug: Option<PlantedBug>,
    progress: RunProgress,
    history: RunHistory,
) -> turmoil::Result {
    progress.wait_for(RunPhase::Faulty).await;
    let producer = Producer::new(
        connect().await,
        ProducerOptions {
            acks: if bug == Some(PlantedBug::AcknowledgedByLeader) {
                Acks::Leader
            } else {
                Acks::All
            },
            idempotence: bug != Some(PlantedBug::RetriesWithoutSequences),
            delivery_timeout: DELIVERY_TIMEOUT,
            request_timeout: Duration::from_secs(3),
            ..ProducerOptions::default()
        },
    );
    let room = std::sync::Arc::new(Semaphore::new(MAX_IN_FLIGHT));
    let mut number = 0;
    while progress.phase() == RunPhase::Faulty {
        let place = room.clone().acquire_owned().await?;
        let written = RecordId { writer, number };
        let partition = (number / 4 % PARTITIONS as u64) as i32;
        number += 1;
        let record = NewRecord::new(TOPIC)
            .partition(PartitionIndex(partition))
            .value(written.value().into_bytes());
        history.sent(written, partition);
        match producer.send(record).await {
            Ok(delivery) => {
                let history = history.clone();
                tokio::task::spawn_local(async move {
                    match delivery.wait().await {
                        Ok(at) => history.acknowledged(written, at.partition.0, at.offset.0),
                        Err(error) => note_abandoned(&history, written, &error),
                    }
                    drop(place);
                });
            }
            Err(error) => note_abandoned(&history, written, &error),
        }
        sleep(PACE).await;
    }
    let _all = room.acquire_many(MAX_IN_FLIGHT as u32).await?;
    history.note(None, format_args!("writer {writer} has written {number}"));
    progress.writing.set(progress.writing.get() - 1);
    Ok(())
}

fn note_abandoned(history: &RunHistory, written: RecordId, error: &ClientError) {
    history.note(None, format_args!("{} is given up: {error}", written.value()));
}

/// Consumes the topic from the beginning until the cluster has recovered and no records are left.
pub async fn read(reader: usize, progress: RunProgress, history: RunHistory) -> turmoil::Result {
    let name = format!("reader {reader}");
    let isolation = Isolation::ReadUncommitted;
    let is_over = || progress.phase() == RunPhase::Recovered;
    let take = |partition, offset, value| history.read(reader, partition, offset, value);
    read_topic(&name, TOPIC, isolation, &progress, &history, is_over, take).await
}

/// Consumes a topic from the beginning and passes each record on with its partition and offset,
/// until producing has ended and no records are left.
async fn read_topic(
    name: &str,
    topic: &str,
    isolation: Isolation,
    progress: &RunProgress,
    history: &RunHistory,
    is_over: impl Fn() -> bool,
    take: impl Fn(PartitionNumber, i64, Vec<u8>),
) -> turmoil::Result {
    progress.wait_for(RunPhase::Faulty).await;
    let client = connect().await;
    let options =
        || ConsumerOptions { reset: Reset::Fail, isolation, ..ConsumerOptions::default() };
    let mut next = [0; PARTITIONS as usize];
    let mut silences = 0;
    'anew: loop {
        let mut consumer = Consumer::new(&client, options());
        for (partition, offset) in (0..).zip(next) {
            consumer.assign(topic, PartitionIndex(partition), Start::Offset(Offset(offset)));
        }
        loop {
            let was_over = is_over();
            let records = match consumer.poll(Duration::from_millis(500)).await {
                Ok(records) => records,
                Err(error) => {
                    history.note(None, format_args!("{name} begins anew: {error}"));
                    sleep(REST).await;
                    continue 'anew;
                }
            };
            // The consumer's end offset may have come from a former leader.
            let is_silent = records.is_empty() && was_over && consumer.is_at_end();
            silences = if is_silent { silences + 1 } else { 0 };
            if silences == MAX_EMPTY_POLLS {
                return Ok(());
            }
            for record in records {
                let (partition, offset) = (record.partition.0, record.offset.0);
                let value = record.value.map(|value| value.to_vec()).unwrap_or_default();
                take(partition, offset, value);
                if let Some(next) = next.get_mut(partition as usize) {
                    *next = offset + 1;
                }
            }
        }
    }
}
