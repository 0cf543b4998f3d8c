//! One producer commits, aborts and commits. Each transaction writes a record to two topics, and an
//! offset of a group of its own.
//!
//! With any settings, nothing of a transaction is ever visible unless its producer has requested
//! the commit, no record of a committed one is aborted, and every transaction ends. If both topics
//! are synced, or no node loses power, a transaction is visible whole or not at all, and whole if
//! its commit was acknowledged or seen.

use std::cell::RefCell;
use std::fmt::Display;
use std::time::Duration;

use milena_client::consumer::Isolation::{ReadCommitted, ReadUncommitted};
use milena_nemesis::history::operation::OperationOutcome;
use milena_nemesis::history::partition::{Write, check_partition};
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
/// Where a transaction writes.
const PARTS: [&str; 3] = ["a-0", "b-0", "offsets"];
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

/// Offsets, each with the number of the transaction that wrote there.
type Numbers = Vec<(i64, u64)>;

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
                    self.note_visible(partition, &parse_numbers(&found.keys)?)?;
                }
            }
            sleep(READ_INTERVAL).await;
        }
    }

    /// Only now is it known whether the commit was requested before a consumer saw its effect.
    fn note_visible(&self, part: impl Display, visible: &Numbers) -> Result<(), RunError> {
        for &(offset, number) in visible {
            if self.outcomes.borrow()[number as usize] == Outcome::Uncommitted {
                return Err(format!("exposed: transaction {number} at {part}@{offset}").into());
            }
            self.raise(number as usize, Outcome::Committed);
        }
        Ok(())
    }

    /// Returns the transactions that are visible in each of the [`PARTS`].
    async fn wait_until_ended(&self) -> Result<Vec<Numbers>, RunError> {
        let session = &self.stage.session;
        eventually("open transaction", async || {
            let mut records = Vec::new();
            for partition in PARTITIONS {
                let found = read(session, Source::Leader(ReadCommitted), partition).await?;
                let (stable, end) = (found.last_stable_offset, found.high_watermark);
                if stable < end {
                    return Err(format!("{partition} is stable up to {stable} of {end}").into());
                }
                records.push(parse_numbers(&found.keys)?);
            }
            let count = self.outcomes.borrow().len();
            records.push(fetch_stable_offsets(session, count).await?);
            Ok(records)
        })
        .await
    }

    /// Fails if a partition still has a record of a committed transaction, and hides it.
    async fn check_aborted(&self, partition: Partition, visible: &Numbers) -> Result<(), RunError> {
        let (session, source) = (&self.stage.session, Source::Leader(ReadUncommitted));
        let stored = eventually("unreadable", async || read(session, source, partition).await);
        let mut stored = parse_numbers(&stored.await?.keys)?;
        stored.retain(|(_, number)| self.outcomes.borrow()[*number as usize] >= Outcome::Committed);
        let writes = stored.into_iter().map(Write::stored);
        Ok(check_partition(&format!("aborted in {partition}"), writes, visible.clone())?)
    }

    async fn check_outcomes(&self) -> Result<(), RunError> {
        // Until then, a replica that has just been elected can hide committed records.
        let health = self.stage.require_health().await;
        // A marker may arrive between the reads of two partitions, but not in a second pass.
        self.wait_until_ended().await?;
        let parts = self.wait_until_ended().await?;
        for (part, visible) in PARTS.into_iter().zip(&parts) {
            self.note_visible(part, visible)?;
        }
        for (partition, visible) in PARTITIONS.into_iter().zip(&parts) {
            self.check_aborted(partition, visible).await?;
        }
        let kept = if self.stage.keeps_acknowledged() { Outcome::Committed } else { Outcome::Safe };
        let writes = (0..).zip(self.outcomes.borrow().clone()).map(|(number, known)| {
            let outcome = if known >= kept { OperationOutcome::Ok } else { OperationOutcome::Info };
            Write { outcome, ..Write::required(number) }
        });
        for (part, visible) in PARTS.into_iter().zip(parts) {
            check_partition(&format!("partial or lost in {part}"), writes.clone(), visible)?;
        }
        health
    }
}

fn parse_numbers(keys: &Keys) -> Result<Numbers, RunError> {
    keys.iter().map(|(offset, key)| Ok((*offset, key.parse()?))).collect()
}

fn group(transaction: usize) -> String {
    format!("group-{transaction}")
}

/// Fails while a transaction is open in one of the groups.
async fn fetch_stable_offsets(session: &Session, count: usize) -> Result<Numbers, RunError> {
    let topic = OffsetFetchRequestTopics {
        name: PARTITIONS[0].topic.into(),
        partition_indexes: vec![PartitionIndex(0)],
        ..Default::default()
    };
    // The offsets topic has one partition.
    let (_, coordinator) = session.admin.client().coordinator(&group(0)).await?;
    let mut offsets = Vec::new();
    for (number, group) in (0..).zip((0..count).map(group)) {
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
        if partition.is_some_and(|it| it.committed_offset.0 >= 0) {
            offsets.push((number as i64, number));
        }
    }
    Ok(offsets)
}
