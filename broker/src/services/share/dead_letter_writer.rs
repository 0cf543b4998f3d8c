//! Writes the dead letters of share groups (KIP-1191) to the topics that the groups name.
//!
//! If the topic rejects a letter, it is written compressed. One that is still too large waits for
//! a higher limit. One that is rejected for another reason is written without its copy.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use milena_client::dead_letters::{EMPTY_RECORD, GENERATED_KEY};
use milena_client::error::{ClientError, Refused};
use milena_client::producer::{Delivery, NewRecord, Producer, ProducerOptions};
use milena_cluster::configs::{ConfigResolver, topic_keys};
use milena_cluster::controller::topics::NewTopic;
use milena_coordinators::share::letter_route::DeadLetterRoute;
use milena_coordinators::share::partition::DeadLetters;
use milena_coordinators::share::state::SharePartitionKey;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex};
use milena_protocol::record::Compression;
use milena_replication::peers::BrokerConnector;
use milena_runtime::system::entropy::new_uuid;
use milena_runtime::telemetry::scrape::state::DeadLetterCounts;
use tokio::sync::Mutex;

use super::copies::{CopiedRecord, RecordCopy};
use crate::controller::active_controller::ActiveController;

/// How long delivery of a dead-letter record is retried before the share partition starts over.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(15);

/// More than a letter adds to its copy, apart from the group's name.
const LETTER_BYTES: usize = 4_096;
/// The maximum number of groups with dead-letter counters.
const MAX_COUNTED_GROUPS: usize = 1_000;

pub struct DeadLetterWriter {
    controller: Arc<ActiveController>,
    network: BrokerConnector,
    /// One for each codec. There is none until the first write, and after an error.
    producers: Mutex<Vec<(Compression, Arc<Producer>)>>,
    counts: parking_lot::Mutex<BTreeMap<Text, DeadLetterCounts>>,
}

/// The source and destination of dead-letter records.
pub(super) struct DeadLetterAddress<'a> {
    pub(super) from: &'a SharePartitionKey,
    /// The name of its topic.
    pub(super) topic: &'a str,
    pub(super) route: &'a DeadLetterRoute,
}

/// How far a write has come.
#[derive(Default)]
pub(super) struct WrittenLetters {
    pub(super) count: usize,
    /// Those of them that lack the copy that the group asks for.
    pub(super) without_copy: usize,
}

impl DeadLetterWriter {
    /// Creates a writer that connects on first use.
    pub fn new(controller: Arc<ActiveController>, network: BrokerConnector) -> Self {
        Self { controller, network, producers: Mutex::default(), counts: Default::default() }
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
        records: &[CopiedRecord],
    ) -> (WrittenLetters, Result<(), ClientError>) {
        let mut written = WrittenLetters::default();
        let (mut outcome, added_bytes) = (Ok(()), LETTER_BYTES + 2 * address.from.group.len());
        let may_not_fit = |record: &CopiedRecord| {
            record
                .copy
                .as_ref()
                .is_ok_and(|it| it.size_bytes + added_bytes > address.route.max_bytes)
        };
        // Each retry of a letter that waits would otherwise repeat the letters after it.
        for run in records.split_inclusive(may_not_fit) {
            outcome = self.try_write(address, letters, run, &mut written).await;
            if outcome.is_err() {
                break;
            }
        }
        if outcome.is_err() {
            // The topic may have been deleted and recreated with fewer partitions.
            self.producers.lock().await.clear();
        }
        self.count(&address.from.group, written.count, outcome.is_err());
        (written, outcome)
    }

    async fn try_write(
        &self,
        address: &DeadLetterAddress<'_>,
        letters: &DeadLetters,
        records: &[CopiedRecord],
        written: &mut WrittenLetters,
    ) -> Result<(), ClientError> {
        let plain = self.producer(Compression::None).await?;
        let mut sent = Vec::with_capacity(records.len());
        for CopiedRecord { offset, copy } in records {
            // Uncompressed, it might even exceed the largest request, which ends the connection.
            if copy.as_ref().is_ok_and(|copy| copy.size_bytes > address.route.max_bytes) {
                sent.push(None);
                continue;
            }
            let letter = letter(address, letters, *offset, copy.as_ref().map_err(String::as_str));
            sent.push(Some(plain.send(letter).await?));
        }
        for (delivery, CopiedRecord { offset, copy }) in sent.into_iter().zip(records) {
            let copy = copy.as_ref().map_err(String::as_str);
            let mut has_copy = copy.is_ok();
            if rejection(delivery).await?.is_some() {
                let compressing = self.producer(Compression::Zstd).await?;
                let delivery = compressing.send(letter(address, letters, *offset, copy)).await?;
                if let Some(code) = rejection(Some(delivery)).await? {
                    if code == ErrorCode::MESSAGE_TOO_LARGE {
                        let message = Some("raise the topic's max.message.bytes".to_owned());
                        return Err(Refused { code, message }.of("a dead letter"));
                    }
                    let why = code.to_string();
                    plain.send(letter(address, letters, *offset, Err(&why))).await?.wait().await?;
                    has_copy = false;
                }
            }
            written.count += 1;
            written.without_copy += usize::from(!has_copy);
        }
        Ok(())
    }

    async fn producer(&self, compression: Compression) -> Result<Arc<Producer>, ClientError> {
        let mut producers = self.producers.lock().await;
        if let Some((_, known)) = producers.iter().find(|(codec, _)| *codec == compression) {
            return Ok(Arc::clone(known));
        }
        let options = ProducerOptions {
            compression,
            linger: Duration::ZERO,
            delivery_timeout: DELIVERY_TIMEOUT,
            create_topics: false,
            ..ProducerOptions::default()
        };
        let client = self.network.client().await?;
        let made = Arc::new(Producer::new(client, options).without_size_limit());
        producers.push((compression, Arc::clone(&made)));
        Ok(made)
    }
}

/// Waits for a letter, and returns the code if the topic rejects it for its size or content. One
/// without a delivery was too large to be sent.
async fn rejection(delivery: Option<Delivery>) -> Result<Option<ErrorCode>, ClientError> {
    let Some(delivery) = delivery else { return Ok(Some(ErrorCode::MESSAGE_TOO_LARGE)) };
    match delivery.wait().await {
        Err(error) if error.is_about_records() => Ok(error.code()),
        delivered => delivered.map(|_| None),
    }
}

fn letter(
    DeadLetterAddress { from, topic, route }: &DeadLetterAddress<'_>,
    letters: &DeadLetters,
    offset: Offset,
    copy: Result<&RecordCopy, &str>,
) -> NewRecord {
    let partitions = route.partitions.and_then(|count| i32::try_from(count).ok()).unwrap_or(1);
    let place = PartitionIndex(from.partition.0 % partitions.max(1));
    let mut letter = NewRecord::new(route.topic.as_str()).partition(place);
    let mut headers = letters.headers(from, topic, offset);
    match copy {
        Ok(copy) => {
            (letter.key, letter.value) = (copy.key.clone(), copy.value.clone());
            letter.headers.clone_from(&copy.headers);
            if route.has_headers && copy.key.is_none() && copy.value.is_none() {
                letter = letter.header(EMPTY_RECORD, "true");
            }
        }
        Err(why) => {
            let [.., (_, message)] = &mut headers;
            *message = format!("{message} Not copied: {why}");
        }
    }
    if route.needs_key && letter.key.is_none() {
        let key = format!("{} {topic}-{}@{offset}", from.group, from.partition);
        letter = letter.key(key).header(GENERATED_KEY, "true");
    }
    headers.into_iter().fold(letter, |letter, (name, value)| letter.header(name, value))
}
