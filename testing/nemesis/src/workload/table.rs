//! A table in a compacted topic. A transactional writer sets and deletes keys and aborts some of
//! its transactions. An auditor reads the topic repeatedly and compares it with the writer's model.
//!
//! A key changes at most once after its first write, so no later write can hide a value that
//! reappears.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use milena_seeds::Rng;
use parking_lot::Mutex;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaResult;
use rdkafka::message::Message;
use rdkafka::producer::{BaseRecord, DefaultProducerContext, Producer, ThreadedProducer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};

use super::contract::{Workload, WorkloadContext};
use super::progress::{Counter, Progress};
use super::settings::ClientSettings;
use super::threads::{ClientThreads, pause};
use super::topics;
use crate::cluster::needs::ClusterNeeds;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::history::check::table::{TableContents, TableModel};
use crate::report::verdict::Verdict;
use crate::spec::Spec;

const PARTITIONS: u32 = 3;
/// Tombstones and markers expire sooner than most faults end.
const CONFIGS: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("delete.retention.ms", "500"),
    ("min.cleanable.dirty.ratio", "0.01"),
    ("segment.ms", "500"),
];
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

/// With the option `local`, it has another topic, which is not tiered.
pub fn create(spec: &mut Spec) -> RunResult<Box<dyn Workload>> {
    Ok(Box::new(TableWorkload { is_local: spec.take("local", false)?, ..Default::default() }))
}

#[derive(Default)]
struct TableWorkload {
    is_local: bool,
    table: Option<Arc<CompactedTable>>,
    threads: ClientThreads,
    progress: Progress,
}

impl Workload for TableWorkload {
    fn declare(&self, needs: &mut ClusterNeeds) {
        needs.settings.push("log.cleaner.backoff.ms=200".to_owned());
    }

    fn start(&mut self, context: &WorkloadContext) -> RunResult {
        let name = if self.is_local { "nemesis-local-table" } else { "nemesis-table" };
        let mut topic = topics::describe(context, name, PARTITIONS);
        topic.configs.retain(|(key, _)| !(self.is_local && topics::is_tier_config(key)));
        topic.configs.extend(CONFIGS.map(|(key, value)| (key.into(), value.into())));
        topics::create(context, &topic)?;
        let table = Arc::new(CompactedTable {
            name,
            settings: ClientSettings::for_topic(context, name)?,
            model: Mutex::default(),
            differences: Mutex::default(),
            commits: self.progress.counter(),
            audits: self.progress.counter(),
            compacted: AtomicU64::new(0),
        });
        let (writer, auditor, random) = (table.clone(), table.clone(), Rng::new(context.seed));
        self.threads.spawn(move |is_over| Ok(writer.write(random, is_over)?));
        self.threads.spawn(move |is_over| {
            while pause(AUDIT_PAUSE * auditor.settings.slowdown.isqrt(), is_over) {
                auditor.audit()?;
            }
            Ok(())
        });
        self.table = Some(table);
        Ok(())
    }

    fn progress(&self) -> u64 {
        self.progress.laps()
    }

    fn events(&self) -> Vec<(&'static str, u64)> {
        let counts = self.table.iter().map(|table| table.compacted.load(Ordering::Relaxed));
        vec![("compacted records", counts.sum())]
    }

    fn stop(&mut self) -> RunResult {
        self.threads.stop()
    }

    fn finish(&mut self, _: &WorkloadContext, _: &mut Deployment) -> RunResult<Verdict> {
        let table = self.table.take().ok_or("it has not started")?;
        let is_complete = (0..FINAL_ATTEMPTS).any(|_| table.audit().unwrap_or(false));
        let differences = std::mem::take(&mut *table.differences.lock());
        let mut violations: Vec<_> =
            differences.iter().map(|(key, what)| format!("key {key} {what}")).collect();
        violations.extend((!is_complete).then(|| "the last audit could not read it".to_owned()));
        let (keys, audits) = (table.model.lock().key_count(), table.audits.value());
        Ok(Verdict { summary: format!("{keys} keys, {audits} audits"), violations })
    }
}

/// State shared by the writer and the auditor.
struct CompactedTable {
    name: &'static str,
    settings: ClientSettings,
    model: Mutex<TableModel>,
    /// What was wrong, by key.
    differences: Mutex<BTreeMap<u64, String>>,
    commits: Counter,
    audits: Counter,
    /// The least number of versions of the progress key that compaction has removed.
    compacted: AtomicU64,
}

impl CompactedTable {
    /// Writes transactions until `is_over` is set.
    fn write(&self, mut random: Rng, is_over: &AtomicBool) -> KafkaResult<()> {
        let settings = &self.settings;
        let mut unchanged = VecDeque::new();
        let mut number = 0;
        while !is_over.load(Ordering::Relaxed) {
            let producer: TableProducer = settings
                .producer()
                .set("transactional.id", self.name)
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
                is_usable = transact(&producer, self.name, number, &changes, commits).is_ok();
                if is_usable && commits {
                    self.model.lock().commit(number, &changes);
                    unchanged.extend(new_keys);
                    self.commits.add(1);
                } else if !commits {
                    self.model.lock().abort(&before);
                }
                std::thread::sleep(WRITE_PAUSE * settings.slowdown);
            }
        }
        Ok(())
    }

    /// Returns whether the topic could be read. A read that takes longer than `delete.retention.ms`
    /// may miss a tombstone or a marker, so a difference counts only if a second read has it too.
    fn audit(&self) -> KafkaResult<bool> {
        let Some(mut differences) = self.compare()? else { return Ok(false) };
        if !differences.is_empty() {
            let Some(again) = self.compare()? else { return Ok(false) };
            differences.retain(|key, _| again.contains_key(key));
        }
        self.audits.add(1);
        for (key, difference) in differences {
            if self.differences.lock().insert(key, difference.clone()).is_none() {
                eprintln!("compacted topic: key {key} {difference}");
            }
        }
        Ok(true)
    }

    fn compare(&self) -> KafkaResult<Option<BTreeMap<u64, String>>> {
        let before = self.model.lock().clone();
        let contents = read(self, before.last_committed)?;
        Ok(contents.map(|contents| before.differences(&self.model.lock(), &contents)))
    }
}

fn transact(
    producer: &TableProducer,
    topic: &str,
    number: u64,
    changes: &[(u64, Option<u64>)],
    commits: bool,
) -> KafkaResult<()> {
    let send = |partition: u64, key: u64, value: Option<u64>| {
        let (key, value) = (key.to_be_bytes(), value.map(u64::to_be_bytes));
        let mut record = BaseRecord::<[u8], [u8]>::to(topic)
            .partition(i32::try_from(partition).unwrap_or(0))
            .key(&key);
        record.payload = value.as_ref().map(<[u8; 8]>::as_slice);
        producer.send(record).map_err(|(error, _)| error)
    };
    let partitions = u64::from(PARTITIONS);
    producer.begin_transaction()?;
    changes.iter().try_for_each(|(key, value)| send(key % partitions, *key, *value))?;
    (0..partitions).try_for_each(|partition| send(partition, PROGRESS_KEY, Some(number)))?;
    // An abort would drop records that are not sent yet.
    producer.flush(TIMEOUT)?;
    if commits { producer.commit_transaction(TIMEOUT) } else { producer.abort_transaction(TIMEOUT) }
}

/// Reads each partition from its start up to a committed transaction; `None` after a timeout.
fn read(table: &CompactedTable, transaction: u64) -> KafkaResult<Option<TableContents>> {
    let mut unseen_versions = table.commits.value() * u64::from(PARTITIONS);
    let consumer: BaseConsumer = table.settings.consumer(table.name).create()?;
    let mut partitions = TopicPartitionList::new();
    let mut unfinished: Vec<i32> = (0..).take(PARTITIONS as usize).collect();
    for partition in &unfinished {
        partitions.add_partition_offset(table.name, *partition, Offset::Beginning)?;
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
            (PROGRESS_KEY, _) => unseen_versions = unseen_versions.saturating_sub(1),
            (key, Some(value)) => drop(contents.insert(key, value)),
            (key, None) => drop(contents.remove(&key)),
        }
    }
    table.compacted.fetch_max(unseen_versions.saturating_sub(PARTITIONS.into()), Ordering::Relaxed);
    Ok(Some(contents))
}
