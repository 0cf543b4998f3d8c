//! Checks a restarted cluster through requests alone.
//!
//! With an intact copy of every record, nothing may change for clients, all replicas must become
//! identical, and the cluster healthy. Otherwise the intact records must stay at their offsets, no
//! acknowledged offset may be used again, and health must name what is missing.

use std::collections::{BTreeMap, BTreeSet};

use milena_client::consumer::Isolation::{ReadCommitted, ReadUncommitted};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{ProducerEpoch, ProducerId};
use milena_reports::health::{Diagnosis, check_cluster};

use super::case::VICTIM;
use super::cluster::RunError;
use super::expectation::{Expectation, Reading, Verdict};
use super::records::{SentBatch, value_at};
use super::requests::{Backoff, Partition, Producer, Session, Source, node_id, retry};

pub(super) const METADATA_LOG: &str = "__cluster_metadata-0";

/// The leader epoch of each record that a pass has found, by partition.
type Found = BTreeMap<Partition, BTreeMap<i64, i32>>;

/// Returns the partitions that fail, each with the reason.
pub(super) async fn verify(
    nodes: usize,
    expectations: Vec<Expectation>,
    undecided: Producer,
) -> Result<BTreeMap<Partition, String>, RunError> {
    let expected = expectations.into_iter().map(|it| (it.partition, it)).collect();
    let session = Session::open(nodes).await?;
    let mut it = Verification { session, expected, failures: BTreeMap::new() };
    it.retry_batches().await;
    it.read(Source::Leader(ReadCommitted)).await;
    it.read(Source::Leader(ReadUncommitted)).await;
    if nodes > 1 {
        it.let_victim_lead().await;
        it.retry_batches().await;
        it.read(Source::Leader(ReadCommitted)).await;
    }
    it.append().await;
    if let Err(error) = it.session.end_transaction(undecided, false).await
        && !is_fenced_by_loss(&it.session, &error).await?
    {
        it.step("abort", async |_, pending| fail_all(pending, &error)).await;
    }
    it.expected.values_mut().for_each(|expected| expected.is_decided = true);
    it.read(Source::Leader(ReadCommitted)).await;
    let found = it.compare_replicas().await;
    it.check_health(found).await;
    Ok(it.failures)
}

/// Whether a single node has fenced its producers, and reports that their states may be lost.
async fn is_fenced_by_loss(session: &Session, error: &RunError) -> Result<bool, RunError> {
    if session.nodes > 1 || !error.to_string().ends_with("PRODUCER_FENCED") {
        return Ok(false);
    }
    let findings = check_cluster(&session.admin).await?.diagnosis.findings;
    let losses = findings.iter().filter(|it| it.kind == "partitions that have lost records");
    Ok(losses.flat_map(|it| &it.which).any(|item| item.starts_with("__transaction_state-0")))
}

/// Returns what health says about the metadata log, if a single node no longer knows all topics.
pub(super) async fn report_of_lost_topics(
    partitions: impl Iterator<Item = Partition>,
) -> Result<Option<String>, RunError> {
    let session = Session::open(1).await?;
    let transactions = Partition { topic: "__transaction_state", index: 0 };
    if partitions.chain([transactions]).all(|partition| session.describe(partition).is_some()) {
        return Ok(None);
    }
    retry(async || {
        let findings = check_cluster(&session.admin).await?.diagnosis.findings;
        let mut items = findings.into_iter().flat_map(|finding| finding.which);
        let report = items.find(|item| item.starts_with(METADATA_LOG));
        Ok(Some(report.ok_or("topics are gone, and health does not name the metadata log")?))
    })
    .await
}

fn fail_all(pending: &[&Expectation], error: &RunError) -> Vec<Verdict> {
    pending.iter().map(|_| Verdict::Failed(error.to_string())).collect()
}

struct Verification {
    session: Session,
    /// The partitions that have not failed.
    expected: BTreeMap<Partition, Expectation>,
    failures: BTreeMap<Partition, String>,
}

impl Verification {
    /// Repeats an attempt for the partitions that have neither passed nor failed it.
    async fn step(
        &mut self,
        name: &str,
        mut attempt: impl AsyncFnMut(&Session, &[&Expectation]) -> Vec<Verdict>,
    ) {
        let mut pending: Vec<&Expectation> = self.expected.values().collect();
        let (mut backoff, mut is_late) = (Backoff::new(), false);
        while !pending.is_empty() {
            let verdicts = attempt(&self.session, &pending).await;
            let has_advanced = verdicts.iter().any(|it| matches!(it, Verdict::Advanced));
            let mut verdicts = verdicts.into_iter();
            pending.retain(|expected| match verdicts.next().expect("one for each partition") {
                Verdict::Passed => false,
                Verdict::Advanced => true,
                Verdict::Waiting(_) if !is_late => true,
                Verdict::Waiting(why) | Verdict::Failed(why) => {
                    self.failures.insert(expected.partition, format!("{name}: {why}"));
                    false
                }
            });
            if !pending.is_empty() && !has_advanced {
                is_late = !backoff.wait().await;
                self.session.refresh().await;
            }
        }
        self.expected.retain(|partition, _| !self.failures.contains_key(partition));
    }

    async fn read(&mut self, source: Source) -> Found {
        let mut readings: BTreeMap<Partition, Reading> = self
            .expected
            .iter()
            .map(|(at, expected)| (*at, Reading::new(expected, source)))
            .collect();
        self.step(&format!("{source:?}"), async |session, pending| {
            let offsets = pending.iter().map(|it| (it.partition, readings[&it.partition].next));
            let responses = session.fetch(source, offsets).await;
            // The pass over the replica itself must find the records that consumers do not get.
            let may_be_withheld = |it: &&Expectation| {
                let code = responses.get(&it.partition).map(|response| response.error_code);
                matches!(source, Source::Leader(ReadUncommitted))
                    && !it.is_whole()
                    && code == Some(ErrorCode::KAFKA_STORAGE_ERROR)
            };
            let health = match pending.iter().any(may_be_withheld) {
                true => check_cluster(&session.admin).await.ok(),
                false => None,
            };
            let advance = |expected: &&Expectation| {
                let reading = readings.get_mut(&expected.partition).expect("each has a reading");
                if let Some(health) = health.as_ref().filter(|_| may_be_withheld(expected))
                    && is_unconfirmed(&health.diagnosis, expected.partition, reading.next)
                {
                    reading.next += 1;
                    return Verdict::Advanced;
                }
                reading.advance(expected, responses.get(&expected.partition))
            };
            pending.iter().map(advance).collect()
        })
        .await;
        readings.into_iter().map(|(partition, reading)| (partition, reading.found)).collect()
    }

    /// Sends the producer's last batches again, as it would if their responses were lost.
    async fn retry_batches(&mut self) {
        let count = self.expected.values().map(|it| it.retries.len()).max().unwrap_or(0);
        for index in 0..count {
            let intact = |expected: &Expectation| {
                let batch = expected.retries.get(index).copied();
                batch.filter(|batch| !expected.destroyed.contains(&batch.base_offset))
            };
            self.step("retry", async |session, pending| {
                let encode =
                    |it: &&Expectation| Some((it.partition, intact(it)?.encode(it.partition)));
                let results = session.produce(None, pending.iter().filter_map(encode)).await;
                let judge = |it: &&Expectation| {
                    let Some(SentBatch { base_offset, .. }) = intact(it) else {
                        return Verdict::Passed;
                    };
                    match results.get(&it.partition) {
                        Some(Ok(offset)) if *offset == base_offset => Verdict::Passed,
                        Some(Ok(offset)) => {
                            Verdict::Failed(format!("{base_offset} is stored again at {offset}"))
                        }
                        Some(Err(ErrorCode::DUPLICATE_SEQUENCE_NUMBER)) => Verdict::Passed,
                        // The producer's state may be lost with the records.
                        Some(Err(code)) if !code.is_retriable() && !it.is_whole() => {
                            Verdict::Passed
                        }
                        other => rejection(other.and_then(|result| result.err())),
                    }
                };
                pending.iter().map(judge).collect()
            })
            .await;
        }
    }

    /// Only a leader shows its producer state and its aborted transactions.
    async fn let_victim_lead(&mut self) {
        self.step("election", async |session, pending| {
            session.prefer_victim(pending.iter().map(|it| it.partition)).await;
            session.elect_preferred_leaders().await;
            let judge = |expected: &&Expectation| match session.describe(expected.partition) {
                Some(it) if it.leader == Some(node_id(VICTIM)) && it.isr.len() == session.nodes => {
                    Verdict::Passed
                }
                other => Verdict::Waiting(format!("{:?}", other.map(|it| (it.leader, it.isr)))),
            };
            pending.iter().map(judge).collect()
        })
        .await;
    }

    /// Produces one more record.
    async fn append(&mut self) {
        let mut offsets = BTreeMap::new();
        self.step("append", async |session, pending| {
            let batches =
                pending.iter().map(|it| (it.partition, next_batch(it).encode(it.partition)));
            let results = session.produce(None, batches).await;
            let judge = |it: &&Expectation| match results.get(&it.partition) {
                Some(Ok(offset)) if *offset == it.end() || *offset > it.end() && it.may_skip() => {
                    offsets.insert(it.partition, *offset);
                    Verdict::Passed
                }
                Some(Ok(offset)) => {
                    Verdict::Failed(format!("gets offset {offset}; the log ended at {}", it.end()))
                }
                other => rejection(other.and_then(|result| result.err())),
            };
            pending.iter().map(judge).collect()
        })
        .await;
        for (partition, expected) in &mut self.expected {
            expected.appended = Some((offsets[partition], value_at(*partition, expected.end())));
        }
    }

    /// Reads every replica, and returns what the damaged one has.
    async fn compare_replicas(&mut self) -> Found {
        let victim = self.read(Source::Replica(node_id(VICTIM))).await;
        for node in (0..self.session.nodes).filter(|node| *node != VICTIM) {
            let other = self.read(Source::Replica(node_id(node))).await;
            let judge = |it: &&Expectation| match victim[&it.partition] == other[&it.partition] {
                true => Verdict::Passed,
                false => Verdict::Failed(format!("node {} has other epochs", node_id(node))),
            };
            self.step("replicas", async |_, pending| pending.iter().map(judge).collect()).await;
        }
        victim
    }

    async fn check_health(&mut self, found: Found) {
        let is_anything_wrong = !self.failures.is_empty()
            || self.expected.values().any(|it| it.is_in_doubt || !it.is_whole());
        let mut missing: BTreeMap<Partition, BTreeSet<i64>> = BTreeMap::new();
        for (partition, expected) in &self.expected {
            let offsets = expected.destroyed.iter().filter(|it| !found[partition].contains_key(it));
            missing.insert(*partition, offsets.copied().collect());
        }
        self.step("health", async |session, pending| {
            // A header may have been restored since.
            let firsts = pending
                .iter()
                .filter_map(|it| Some((it.partition, *missing[&it.partition].first()?)));
            let responses = session.fetch(Source::Leader(ReadUncommitted), firsts).await;
            let diagnosis = match check_cluster(&session.admin).await {
                Ok(health) => health.diagnosis,
                Err(error) => {
                    return pending.iter().map(|_| Verdict::Waiting(error.to_string())).collect();
                }
            };
            let judge = |it: &&Expectation| {
                let missing = missing.get_mut(&it.partition).expect("each has an entry");
                if let Some(first) = missing.first() {
                    let mut reading = Reading::new(it, Source::Leader(ReadUncommitted));
                    reading.next = *first;
                    if let failed @ Verdict::Failed(_) =
                        reading.advance(it, responses.get(&it.partition))
                    {
                        return failed;
                    }
                    missing.retain(|offset| !reading.found.contains_key(offset));
                }
                judge_health(it, missing, &diagnosis, is_anything_wrong)
            };
            pending.iter().map(judge).collect()
        })
        .await;
    }
}

/// The producer continues its sequence, unless its state may be lost.
fn next_batch(expected: &Expectation) -> SentBatch {
    let last = *expected.retries.last().expect("the script has idempotent batches");
    let next_sequence = last.producer.next_sequence + last.keys.len() as i32;
    let mut producer = Producer { next_sequence, ..last.producer };
    if !expected.is_whole() {
        (producer.id, producer.epoch) = (ProducerId::NONE, ProducerEpoch::NONE);
        producer.next_sequence = -1;
    }
    SentBatch { base_offset: expected.end(), producer, keys: "a", ..last }
}

fn rejection(code: Option<ErrorCode>) -> Verdict {
    match code {
        None => Verdict::Waiting("has no leader that responds".to_owned()),
        Some(code) if code.is_retriable() => Verdict::Waiting(format!("returns {code}")),
        Some(code) => Verdict::Failed(format!("returns {code}")),
    }
}

fn judge_health(
    expected: &Expectation,
    missing: &BTreeSet<i64>,
    diagnosis: &Diagnosis,
    is_anything_wrong: bool,
) -> Verdict {
    let name = expected.partition.to_string();
    let items = diagnosis.findings.iter().flat_map(|finding| &finding.which);
    let is_about = |item: &&String| item.split([' ', ':', ',']).any(|word| word == name);
    let about: Vec<&String> = items.filter(is_about).collect();
    let is_named = |at| about.iter().any(|it| names_offset(split_unconfirmed(it).0, at));
    if let Some(offset) = missing.iter().find(|at| !is_named(**at)) {
        return Verdict::Waiting(format!("does not name offset {offset}: {about:?}"));
    }
    if missing.is_empty() && !expected.is_in_doubt && !about.is_empty() {
        return Verdict::Waiting(format!("nothing is missing, but {about:?}"));
    }
    if !diagnosis.healthy && !is_anything_wrong {
        let findings: Vec<_> =
            diagnosis.findings.iter().map(|it| (&it.title, it.examples(2))).collect();
        let is_about_others = diagnosis
            .findings
            .iter()
            .flat_map(|it| &it.which)
            .any(|item| item.starts_with(expected.partition.topic) && !is_about(&item));
        if !is_about_others {
            return Verdict::Waiting(format!("{findings:?}"));
        }
    }
    Verdict::Passed
}

/// Returns whether health names an offset as withheld until the damage before it is skipped.
fn is_unconfirmed(diagnosis: &Diagnosis, partition: Partition, offset: i64) -> bool {
    let name = format!("{partition} ");
    let mut items = diagnosis.findings.iter().flat_map(|finding| &finding.which);
    items.any(|it| it.starts_with(&name) && names_offset(split_unconfirmed(it).1, offset))
}

fn split_unconfirmed(item: &str) -> (&str, &str) {
    item.split_once("; unconfirmed").unwrap_or((item, ""))
}

/// Returns whether a text such as `offsets 4 to 7`, `offset 4` or `offsets from 4` has an offset.
fn names_offset(text: &str, offset: i64) -> bool {
    let words: Vec<&str> = text.split([' ', ':', ',', ';', '(', ')']).chain([""; 3]).collect();
    let number = |word: &str| word.parse::<i64>().ok();
    words.windows(4).any(|words| match *words {
        ["offsets", first, "to", last] => number(first)
            .zip(number(last))
            .is_some_and(|(first, last)| (first..=last).contains(&offset)),
        ["offsets", "from", first, _] => number(first).is_some_and(|first| first <= offset),
        ["offset", only, ..] => number(only) == Some(offset),
        _ => false,
    })
}
