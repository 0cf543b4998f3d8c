//! One producer commits, aborts and commits. Each transaction writes a record to two topics, and an
//! offset of a group of its own.
//!
//! With any settings, nothing of a transaction is ever visible unless its producer has requested
//! the commit, no record of a committed one is aborted, and every transaction ends. If both topics
//! are synced, or no node loses power, a transaction is visible whole or not at all, and whole if
//! its commit was acknowledged or seen.

use std::cell::RefCell;
use std::time::Duration;

use milena_client::consumer::Isolation::{ReadCommitted, ReadUncommitted};
use milena_protocol::api::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use milena_protocol::ids::PartitionIndex;
use tokio::time::sleep;

use super::cluster::MAX_TRANSACTION_MS;
use super::full_disk;
use super::producer::{Failure, TransactionalProducer};
use super::requests::{Keys, create_topics, eventually, new_topic, read};
use super::scenario::{Durability, ProducerFate};
use super::stage::Stage;
use crate::enumeration::{Partition, RunError, Session, Source};

const PARTITIONS: [Partition; 2] =
    [Partition { topic: "a", index: 0 }, Partition { topic: "b", index: 0 }];
/// Whether each transaction commits. A lost marker of either kind is followed by one of the other.
const ENDINGS: [bool; 3] = [true, false, true];
/// These stay open across a periodic sync, so that their records can outlive their markers.
const SLOW_TRANSACTIONS: [usize; 2] = [1, 2];
/// The timeout of a transaction whose producer never returns.
const SHORT_TRANSACTION_MS: i32 = 5_000;
/// The transactions that may be rejected after the fault is over.
const REJECTIONS: usize = 2;
/// The pause between two passes of the consumer.
const READ_INTERVAL: Duration = Duration::from_millis(500);

/// What clients know about a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    /// Aborted or undecided.
    Uncommitted,
    /// Its commit was requested.
    InDoubt,
    /// Its commit was acknowledged, or a consumer has seen it.
    Committed,
    /// It was committed and synced before the fault, or committed after it.
    Safe,
}

struct Transactions<'a> {
    stage: &'a Stage,
    version: u8,
    timeout_ms: i32,
    /// By the number of the transaction, which is the key of its records.
    outcomes: RefCell<Vec<Outcome>>,
}

pub(super) async fn run(stage: &Stage, version: u8, fate: ProducerFate) -> Result<(), RunError> {
    let scenario = stage.scenario;
    let topics = [0, 1].map(|index| {
        let nodes = (1..=scenario.replicas).map(|place| (index + place) % scenario.nodes).collect();
        let is_mixed = scenario.durability == Durability::Mixed;
        let is_synced = scenario.durability.is_synced() || is_mixed && index == 0;
        new_topic(PARTITIONS[index].topic, &[nodes], is_synced)
    });
    create_topics(&stage.session, &topics).await?;
    let vanishes = fate == ProducerFate::Vanishes;
    let timeout_ms = if vanishes { SHORT_TRANSACTION_MS } else { MAX_TRANSACTION_MS };
    let transactions = Transactions { stage, version, timeout_ms, outcomes: RefCell::default() };
    tokio::select! {
        biased;
        exposed = Box::pin(transactions.consume()) => exposed,
        result = Box::pin(transactions.produce(fate)) => result,
    }
}

impl<'a> Transactions<'a> {
    async fn new_producer(&self) -> Result<TransactionalProducer<'a>, RunError> {
        TransactionalProducer::init(&self.stage.session, self.version, self.timeout_ms).await
    }

    async fn produce(&self, fate: ProducerFate) -> Result<(), RunError> {
        let (stage, mut producer) = (self.stage, self.new_producer().await?);
        self.commit_safely(&mut producer).await?;
        self.wait_until_ended().await?;
        stage.wait_for_syncs().await;
        let operation = async {
            let script = async {
                for commits in ENDINGS {
                    self.transact(&mut producer, commits, |phase| stage.enter(phase)).await?;
                }
                Ok::<_, RunError>(())
            };
            tokio::select! {
                biased;
                () = stage.cluster.counter.struck(), if fate != ProducerFate::Continues => Ok(()),
                result = script => result,
            }?;
            if fate == ProducerFate::Vanishes && stage.cluster.volume(0).free_bytes().is_some() {
                // The markers need space that other records do not get.
                full_disk::use_up_allocated_space(&stage.session, PARTITIONS[0]).await?;
                self.wait_until_ended().await?;
            }
            Ok(())
        };
        stage.perform(operation).await?;
        if fate == ProducerFate::Restarts {
            producer = self.new_producer().await?;
        }
        if fate != ProducerFate::Vanishes {
            self.commit_safely(&mut producer).await?;
        }
        self.check_outcomes().await
    }

    /// Runs a transaction, and returns whether its end was acknowledged.
    async fn transact(
        &self,
        producer: &mut TransactionalProducer<'a>,
        commits: bool,
        enter: impl Fn(String),
    ) -> Result<bool, RunError> {
        let number = self.outcomes.borrow().len();
        self.outcomes.borrow_mut().push(Outcome::Uncommitted);
        let attempt = async {
            for partition in PARTITIONS {
                enter(format!("write-{}-{number}", partition.topic));
                producer.write(partition, &number.to_string()).await?;
            }
            enter(format!("offsets-{number}"));
            producer.commit_offset(&group(number), PARTITIONS[0]).await?;
            if SLOW_TRANSACTIONS.contains(&number) && !self.stage.scenario.durability.is_synced() {
                enter(format!("pause-{number}"));
                self.stage.wait_for_syncs().await;
            }
            enter(format!("{}-{number}", if commits { "commit" } else { "abort" }));
            if commits {
                self.raise(number, Outcome::InDoubt);
            }
            producer.end(commits).await
        };
        match attempt.await {
            Ok(()) if commits => self.raise(number, Outcome::Committed),
            Ok(()) => {}
            Err(Failure::Stalled(error)) => return Err(error),
            Err(Failure::Rejected(code)) => {
                let history = &self.stage.cluster.history;
                history.note(None, format_args!("transaction {number} fails with {code}"));
                *producer = self.new_producer().await?;
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Commits a transaction that no fault can touch.
    async fn commit_safely(
        &self,
        producer: &mut TransactionalProducer<'a>,
    ) -> Result<(), RunError> {
        for _ in 0..=REJECTIONS {
            let number = self.outcomes.borrow().len();
            let note = |phase| self.stage.cluster.history.note(None, phase);
            if self.transact(producer, true, note).await? {
                self.raise(number, Outcome::Safe);
                return Ok(());
            }
        }
        Err("stalled: every new transaction is rejected".into())
    }

    fn raise(&self, number: usize, outcome: Outcome) {
        let known = &mut self.outcomes.borrow_mut()[number];
        *known = outcome.max(*known);
    }

    /// Reads both topics again and again from the fault on. Returns only a violation.
    async fn consume(&self) -> Result<(), RunError> {
        self.stage.cluster.counter.struck().await;
        let session = eventually("start", async || Session::open(self.stage.scenario.nodes).await);
        let session = session.await?;
        loop {
            for partition in PARTITIONS {
                if let Ok(found) = read(&session, Source::Leader(ReadCommitted), partition).await {
                    self.note_visible(partition, &found.keys)?;
                }
            }
            sleep(READ_INTERVAL).await;
        }
    }

    fn note_visible(&self, partition: Partition, keys: &Keys) -> Result<(), RunError> {
        for (offset, key) in keys {
            let number: usize = key.parse()?;
            if self.outcomes.borrow()[number] == Outcome::Uncommitted {
                return Err(format!("exposed: transaction {number} at {partition}@{offset}").into());
            }
            self.raise(number, Outcome::Committed);
        }
        Ok(())
    }

    /// Returns the records of both topics, and whether each transaction's group has an offset.
    async fn wait_until_ended(&self) -> Result<(Vec<Keys>, Vec<bool>), RunError> {
        let session = &self.stage.session;
        eventually("open transaction", async || {
            let mut records = Vec::new();
            for partition in PARTITIONS {
                let found = read(session, Source::Leader(ReadCommitted), partition).await?;
                let (stable, end) = (found.last_stable_offset, found.high_watermark);
                if stable < end {
                    return Err(format!("{partition} is stable up to {stable} of {end}").into());
                }
                records.push(found.keys);
            }
            let count = self.outcomes.borrow().len();
            Ok((records, fetch_stable_offsets(session, count).await?))
        })
        .await
    }

    /// Fails if a partition still has a record of a committed transaction, and hides it.
    async fn check_aborted(&self, partition: Partition, visible: &Keys) -> Result<(), RunError> {
        let (session, source) = (&self.stage.session, Source::Leader(ReadUncommitted));
        let stored = eventually("unreadable", async || read(session, source, partition).await);
        for (offset, key) in stored.await?.keys {
            let outcome = self.outcomes.borrow()[key.parse::<usize>()?];
            if outcome >= Outcome::Committed && !visible.contains_key(&offset) {
                return Err(format!("aborted: transaction {key} at {partition}@{offset}").into());
            }
        }
        Ok(())
    }

    async fn check_outcomes(&self) -> Result<(), RunError> {
        // Until then, a replica that has just been elected can hide committed records.
        let health = self.stage.require_health().await;
        // A marker may arrive between the reads of two partitions, but not in a second pass.
        self.wait_until_ended().await?;
        let (records, offsets) = self.wait_until_ended().await?;
        for (partition, keys) in PARTITIONS.into_iter().zip(&records) {
            self.note_visible(partition, keys)?;
        }
        for (partition, keys) in PARTITIONS.into_iter().zip(&records) {
            self.check_aborted(partition, keys).await?;
        }
        let is_atomic = self.stage.keeps_acknowledged();
        for (number, outcome) in self.outcomes.borrow().iter().enumerate() {
            let count = |keys: &Keys| keys.values().filter(|it| **it == number.to_string()).count();
            let parts = [count(&records[0]), count(&records[1]), usize::from(offsets[number])];
            let is_required =
                *outcome == Outcome::Safe || is_atomic && *outcome == Outcome::Committed;
            let violation = match parts {
                [0, 0, 1] if *outcome == Outcome::Uncommitted => "exposed",
                [0, 0, 0] if is_required => "lost",
                [0, 0, 0] | [1, 1, 1] => continue,
                _ if is_atomic || is_required => "partial",
                _ => continue,
            };
            let what = format!("transaction {number} has {parts:?} of a, b and its offset");
            return Err(format!("{violation}: {what}, and is {outcome:?}").into());
        }
        health
    }
}

fn group(transaction: usize) -> String {
    format!("group-{transaction}")
}

/// Fails while a transaction is open in one of the groups.
async fn fetch_stable_offsets(session: &Session, count: usize) -> Result<Vec<bool>, RunError> {
    let topic = OffsetFetchRequestTopics {
        name: PARTITIONS[0].topic.into(),
        partition_indexes: vec![PartitionIndex(0)],
        ..Default::default()
    };
    // The offsets topic has one partition.
    let (_, coordinator) = session.admin.client().coordinator(&group(0)).await?;
    let mut offsets = Vec::new();
    for group in (0..count).map(group) {
        let groups = vec![OffsetFetchRequestGroup {
            group_id: group.as_str().into(),
            topics: Some(vec![topic.clone()]),
            ..Default::default()
        }];
        let request = OffsetFetchRequest { groups, require_stable: true, ..Default::default() };
        let response = coordinator.submit(&request, 9)?.wait().await?;
        let found = response.groups.first().ok_or("OffsetFetch returns no group")?;
        let partition = found.topics.first().and_then(|topic| topic.partitions.first());
        match partition.map_or(found.error_code, |it| it.error_code) {
            code if code.is_none() => {}
            code => return Err(format!("{group} returns {code}").into()),
        }
        offsets.push(partition.is_some_and(|it| it.committed_offset.0 >= 0));
    }
    Ok(offsets)
}
