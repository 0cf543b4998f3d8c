//! Finds the transactions that a failover has aborted, and those that it has torn: they are aborted
//! in one partition, while another had copied their commit marker.
//!
//! With transaction version 2, records of epoch e and a marker of epoch e + 1 are one transaction
//! in all partitions. With version 1 an epoch spans many, and only timestamps relate them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use milena_client::admin::Admin;
use milena_client::consumer::Isolation;
use milena_client::{ClientError, Refused};
use milena_protocol::api::describe_producers::{
    DescribeProducersRequest, DescribeProducersTopicRequest,
};
use milena_protocol::ids::{NodeId, PartitionIndex};
use milena_protocol::record::Batch;
use milena_protocol::record::control::ControlType;
use milena_reports::format::counts::counted;
use serde::Serialize;
use tokio::time::{Instant, timeout_at};
use utoipa::ToSchema;

use super::batches::{BatchReader, marker_type};

/// How long the whole search may take.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(8);
const PARALLEL_PARTITIONS: usize = 32;
/// How many offsets before the end are searched first. Each further search takes eight times more.
const FIRST_WINDOW: i64 = 64;

/// A transaction of the source that was open here at a failover.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, ToSchema)]
pub struct AbortedTransaction {
    pub producer_id: i64,
    /// The epoch of its records.
    pub producer_epoch: i16,
    /// The partitions in which it is aborted, as `TOPIC-PARTITION`.
    pub aborted_in: Vec<String>,
    /// The partitions in which it is committed. It is torn if there are any.
    pub committed_in: Vec<String>,
    /// With transaction version 1: those in which its producer has committed since it began.
    pub possibly_committed_in: Vec<String>,
}

impl AbortedTransaction {
    /// Whether consumers see, or may see, a part of it.
    pub fn is_torn(&self) -> bool {
        !self.committed_in.is_empty() || !self.possibly_committed_in.is_empty()
    }

    /// Describes its outcomes in one line. `list` formats the names of partitions.
    pub fn describe(&self, list: fn(&[String]) -> String) -> String {
        let outcomes = [
            ("aborted", &self.aborted_in),
            ("committed", &self.committed_in),
            ("possibly committed", &self.possibly_committed_in),
        ];
        let outcomes = outcomes.iter().filter(|(_, partitions)| !partitions.is_empty());
        let outcomes =
            outcomes.map(|(state, partitions)| format!("{state} in {}", list(partitions)));
        let Self { producer_id, producer_epoch, .. } = self;
        let outcomes = Vec::from_iter(outcomes).join("; ");
        format!("producer {producer_id}, epoch {producer_epoch}: {outcomes}")
    }
}

/// A partition with records of the source.
#[derive(Clone, Debug)]
pub(super) struct CopiedPartition {
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) leader: NodeId,
    /// Where the source's records end.
    pub(super) end: i64,
    pub(super) has_later_records: bool,
    /// Whether its aborted transactions are reported.
    pub(super) is_failed_over: bool,
}

impl CopiedPartition {
    fn name(&self) -> String {
        format!("{}-{}", self.topic, self.partition)
    }

    fn reader<'a>(&'a self, admin: &'a Admin, start: i64, end: i64) -> BatchReader<'a> {
        BatchReader::new(admin.client(), &self.topic, self.partition, start..end)
    }
}

/// An aborted transaction, as far as the search for its commit needs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct OpenTransaction {
    producer_id: i64,
    epoch: i16,
    /// The timestamp of its first batch, or the lowest value if that is unknown.
    began_at: i64,
    /// The index of the partition with that batch.
    began_in: usize,
}

/// The markers with which a partition was opened.
#[derive(Debug, Default)]
struct OpeningMarkers {
    aborted: Vec<OpenTransaction>,
    /// The producers whose state is cleared, so that the leader does not list them.
    cleared: Vec<i64>,
}

/// A transactional batch.
#[derive(Clone, Copy, Debug)]
struct TransactionBatch {
    epoch: i16,
    timestamp: i64,
    marker: Option<ControlType>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Committed,
    PossiblyCommitted,
    NotCommitted,
}

/// Returns the aborted transactions, and a warning if the search is incomplete.
pub(super) async fn find_aborted(
    admin: &Admin,
    partitions: &[CopiedPartition],
) -> (Vec<AbortedTransaction>, Option<String>) {
    let mut search = Search::new(partitions.len());
    search.read_markers(admin, partitions).await;
    if !search.open.is_empty() {
        search.list_producers(admin, partitions).await;
        search.find_commits(admin, partitions).await;
    }
    let warning = search.unread.values().next().map(|reason| {
        let count = counted(search.unread.len(), "partition");
        format!("The search for aborted and torn transactions has left out {count}: {reason}.")
    });
    let mut found: Vec<AbortedTransaction> = search.found.into_values().collect();
    for transaction in &mut found {
        transaction.aborted_in.sort();
        transaction.committed_in.sort();
        transaction.possibly_committed_in.sort();
    }
    (found, warning)
}

/// Partitions are given by their index in the list that is searched.
struct Search {
    deadline: Instant,
    /// By producer id and epoch, as `found`.
    open: BTreeMap<(i64, i16), OpenTransaction>,
    found: BTreeMap<(i64, i16), AbortedTransaction>,
    /// The producers that may have written to each partition.
    producers: Vec<BTreeSet<i64>>,
    unread: BTreeMap<usize, String>,
}

impl Search {
    fn new(partition_count: usize) -> Self {
        Self {
            deadline: Instant::now() + SEARCH_TIMEOUT,
            open: BTreeMap::new(),
            found: BTreeMap::new(),
            producers: vec![BTreeSet::new(); partition_count],
            unread: BTreeMap::new(),
        }
    }

    async fn read_markers(&mut self, admin: &Admin, partitions: &[CopiedPartition]) {
        let deadline = self.deadline;
        let mut reads = stream::iter(0..partitions.len())
            .map(|index| {
                bounded(deadline, index, opening_markers(admin, &partitions[index], index))
            })
            .buffer_unordered(PARALLEL_PARTITIONS);
        while let Some((index, result)) = reads.next().await {
            let Some(markers) = self.note(index, result) else { continue };
            self.producers[index].extend(markers.cleared);
            for open in markers.aborted {
                let (producer_id, producer_epoch) = (open.producer_id, open.epoch);
                let first = self.open.entry((producer_id, producer_epoch)).or_insert(open);
                if open.began_at < first.began_at {
                    *first = open;
                }
                let new = AbortedTransaction { producer_id, producer_epoch, ..Default::default() };
                let found = self.found.entry((producer_id, producer_epoch)).or_insert(new);
                found.aborted_in.push(partitions[index].name());
            }
        }
    }

    async fn list_producers(&mut self, admin: &Admin, partitions: &[CopiedPartition]) {
        let deadline = self.deadline;
        let mut reads = stream::iter(0..partitions.len())
            .map(|index| bounded(deadline, index, producer_ids(admin, &partitions[index])))
            .buffer_unordered(PARALLEL_PARTITIONS);
        while let Some((index, result)) = reads.next().await {
            let ids = self.note(index, result).unwrap_or_default();
            self.producers[index].extend(ids);
        }
    }

    async fn find_commits(&mut self, admin: &Admin, partitions: &[CopiedPartition]) {
        let mut wanted: Vec<Vec<OpenTransaction>> = Vec::new();
        for (index, producers) in self.producers.iter().enumerate() {
            let others = self.open.values().filter(|open| open.began_in != index);
            wanted.push(others.filter(|it| producers.contains(&it.producer_id)).copied().collect());
        }
        let (deadline, wanted) = (self.deadline, &wanted);
        let mut reads = stream::iter(0..partitions.len())
            .map(|it| bounded(deadline, it, verdicts(admin, &partitions[it], wanted[it].clone())))
            .buffer_unordered(PARALLEL_PARTITIONS);
        while let Some((index, result)) = reads.next().await {
            for (open, verdict) in self.note(index, result).unwrap_or_default() {
                let Some(found) = self.found.get_mut(&(open.producer_id, open.epoch)) else {
                    continue;
                };
                let name = partitions[index].name();
                match verdict {
                    Verdict::Committed => found.committed_in.push(name),
                    Verdict::PossiblyCommitted => found.possibly_committed_in.push(name),
                    Verdict::NotCommitted => {}
                }
            }
        }
    }

    fn note<T>(&mut self, index: usize, result: Result<T, String>) -> Option<T> {
        result.map_err(|reason| self.unread.insert(index, reason)).ok()
    }
}

async fn bounded<T>(
    deadline: Instant,
    index: usize,
    read: impl Future<Output = Result<T, ClientError>>,
) -> (usize, Result<T, String>) {
    match timeout_at(deadline, read).await {
        Ok(result) => (index, result.map_err(|error| error.to_string())),
        Err(_) => (index, Err("it took too long".to_owned())),
    }
}

async fn opening_markers(
    admin: &Admin,
    partition: &CopiedPartition,
    index: usize,
) -> Result<OpeningMarkers, ClientError> {
    let mut markers = OpeningMarkers::default();
    let mut next = partition.end;
    if !partition.has_later_records {
        return Ok(markers);
    }
    loop {
        // A response lists the aborted transactions that end in it, with their first offsets.
        let response = partition
            .reader(admin, next, next + FIRST_WINDOW)
            .fetch(Isolation::ReadCommitted)
            .await?;
        let bytes = response.records.map(|records| records.0).unwrap_or_default();
        let aborted = response.aborted_transactions.unwrap_or_default();
        let (mut rest, offset) = (&bytes[..], next);
        while let Ok((batch, later)) = Batch::parse(rest) {
            if marker_type(&batch) != Some(ControlType::Abort) {
                return Ok(markers);
            }
            (rest, next) = (later, batch.next_offset().0);
            let (producer_id, epoch) = (batch.producer_id().0, batch.producer_epoch().0);
            let first = aborted.iter().find(|it| it.producer_id.0 == producer_id);
            let first = first.map(|it| it.first_offset.0).filter(|it| *it < partition.end);
            if epoch < 0 {
                markers.cleared.push(producer_id);
            } else if let Some(first) = first.filter(|_| partition.is_failed_over) {
                // Retention may have deleted the first batch.
                let batch = partition.reader(admin, first, first + 1).next().await.ok().flatten();
                let began_at = batch.map_or(i64::MIN, |batch| batch.view().max_timestamp().0);
                let epoch = epoch - 1;
                markers.aborted.push(OpenTransaction {
                    producer_id,
                    epoch,
                    began_at,
                    began_in: index,
                });
            }
        }
        if next >= response.last_stable_offset.0 && response.last_stable_offset.0 >= partition.end {
            return Ok(markers);
        }
        if next == offset {
            let (topic, why) = (partition.topic.clone(), "its markers are not stable yet".into());
            let partition = PartitionIndex(partition.partition);
            return Err(ClientError::Unreadable { topic, partition, why });
        }
    }
}

async fn producer_ids(admin: &Admin, partition: &CopiedPartition) -> Result<Vec<i64>, ClientError> {
    let topic = DescribeProducersTopicRequest {
        name: partition.topic.as_str().into(),
        partition_indexes: vec![PartitionIndex(partition.partition)],
    };
    let request = DescribeProducersRequest { topics: vec![topic] };
    let response = admin.client().broker(partition.leader).await?.ask(&request).await?;
    let mut ids = Vec::new();
    for described in response.topics.iter().flat_map(|topic| &topic.partitions) {
        Refused::check(described.error_code, None).map_err(|it| it.of(partition.name()))?;
        ids.extend(described.active_producers.iter().map(|producer| producer.producer_id.0));
    }
    Ok(ids)
}

/// Reads a partition backwards from the end of the source's records, until each has a verdict.
async fn verdicts(
    admin: &Admin,
    partition: &CopiedPartition,
    mut wanted: Vec<OpenTransaction>,
) -> Result<Vec<(OpenTransaction, Verdict)>, ClientError> {
    let mut found = Vec::new();
    if wanted.is_empty() || partition.end == 0 {
        return Ok(found);
    }
    let last = partition.reader(admin, partition.end - 1, partition.end);
    let log_start = last.fetch(Isolation::ReadUncommitted).await?.log_start_offset.0.max(0);
    let mut window = FIRST_WINDOW;
    while !wanted.is_empty() {
        let start = partition.end.saturating_sub(window).max(log_start);
        let mut reader = partition.reader(admin, start, partition.end);
        let mut traces = vec![Trace::default(); wanted.len()];
        while let Some(shared) = reader.next().await? {
            let batch = shared.view();
            let (epoch, timestamp) = (batch.producer_epoch().0, batch.max_timestamp().0);
            let seen = TransactionBatch { epoch, timestamp, marker: marker_type(&batch) };
            for (open, trace) in wanted.iter().zip(&mut traces) {
                if open.producer_id == batch.producer_id().0 {
                    trace.add(open, seen);
                }
            }
        }
        for (open, trace) in std::mem::take(&mut wanted).into_iter().zip(traces) {
            match trace.verdict() {
                Some(verdict) => found.push((open, verdict)),
                None if start > log_start => wanted.push(open),
                None => {}
            }
        }
        window = window.saturating_mul(8);
    }
    Ok(found)
}

/// What the batches of a producer, from some offset on, show about one of its transactions.
#[derive(Clone, Copy, Debug, Default)]
struct Trace {
    /// The epoch of the records since the last marker.
    open_epoch: Option<i16>,
    commit: Option<Verdict>,
    /// Whether the batches reach back to before the transaction.
    is_complete: bool,
}

impl Trace {
    fn add(&mut self, open: &OpenTransaction, batch: TransactionBatch) {
        self.is_complete |= batch.epoch < open.epoch;
        let Some(marker) = batch.marker else {
            self.open_epoch = Some(batch.epoch);
            return;
        };
        let is_earlier = batch.epoch <= open.epoch && batch.timestamp < open.began_at;
        self.is_complete |= is_earlier;
        if self.open_epoch.take() != Some(open.epoch) || marker != ControlType::Commit {
            return;
        }
        if batch.epoch > open.epoch {
            self.commit = Some(Verdict::Committed);
        } else if !is_earlier {
            self.commit = Some(Verdict::PossiblyCommitted);
        }
    }

    /// `None` if earlier batches are needed.
    fn verdict(self) -> Option<Verdict> {
        self.commit.or(self.is_complete.then_some(Verdict::NotCommitted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DATA: Option<ControlType> = None;
    const COMMIT: Option<ControlType> = Some(ControlType::Commit);
    const ABORT: Option<ControlType> = Some(ControlType::Abort);

    /// The verdict on a transaction of epoch 5 that began at time 100.
    fn verdict(batches: &[(i16, i64, Option<ControlType>)]) -> Option<Verdict> {
        let open = OpenTransaction { producer_id: 1, epoch: 5, began_at: 100, began_in: 0 };
        let mut trace = Trace::default();
        for &(epoch, timestamp, marker) in batches {
            trace.add(&open, TransactionBatch { epoch, timestamp, marker });
        }
        trace.verdict()
    }

    #[test]
    fn with_version_2_the_next_epoch_commits_the_same_transaction() {
        let later = [(5, 100, DATA), (6, 110, COMMIT), (6, 120, DATA), (7, 130, COMMIT)];
        assert_eq!(verdict(&later), Some(Verdict::Committed));
        assert_eq!(verdict(&later[1..]), None);
    }

    #[test]
    fn with_version_2_other_transactions_of_the_producer_do_not_count() {
        let others = [(4, 90, DATA), (5, 105, COMMIT), (6, 120, DATA), (7, 130, COMMIT)];
        assert_eq!(verdict(&others), Some(Verdict::NotCommitted));
        let aborted = [(4, 90, DATA), (5, 95, COMMIT), (5, 100, DATA), (6, 110, ABORT)];
        assert_eq!(verdict(&aborted), Some(Verdict::NotCommitted));
    }

    #[test]
    fn with_version_1_only_a_later_commit_is_a_suspect() {
        assert_eq!(verdict(&[(5, 80, DATA), (5, 90, COMMIT)]), Some(Verdict::NotCommitted));
        assert_eq!(verdict(&[(5, 101, DATA), (5, 110, COMMIT)]), Some(Verdict::PossiblyCommitted));
    }
}
