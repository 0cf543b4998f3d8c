//! Writes the dead letters of share groups (KIP-1191) to the topics that the groups name.

use std::sync::Arc;
use std::time::Duration;

use milena_base::collections::OrdMap;
use milena_client::error::ClientError;
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_cluster::configs::{ConfigResolver, topic_keys};
use milena_cluster::controller::topics::NewTopic;
use milena_coordinators::share::letter_route::DeadLetterRoute;
use milena_coordinators::share::partition::DeadLetters;
use milena_coordinators::share::state::SharePartitionKey;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::PartitionIndex;
use milena_replication::peers::BrokerConnector;
use milena_runtime::system::entropy::new_uuid;
use milena_runtime::telemetry::scrape::state::DeadLetterCounts;
use tokio::sync::Mutex;

use super::dead_letter_records::GivenUpRecord;
use crate::controller::active_controller::ActiveController;

/// How long delivery of a dead-letter record is retried before the share partition starts over.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(15);

/// The maximum number of groups with dead-letter counters.
const MAX_COUNTED_GROUPS: usize = 1_000;

pub struct DeadLetterWriter {
    controller: Arc<ActiveController>,
    network: BrokerConnector,
    /// `None` until the first write, and after an error.
    producer: Mutex<Option<Arc<Producer>>>,
    counts: parking_lot::Mutex<OrdMap<Text, DeadLetterCounts>>,
}

/// The source and destination of dead-letter records.
pub(super) struct DeadLetterAddress<'a> {
    pub(super) from: &'a SharePartitionKey,
    /// The name of its topic.
    pub(super) topic: &'a str,
    pub(super) route: &'a DeadLetterRoute,
}

impl DeadLetterWriter {
    /// Creates a writer that connects on first use.
    pub fn new(controller: Arc<ActiveController>, network: BrokerConnector) -> Self {
        Self { controller, network, producer: Mutex::default(), counts: Default::default() }
    }

    /// The counts of each group since the start.
    pub fn counts(&self) -> Vec<(String, DeadLetterCounts)> {
        let counts = self.counts.lock();
        counts.iter().map(|(group, counts)| (group.to_string(), *counts)).collect()
    }

    fn count(&self, group: &Text, written: usize, has_failed: bool) {
        let mut counts = self.counts.lock();
        if counts.len() >= MAX_COUNTED_GROUPS && !counts.contains_key(group) {
            return;
        }
        let of_group = counts.entry(group.clone()).or_default();
        of_group.records += written as u64;
        of_group.requests += 1;
        of_group.failed_requests += u64::from(has_failed);
    }

    pub(super) async fn create_topic(
        &self,
        route: &DeadLetterRoute,
        resolver: ConfigResolver<'_>,
    ) -> Result<(), String> {
        let key = topic_keys::ERRORS_DEADLETTERQUEUE_GROUP_ENABLE.name();
        let kind = topic_keys::MESSAGE_TIMESTAMP_TYPE.name();
        let topic = NewTopic {
            name: route.topic.clone(),
            id: new_uuid(),
            partitions: resolver.automatic_partition_count(),
            replication_factor: resolver.automatic_replication_factor(),
            assignments: Vec::new(),
            configs: vec![
                (key.into(), Some("true".into())),
                (kind.into(), Some("CreateTime".into())),
            ],
        };
        match self.controller.create_topic(topic).await {
            Err(error) if error.code != ErrorCode::TOPIC_ALREADY_EXISTS => {
                Err(format!("topic {} cannot be created: {}", route.topic, error.message))
            }
            _ => Ok(()),
        }
    }

    /// Writes a dead-letter record for each of these records, in order. Returns how many were
    /// written, and the error that stopped it.
    pub(super) async fn write(
        &self,
        address: &DeadLetterAddress<'_>,
        letters: &DeadLetters,
        records: &[GivenUpRecord],
    ) -> (usize, Result<(), ClientError>) {
        let (written, outcome) = self.try_write(address, letters, records).await;
        self.count(&address.from.group, written, outcome.is_err());
        (written, outcome)
    }

    async fn try_write(
        &self,
        address: &DeadLetterAddress<'_>,
        letters: &DeadLetters,
        records: &[GivenUpRecord],
    ) -> (usize, Result<(), ClientError>) {
        let producer = match self.producer().await {
            Ok(producer) => producer,
            Err(error) => return (0, Err(error)),
        };
        let mut sent = Vec::with_capacity(records.len());
        let mut outcome = Ok(());
        for record in records {
            match producer.send(letter(address, letters, record, true)).await {
                Ok(delivery) => sent.push(delivery),
                Err(error) => {
                    outcome = Err(error);
                    break;
                }
            }
        }
        let mut written = 0;
        for (delivery, record) in sent.into_iter().zip(records) {
            let delivered = match delivery.wait().await {
                // The dead-letter record has headers that the original did not have.
                Err(error) if error.code() == Some(ErrorCode::MESSAGE_TOO_LARGE) => {
                    let short = producer.send(letter(address, letters, record, false)).await;
                    match short {
                        Ok(delivery) => delivery.wait().await,
                        Err(error) => Err(error),
                    }
                }
                delivered => delivered,
            };
            if let Err(error) = delivered {
                outcome = Err(error);
                break;
            }
            written += 1;
        }
        if outcome.is_err() {
            // The topic may have been deleted and recreated with fewer partitions.
            self.producer.lock().await.take_if(|known| Arc::ptr_eq(known, &producer));
        }
        (written, outcome)
    }

    async fn producer(&self) -> Result<Arc<Producer>, ClientError> {
        let mut producer = self.producer.lock().await;
        if let Some(known) = producer.as_ref() {
            return Ok(Arc::clone(known));
        }
        let options = ProducerOptions {
            linger: Duration::ZERO,
            delivery_timeout: DELIVERY_TIMEOUT,
            create_topics: false,
            ..ProducerOptions::default()
        };
        let made = Arc::new(Producer::new(self.network.client().await?, options));
        *producer = Some(Arc::clone(&made));
        Ok(made)
    }
}

fn letter(
    DeadLetterAddress { from, topic, route }: &DeadLetterAddress<'_>,
    letters: &DeadLetters,
    record: &GivenUpRecord,
    has_copy: bool,
) -> NewRecord {
    let partitions = route.partitions.and_then(|count| i32::try_from(count).ok()).unwrap_or(1);
    let place = PartitionIndex(from.partition.0 % partitions.max(1));
    let mut letter = NewRecord::new(route.topic.as_str()).partition(place);
    if has_copy {
        letter.key.clone_from(&record.key);
        letter.value.clone_from(&record.value);
    }
    for (name, value) in letters.headers(from, topic, record.offset) {
        letter = letter.header(name, value);
    }
    letter
}
