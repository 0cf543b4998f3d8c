//! A table in a compacted topic. A transactional writer sets and deletes keys and aborts some of
//! its transactions. An auditor reads the topic repeatedly and compares it with the writer's model.
//!
//! A key changes at most once after its first write, so no later write can hide a value that
//! reappears.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use milena_seeds::Rng;
use parking_lot::Mutex;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaResult;
use rdkafka::message::Message;
use rdkafka::producer::{BaseRecord, DefaultProducerContext, Producer, ThreadedProducer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};

use super::settings::{COMPACTED_PARTITIONS, COMPACTED_TOPIC, ClientSettings};
use crate::history::check::table::{TableContents, TableModel, TableVerdict};

/// The key that every transaction sets to its number in each partition.
const PROGRESS_KEY: u64 = 0;
/// The number of new keys per transaction.
const NEW_KEYS: u64 = 4;
/// A key changes once this many newer keys exist, when its first value is in a sealed segment.
const KEY_AGE: usize = 100;
const WRITE_PAUSE: Duration = Duration::from_millis(100);
const AUDIT_PAUSE: Duration = Duration::from_secs(2);
/// The timeout of one call of the producer, and of one read of the topic.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The number of attempts for the final audit.
const FINAL_ATTEMPTS: usize = 6;

type TableProducer = ThreadedProducer<DefaultProducerContext>;

/// State shared by the writer and the auditor.
#[derive(Clone, Debug, Default)]
pub struct CompactedTable {
    model: Arc<Mutex<TableModel>>,
    verdict: Arc<Mutex<TableVerdict>>,
}

impl CompactedTable {
    /// Writes transactions until `is_over` is set.
    pub fn write(
        &self,
        settings: &ClientSettings,
        mut random: Rng,
        is_over: &AtomicBool,
    ) -> KafkaResult<()> {
        let mut unchanged = VecDeque::new();
        let mut number = 0;
        while !is_over.load(Ordering::Relaxed) {
            let producer: TableProducer = settings
                .producer()
                .set("transactional.id", COMPACTED_TOPIC)
                .set("message.timeout.ms", "10000")
                .set("transaction.timeout.ms", "10000")
                .create()?;
            let mut is_usable = producer.init_transactions(TIMEOUT).is_ok();
            while is_usable && !is_over.load(Ordering::Relaxed) {
                number += 1;
                let new_keys = number * NEW_KEYS..(number + 1) * NEW_KEYS;
                let mut changes: Vec<_> = new_keys.clone().map(|key| (key, Some(number))).collect();
                for key in unchanged.drain(..unchanged.len().saturating_sub(KEY_AGE)) {
                    changes.push((key, random.one_in(8).then_some(number)));
                }
                let commits = !random.one_in(4);
                let before = self.model.lock().begin(&changes);
                is_usable = transact(&producer, number, &changes, commits).is_ok();
                if is_usable && commits {
                    self.model.lock().commit(number, &changes);
                    unchanged.extend(new_keys);
                } else if !commits {
                    self.model.lock().abort(&before);
                }
                std::thread::sleep(WRITE_PAUSE * settings.slowdown);
            }
        }
        Ok(())
    }

    pub fn audit_until(&self, settings: &ClientSettings, is_over: &AtomicBool) -> KafkaResult<()> {
        while !is_over.load(Ordering::Relaxed) {
            self.audit(settings)?;
            std::thread::sleep(AUDIT_PAUSE * settings.slowdown.isqrt());
        }
        Ok(())
    }

    /// Runs a final audit, and returns the verdict on all audits.
    pub fn finish(&self, settings: &ClientSettings) -> KafkaResult<TableVerdict> {
        let mut is_complete = false;
        for _ in 0..FINAL_ATTEMPTS {
            is_complete = is_complete || self.audit(settings)?;
        }
        let keys = self.model.lock().key_count();
        Ok(TableVerdict { keys, was_read_to_the_end: is_complete, ..self.verdict.lock().clone() })
    }

    /// Returns whether the topic could be read. A read that takes longer than `delete.retention.ms`
    /// may miss a tombstone or a marker, so a difference counts only if a second read has it too.
    fn audit(&self, settings: &ClientSettings) -> KafkaResult<bool> {
        let Some(mut differences) = self.compare(settings)? else { return Ok(false) };
        if !differences.is_empty() {
            let Some(again) = self.compare(settings)? else { return Ok(false) };
            differences.retain(|key, _| again.contains_key(key));
        }
        let mut verdict = self.verdict.lock();
        verdict.audits += 1;
        for (key, difference) in differences {
            if verdict.differences.insert(key, difference.clone()).is_none() {
                eprintln!("compacted topic: key {key} {difference}");
            }
        }
        Ok(true)
    }

    fn compare(&self, settings: &ClientSettings) -> KafkaResult<Option<BTreeMap<u64, String>>> {
        let before = self.model.lock().clone();
        let contents = read(settings, before.last_committed)?;
        Ok(contents.map(|contents| before.differences(&self.model.lock(), &contents)))
    }
}

fn transact(
    producer: &TableProducer,
    number: u64,
    changes: &[(u64, Option<u64>)],
    commits: bool,
) -> KafkaResult<()> {
    let send = |partition: u64, key: u64, value: Option<u64>| {
        let (key, value) = (key.to_be_bytes(), value.map(u64::to_be_bytes));
        let mut record = BaseRecord::<[u8], [u8]>::to(COMPACTED_TOPIC)
            .partition(i32::try_from(partition).unwrap_or(0))
            .key(&key);
        record.payload = value.as_ref().map(<[u8; 8]>::as_slice);
        producer.send(record).map_err(|(error, _)| error)
    };
    let partitions = u64::from(COMPACTED_PARTITIONS);
    producer.begin_transaction()?;
    changes.iter().try_for_each(|(key, value)| send(key % partitions, *key, *value))?;
    (0..partitions).try_for_each(|partition| send(partition, PROGRESS_KEY, Some(number)))?;
    // An abort would drop records that are not sent yet.
    producer.flush(TIMEOUT)?;
    if commits { producer.commit_transaction(TIMEOUT) } else { producer.abort_transaction(TIMEOUT) }
}

/// Reads each partition from its start up to a committed transaction; `None` after a timeout.
fn read(settings: &ClientSettings, transaction: u64) -> KafkaResult<Option<TableContents>> {
    let consumer: BaseConsumer = settings.consumer("nemesis-auditor").create()?;
    let mut partitions = TopicPartitionList::new();
    let mut unfinished: Vec<i32> = (0..).take(COMPACTED_PARTITIONS as usize).collect();
    for partition in &unfinished {
        partitions.add_partition_offset(COMPACTED_TOPIC, *partition, Offset::Beginning)?;
    }
    consumer.assign(&partitions)?;
    let number = |bytes: Option<&[u8]>| Some(u64::from_be_bytes(*bytes?.first_chunk()?));
    let mut contents = TableContents::new();
    let deadline = Instant::now() + TIMEOUT;
    while !unfinished.is_empty() {
        if Instant::now() > deadline {
            return Ok(None);
        }
        // The client retries after errors.
        let Some(Ok(message)) = consumer.poll(Duration::from_millis(100)) else { continue };
        match (number(message.key()).unwrap_or(u64::MAX), number(message.payload())) {
            (PROGRESS_KEY, progress) if progress >= Some(transaction) => {
                unfinished.retain(|partition| *partition != message.partition());
            }
            (PROGRESS_KEY, _) => {}
            (key, Some(value)) => drop(contents.insert(key, value)),
            (key, None) => drop(contents.remove(&key)),
        }
    }
    Ok(Some(contents))
}
