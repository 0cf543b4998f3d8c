//! Writes the same small log to many partitions.
//!
//! | segment | holds |
//! |---|---|
//! | first | two leader epochs, a committed and an aborted transaction; gaps if it is compacted |
//! | second | an aborted transaction, a tombstone, and a transaction that stays open |
//! | active | a committed transaction, and last batches that only the buffer or the journal has |
//!
//! A log is journaled in the background only after a sync of its active segment, so the script
//! pauses more often for such logs.

use std::collections::BTreeMap;
use std::path::PathBuf;

use milena_client::admin::NewTopic;
use milena_client::consumer::Isolation;
use milena_protocol::ids::{NodeId, Timestamp};
use milena_protocol::record::builder::{BatchBuilder, BatchOptions};

use super::case::{LogKind, Stop, WritePath};
use super::cluster::{Cluster, RunError};
use super::files::FileCopies;
use super::records::SentBatch;
use super::requests::{Partition, Producer, Session, Source, node_id, retry};
use crate::clients::allow_fast_writes;
use crate::fetched::{Record, records_of};
use crate::host::CHUNK_BYTES;
use crate::plan::Mount;

/// Makes the nodes create their write buffers before the logs need them.
const FILLER: Partition = Partition { topic: "filler", index: 0 };
/// The periodic syncs after which a journal without new entries is emptied.
const SYNCS_TO_EMPTY_JOURNAL: usize = 3;
/// A segment has the records of one day, so their timestamps roll it.
const TOPIC_SETTINGS: [(&str, &str); 4] = [
    ("segment.ms", "80000000"),
    ("message.timestamp.after.max.ms", "999999999"),
    // The later segments are in the future, so only the first one is compacted.
    ("min.compaction.lag.ms", "1"),
    ("file.delete.delay.ms", "0"),
];

/// A partition to write.
#[derive(Clone, Copy, Debug)]
pub(super) struct ScriptedLog {
    pub(super) partition: Partition,
    pub(super) kind: LogKind,
    /// The node that leads it before the stop.
    pub(super) leader: usize,
}

/// What the script has written.
pub(super) struct Written {
    /// As consumers have read them.
    pub(super) records: BTreeMap<Partition, Vec<Record>>,
    /// The committed records that the first segment had before it was compacted.
    pub(super) first_records: BTreeMap<Partition, Vec<Record>>,
    /// The batches of the idempotent producer.
    pub(super) idempotent: Vec<SentBatch>,
    /// The end offset at the last periodic sync.
    pub(super) synced_end: i64,
    /// The producer whose transaction is open.
    pub(super) undecided: Producer,
    /// Copies of the watched files, the oldest first.
    pub(super) older: Vec<FileCopies>,
}

/// Writes the logs, and returns less than a second after the nodes' last sync.
pub(super) async fn write_logs(
    cluster: &Cluster,
    logs: &[ScriptedLog],
    watched: &[PathBuf],
) -> Result<Written, RunError> {
    let is_journaled = logs.iter().any(|log| log.kind.writes == WritePath::Journaled);
    let pause_if_journaled = async |syncs: usize| {
        for _ in (0..syncs).filter(|_| is_journaled) {
            cluster.wait_for_sync().await;
        }
    };
    cluster.start().await?;
    let session = Session::open(cluster.roots.len()).await?;
    create_topics(&session, logs).await?;
    let mut plain = session.new_producer(None).await?;
    let mut decided = session.new_producer(Some("decided")).await?;
    let mut undecided = session.new_producer(Some("undecided")).await?;
    let mut script = Script { session, logs, end: 0, day: 0, idempotent: Vec::new() };
    script.send(&mut plain, "ab").await?;
    script.transact(&mut decided, "cd", true).await?;
    script.send(&mut plain, "ef").await?;
    let first_records = script.read(&BTreeMap::new()).await?;
    cluster.stop(Stop::Sigterm, false).await?;
    let mut older = vec![FileCopies::of(watched)?];
    cluster.mount(Mount::New)?;
    cluster.start().await?;
    script.session = Session::open(cluster.roots.len()).await?;
    script.restore_leaders().await?;
    script.fill().await?;
    cluster.wait_for_sync().await;
    script.transact(&mut decided, "bg", false).await?;
    script.send(&mut plain, "aef").await?;
    script.send(&mut plain, "ch").await?;

    script.day += 1;
    script.send(&mut plain, "ai").await?;
    script.wait_for_compaction().await?;
    older.push(FileCopies::of(watched)?);
    script.transact(&mut decided, "jk", false).await?;
    script.send(&mut plain, "lH").await?;
    script.send(&mut undecided, "mn").await?;
    // The coordinator's record of the open transaction must not depend on the journal.
    pause_if_journaled(SYNCS_TO_EMPTY_JOURNAL).await;
    script.send(&mut plain, "bo").await?;
    pause_if_journaled(1).await;

    script.day += 1;
    script.send(&mut plain, "pq").await?;
    pause_if_journaled(1).await;
    script.transact(&mut decided, "rs", true).await?;
    cluster.wait_for_sync().await;
    older.push(FileCopies::of(watched)?);
    script.send(&mut plain, "tu").await?;
    script.send(&mut plain, "av").await?;
    let mut records = script.read(&BTreeMap::new()).await?;
    cluster.wait_for_sync().await;
    // Otherwise the files that a power cut leaves would depend on the number of logs.
    script.partitions().try_for_each(|partition| cluster.sync_names(&partition.to_string()))?;
    let synced_end = script.end;
    script.send(&mut plain, "wx").await?;
    script.send(&mut plain, "yz").await?;
    records = script.read(&records).await?;
    Ok(Written {
        records,
        first_records,
        idempotent: script.idempotent,
        synced_end,
        undecided,
        older,
    })
}

async fn create_topics(session: &Session, logs: &[ScriptedLog]) -> Result<(), RunError> {
    retry(async || {
        let brokers = session.admin.describe_cluster().await?.brokers.len();
        if brokers < session.nodes {
            return Err("a broker does not join".into());
        }
        Ok(allow_fast_writes(&session.admin).await?)
    })
    .await?;
    let mut topics = BTreeMap::from([(FILLER.topic, NewTopic::new(FILLER.topic).partitions(1))]);
    for ScriptedLog { partition, kind, leader } in logs {
        let topic = topics.entry(partition.topic).or_insert_with(|| {
            let compacted = kind.is_compacted.then_some(("cleanup.policy", "compact"));
            let flushed = kind.is_flushed().then_some(("flush.messages", "1"));
            let settings = TOPIC_SETTINGS.into_iter().chain(compacted).chain(flushed);
            settings
                .fold(NewTopic::new(partition.topic), |it, (name, value)| it.config(name, value))
        });
        let mut replicas: Vec<NodeId> = (0..session.nodes).map(node_id).collect();
        replicas.swap(0, *leader);
        topic.assignment.push(replicas);
    }
    let topics: Vec<NewTopic> = topics.into_values().collect();
    for (_, created) in session.admin.create_topics(&topics, false).await? {
        created?;
    }
    Ok(())
}

struct Script<'a> {
    session: Session,
    logs: &'a [ScriptedLog],
    /// The log end offset of every partition.
    end: i64,
    day: i64,
    idempotent: Vec<SentBatch>,
}

impl Script<'_> {
    fn partitions(&self) -> impl Iterator<Item = Partition> {
        self.logs.iter().map(|log| log.partition)
    }

    async fn send(&mut self, producer: &mut Producer, keys: &'static str) -> Result<(), RunError> {
        let batch = SentBatch { base_offset: self.end, producer: *producer, day: self.day, keys };
        let mut pending: Vec<Partition> = self.partitions().collect();
        retry(async || {
            let batches = pending.iter().map(|partition| (*partition, batch.encode(*partition)));
            let results = self.session.produce(producer.transactional_id, batches).await;
            pending.retain(|partition| results.get(partition) != Some(&Ok(batch.base_offset)));
            let Some(failed) = pending.first() else { return Ok(()) };
            self.session.refresh().await;
            Err(format!("{failed} returns {:?} for {batch:?}", results.get(failed)).into())
        })
        .await?;
        self.end = batch.end_offset();
        producer.next_sequence += keys.len() as i32;
        self.idempotent.extend(producer.transactional_id.is_none().then_some(batch));
        Ok(())
    }

    async fn transact(
        &mut self,
        producer: &mut Producer,
        keys: &'static str,
        commits: bool,
    ) -> Result<(), RunError> {
        self.send(producer, keys).await?;
        *producer = self.session.end_transaction(*producer, commits).await?;
        self.end += 1;
        retry(async || {
            let offsets = self.partitions().map(|partition| (partition, self.end - 1));
            let found = self.session.fetch(Source::Leader(Isolation::ReadUncommitted), offsets);
            let marked = found.await.into_values().filter(|it| it.high_watermark.0 == self.end);
            if marked.count() < self.logs.len() {
                Err("a marker is missing".into())
            } else {
                Ok(())
            }
        })
        .await
    }

    async fn restore_leaders(&self) -> Result<(), RunError> {
        retry(async || {
            self.session.elect_preferred_leaders().await;
            let is_ready = |log: &ScriptedLog| {
                let known = self.session.describe(log.partition);
                let expected = (Some(node_id(log.leader)), self.session.nodes);
                known.is_some_and(|it| (it.leader, it.isr.len()) == expected)
            };
            if self.logs.iter().all(is_ready) {
                Ok(())
            } else {
                Err("leaders do not return".into())
            }
        })
        .await
    }

    async fn fill(&self) -> Result<(), RunError> {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.append(Timestamp(0), None, Some(&[1; CHUNK_BYTES]), &[]);
        let batch = builder.build()?;
        retry(async || {
            self.session.refresh().await;
            let results = self.session.produce(None, [(FILLER, batch.clone())].into_iter()).await;
            results.get(&FILLER).and_then(|it| it.ok()).ok_or("the filler is rejected")?;
            Ok(())
        })
        .await
    }

    async fn wait_for_compaction(&self) -> Result<(), RunError> {
        let compacted = || self.logs.iter().filter(|log| log.kind.is_compacted);
        for node in 0..self.session.nodes {
            retry(async || {
                let offsets = compacted().map(|log| (log.partition, 0));
                let found = self.session.fetch(Source::Replica(node_id(node)), offsets).await;
                let firsts =
                    found.values().filter_map(|it| records_of(it).ok()?.into_iter().next());
                let is_done =
                    firsts.filter(|first| first.offset > 0).count() == compacted().count();
                if is_done { Ok(()) } else { Err("a log is not compacted".into()) }
            })
            .await?;
        }
        Ok(())
    }

    /// Reads each partition to its end, after the records that are known.
    async fn read(
        &self,
        known: &BTreeMap<Partition, Vec<Record>>,
    ) -> Result<BTreeMap<Partition, Vec<Record>>, RunError> {
        let mut records = known.clone();
        loop {
            let next = |partition| {
                let last = records.get(&partition).and_then(|records| records.last());
                (partition, last.map_or(0, |last| last.offset + 1))
            };
            let offsets = self.partitions().map(next).filter(|(_, next)| *next < self.end);
            let offsets: Vec<_> = offsets.collect();
            if offsets.is_empty() {
                return Ok(records);
            }
            let source = Source::Leader(Isolation::ReadUncommitted);
            let found = self.session.fetch(source, offsets.iter().copied()).await;
            for (partition, next) in offsets {
                let read = found.get(&partition).map(records_of).transpose()?.unwrap_or_default();
                if read.first().is_none_or(|first| first.offset < next) {
                    return Err(format!("{partition} cannot be read at {next}").into());
                }
                records.entry(partition).or_default().extend(read);
            }
        }
    }
}
