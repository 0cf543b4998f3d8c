//! Reads a link's topics in both clusters, and compares them.
//!
//! A mirror is compared up to the source's ends at the start, and a promoted topic up to where the
//! source's records end in it. Memory is bounded by two fetches for each parallel partition.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use futures_util::future::join;
use futures_util::{StreamExt as _, stream};
use milena_client::ClientError;
use milena_client::admin::{Admin, OffsetSpec};
use milena_client::consumer::Isolation;
use milena_cluster::mirror::ledger::SourceTopic;
use milena_cluster::mirror::selection::OWN_MIRROR;
use milena_protocol::error_code::ErrorCode;
use milena_reports::format::size::format_bytes;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::batches::BatchReader;
use super::compare::{Advance, Comparison, Mismatch};
use super::read::{self, Progress, Urgency};
use super::status::{MirrorState, MirrorTopicStatus};
use crate::error::OperationError;

const PARALLEL_READS: usize = 16;
/// How long running mirrors may take to reach the source's ends.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(50);
/// How often a partition is compared again because its first records were deleted meanwhile.
const MAX_RESTARTS: usize = 5;

/// The result for a partition. A whole has the last result that a part has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum VerifyResult {
    Equal,
    /// Equal as far as the mirror reaches, but the source has later records.
    Lagging,
    /// A cluster has not returned all that was to be compared.
    #[default]
    Unreadable,
    Different,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Verification {
    pub link: String,
    /// For a whole link, also `Different` if a selected topic is not copied.
    pub result: VerifyResult,
    pub partitions: Vec<VerifiedPartition>,
    /// The selected topics that are not compared, by their name at the source, with the reason.
    pub skipped_topics: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct VerifiedPartition {
    pub topic: String,
    pub partition: i32,
    pub result: VerifyResult,
    /// The first difference, or why the partition cannot be read.
    pub problem: Option<String>,
    pub source_start: Option<i64>,
    pub source_end: Option<i64>,
    pub start: Option<i64>,
    /// In a promoted topic, where the source's records end.
    pub end: Option<i64>,
    /// The batches with equal bytes, and their size.
    pub equal_batches: u64,
    pub equal_bytes: u64,
    /// The batches that the clusters have compacted differently. Their common records are equal.
    pub compacted_batches: u64,
    pub equal_records: u64,
    /// In a promoted topic, the offsets that the source has after the switch.
    pub records_only_at_source: i64,
}

/// A topic, and the offsets of its partitions in both clusters.
struct TopicPlan<'a> {
    status: &'a MirrorTopicStatus,
    /// With the results that the offsets alone determine, which have a `problem`. Empty for a
    /// promoted topic that the source has deleted.
    partitions: Vec<VerifiedPartition>,
}

/// Compares the named topics of a link, or all, with their source.
///
/// # Errors
/// When the link has no such topics, or `source` is another cluster than its source. A partition
/// that cannot be read is part of the result.
pub async fn verify(
    admin: &Admin,
    source: &Admin,
    link: &str,
    topics: &[String],
    progress: &mut Progress<'_>,
) -> Result<Verification, OperationError> {
    let reports = read::reports(admin, link, Urgency::Patient).await?;
    let known = read::require_link(admin, &reports, link, topics).await?;
    let status = known.status(topics);
    let source_id = source.client().metadata().cluster_id.clone().unwrap_or_default();
    if source_id != status.source_cluster_id {
        return Err(OperationError::Invalid(format!(
            "link {link} copies from cluster {:?}, but the source's address leads to cluster \
             {source_id:?} from here; give its address with --from",
            status.source_cluster_id
        )));
    }
    if status.topics.is_empty() {
        return Err(OperationError::Invalid(format!("link {link} has no topics to compare")));
    }
    progress("listing the offsets");
    let entries = known.topics(topics).into_iter().map(|(_, topic)| &topic.entry.source);
    let planning = status.topics.iter().zip(entries).map(|it| plan(admin, source, it.0, it.1));
    let mut plans: Vec<TopicPlan<'_>> =
        stream::iter(planning).buffered(PARALLEL_READS).collect().await;
    let mut skipped_topics = status.skipped_topics.clone();
    let lacks_topics = topics.is_empty() && skipped_topics.values().any(|why| why != OWN_MIRROR);
    for plan in plans.iter().filter(|plan| plan.partitions.is_empty()) {
        let why = "it is writable here, and the source has deleted it".to_owned();
        skipped_topics.insert(plan.status.source_name.clone(), why);
    }
    if plans.iter().all(|plan| plan.partitions.is_empty()) {
        let problem = format!("link {link} has no topics to compare: the source has deleted them");
        return Err(OperationError::Invalid(problem));
    }
    let deadline = Instant::now() + CATCH_UP_TIMEOUT;
    for plan in &mut plans {
        plan.await_source_ends(admin, deadline).await;
    }
    let compacted = compacted_topics(admin, source, &status.topics).await;
    let names: Vec<&str> = status.topics.iter().map(|topic| topic.source_name.as_str()).collect();
    let times = source.topics_setting(&names, "retention.ms").await.unwrap_or_default();
    let sizes = source.topics_setting(&names, "retention.bytes").await.unwrap_or_default();
    let all = plans.iter().flat_map(|plan| plan.partitions.iter().map(|it| (plan.status, it)));
    let total = all.clone().count();
    let comparing = all.map(|(topic, partition)| {
        let cleanup = Cleanup {
            is_compacted: compacted.contains(&topic.name),
            retention_ms: times.get(&topic.source_name).and_then(|it| it.parse().ok()),
            retention_bytes: sizes.get(&topic.source_name).and_then(|it| it.parse().ok()),
        };
        verify_partition(admin, source, topic, partition.clone(), cleanup)
    });
    let mut results = stream::iter(comparing).buffer_unordered(PARALLEL_READS);
    let (mut partitions, mut bytes) = (Vec::<VerifiedPartition>::new(), 0_u64);
    loop {
        let size = format_bytes(i64::try_from(bytes).unwrap_or(i64::MAX));
        progress(&format!("compared {} of {total} partitions, with {size}", partitions.len()));
        // The progress is repeated while a large partition is read.
        let Ok(next) = tokio::time::timeout(Duration::from_secs(1), results.next()).await else {
            continue;
        };
        let Some(partition) = next else { break };
        bytes += partition.equal_bytes;
        partitions.push(partition);
    }
    partitions.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    let worst = partitions.iter().map(|it| it.result).max().unwrap_or_default();
    Ok(Verification {
        link: link.to_owned(),
        result: if lacks_topics { VerifyResult::Different } else { worst },
        partitions,
        skipped_topics,
    })
}

/// Why one cluster may lack records that the other has.
#[derive(Clone, Copy)]
struct Cleanup {
    is_compacted: bool,
    /// The source's limits, if it has them and they are known.
    retention_ms: Option<u64>,
    retention_bytes: Option<u64>,
}

impl Cleanup {
    /// Whether the source would have deleted a batch of this time, if a segment ended with it.
    /// `later_bytes` follow the batch.
    fn would_delete(self, max_timestamp: i64, later_bytes: u64) -> bool {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
        let age_ms = u128::try_from(max_timestamp).map_or(0, |time| now.saturating_sub(time));
        self.retention_ms.is_some_and(|limit| age_ms > limit.into())
            || self.retention_bytes.is_some_and(|limit| later_bytes >= limit)
    }
}

/// The topics that either cluster compacts. One whose settings cannot be read is compared strictly.
async fn compacted_topics(
    admin: &Admin,
    source: &Admin,
    topics: &[MirrorTopicStatus],
) -> BTreeSet<String> {
    let names: Vec<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
    let source_names: Vec<&str> = topics.iter().map(|topic| topic.source_name.as_str()).collect();
    let here = admin.topics_setting(&names, "cleanup.policy").await.unwrap_or_default();
    let there = source.topics_setting(&source_names, "cleanup.policy").await.unwrap_or_default();
    let compacted = topics.iter().filter(|topic| {
        let policies = [here.get(&topic.name), there.get(&topic.source_name)];
        policies.into_iter().flatten().any(|policy| policy.contains("compact"))
    });
    compacted.map(|topic| topic.name.clone()).collect()
}

async fn offsets(admin: &Admin, topic: &str, spec: OffsetSpec) -> Result<Vec<i64>, ClientError> {
    let found = admin.list_offsets(topic, spec, Isolation::ReadUncommitted).await?;
    Ok(found.into_iter().map(|found| found.offset.0).collect())
}

/// The start and the end of each partition.
async fn ranges(admin: &Admin, topic: &str) -> Result<Vec<(i64, i64)>, ClientError> {
    let starts = offsets(admin, topic, OffsetSpec::Earliest).await?;
    Ok(starts.into_iter().zip(offsets(admin, topic, OffsetSpec::Latest).await?).collect())
}

async fn plan<'a>(
    admin: &Admin,
    source: &Admin,
    status: &'a MirrorTopicStatus,
    original: &SourceTopic,
) -> TopicPlan<'a> {
    // The source is read last, so that it is not behind a healthy mirror.
    let here = ranges(admin, &status.name).await;
    let there = ranges(source, &original.name).await;
    let current_id = source.client().metadata().topic(&original.name).map(|topic| topic.id);
    let is_recreated = current_id.is_some_and(|id| original.is_recreated(id));
    let code = there.as_ref().err().and_then(ClientError::code);
    let is_deleted = is_recreated || code == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    let count = match (&there, status.switch) {
        (_, Some(_)) if is_deleted => 0,
        (Ok(there), None) => there.len().max(status.partition_count),
        _ => status.partition_count,
    };
    let mut partitions = Vec::new();
    for (partition, index) in (0..).zip(0..count) {
        let [own, other] = [&here, &there].map(|it| it.as_ref().ok()?.get(index).copied());
        let switch_offset = status.partitions.get(index).and_then(|it| it.switch_offset);
        let mut planned = VerifiedPartition {
            topic: status.name.clone(),
            partition,
            source_start: other.map(|it| it.0),
            source_end: other.map(|it| it.1),
            start: own.map(|it| it.0),
            end: if status.switch.is_some() { switch_offset } else { own.map(|it| it.1) },
            ..VerifiedPartition::default()
        };
        let unreadable = |why: String| Some(Mismatch::Unreadable(why));
        let different = |why: &str| Some(Mismatch::Different(why.to_owned()));
        let mismatch = match (&here, &there) {
            (Err(error), _) => unreadable(format!("here: {error}")),
            (_, Err(error)) => unreadable(format!("at the source: {error}")),
            _ if is_recreated => different("the topic was deleted and recreated at the source"),
            // Partitions that were added after the switch have no records of the source.
            _ if other.is_none() && switch_offset == Some(0) => continue,
            _ if other.is_none() => different("the source does not have this partition"),
            _ if own.is_none() => different("the mirror does not have this partition"),
            _ if planned.end.is_none() => unreadable("its leader has not reported".to_owned()),
            _ => None,
        };
        mismatch.into_iter().for_each(|mismatch| planned.fail(mismatch));
        partitions.push(planned);
    }
    TopicPlan { status, partitions }
}

impl TopicPlan<'_> {
    /// Raises the ends of a running mirror as it catches up, at most to the source's.
    async fn await_source_ends(&mut self, admin: &Admin, deadline: Instant) {
        let is_lagging = |it: &VerifiedPartition| it.problem.is_none() && it.end < it.source_end;
        let is_running = !matches!(self.status.state, MirrorState::Paused);
        while is_running && self.status.switch.is_none() && self.partitions.iter().any(is_lagging) {
            let Ok(ends) = offsets(admin, &self.status.name, OffsetSpec::Latest).await else {
                return;
            };
            for (partition, end) in self.partitions.iter_mut().zip(ends) {
                partition.end = partition.end.max(partition.source_end.min(Some(end)));
            }
            if Instant::now() >= deadline || !self.partitions.iter().any(is_lagging) {
                return;
            }
            sleep(CATCH_UP_INTERVAL).await;
        }
    }
}

impl VerifiedPartition {
    fn fail(&mut self, mismatch: Mismatch) {
        (self.result, self.problem) = match mismatch {
            Mismatch::Different(why) => (VerifyResult::Different, Some(why)),
            Mismatch::Unreadable(why) => (VerifyResult::Unreadable, Some(why)),
        };
    }
}

async fn verify_partition(
    admin: &Admin,
    source: &Admin,
    topic: &MirrorTopicStatus,
    mut planned: VerifiedPartition,
    cleanup: Cleanup,
) -> VerifiedPartition {
    for _ in 0..MAX_RESTARTS {
        let verified = compare_offsets(admin, source, topic, planned.clone(), cleanup).await;
        if planned.problem.is_some() || verified.result != VerifyResult::Unreadable {
            return verified;
        }
        let start = log_start(admin, &topic.name, planned.partition).await;
        let source_start = log_start(source, &topic.source_name, planned.partition).await;
        let has_moved = start > planned.start || source_start > planned.source_start;
        if !has_moved || start.is_none() || source_start.is_none() {
            return verified;
        }
        (planned.start, planned.source_start) = (start, source_start);
    }
    compare_offsets(admin, source, topic, planned, cleanup).await
}

/// The log start offset of a partition.
async fn log_start(admin: &Admin, topic: &str, partition: i32) -> Option<i64> {
    let starts = offsets(admin, topic, OffsetSpec::Earliest).await.ok()?;
    starts.get(usize::try_from(partition).ok()?).copied()
}

async fn compare_offsets(
    admin: &Admin,
    source: &Admin,
    topic: &MirrorTopicStatus,
    mut verified: VerifiedPartition,
    cleanup: Cleanup,
) -> VerifiedPartition {
    let offsets = [verified.source_start, verified.source_end, verified.start, verified.end];
    let ([Some(source_start), Some(source_end), Some(start), Some(end)], None) =
        (offsets, &verified.problem)
    else {
        return verified;
    };
    let (partition, is_compacted) = (verified.partition, cleanup.is_compacted);
    let there = |range| {
        BatchReader::new(source.client(), &topic.source_name, partition, range)
            .compacted(is_compacted)
    };
    let common = source_start.max(start)..source_end.min(end);
    let here = BatchReader::new(admin.client(), &topic.name, partition, common.clone());
    let mut comparison = Comparison::new(is_compacted);
    let outcome = async {
        compare(&mut comparison, there(common.clone()), here).await?;
        if end > source_end {
            let why = format!("the source ends at offset {source_end}, and the mirror at {end}");
            return Err(Mismatch::Different(why));
        }
        if topic.switch.is_some() {
            return Ok(None);
        }
        // Only offsets at which the source has records count, because compaction leaves gaps.
        let mut missing = there(source_start..start.min(source_end));
        while let Some(batch) = missing.next().await.map_err(unreadable_at_source)? {
            if cleanup.would_delete(batch.view().max_timestamp().0, comparison.equal_bytes) {
                continue;
            }
            let offset = batch.view().base_offset().0;
            return Err(Mismatch::Different(format!(
                "the mirror starts at offset {start}, and the source at {offset}; retention may \
                 have run earlier here"
            )));
        }
        first_offset(there(end.max(source_start)..source_end)).await
    };
    let outcome = outcome.await;
    match outcome {
        Ok(None) => verified.result = VerifyResult::Equal,
        Ok(Some(offset)) => {
            verified.result = VerifyResult::Lagging;
            verified.problem =
                Some(format!("offsets {offset} to {} are not copied", source_end - 1));
        }
        Err(mismatch) => verified.fail(mismatch),
    }
    VerifiedPartition {
        equal_batches: comparison.equal_batches,
        equal_bytes: comparison.equal_bytes,
        compacted_batches: comparison.compacted_batches,
        equal_records: comparison.equal_records,
        records_only_at_source: topic.switch.map_or(0, |_| (source_end - end).max(0)),
        ..verified
    }
}

async fn compare(
    comparison: &mut Comparison,
    mut source: BatchReader<'_>,
    mut mirror: BatchReader<'_>,
) -> Result<(), Mismatch> {
    loop {
        let (there, here) = join(source.fill(), mirror.fill()).await;
        there.map_err(unreadable_at_source)?;
        here.map_err(|error| Mismatch::Unreadable(format!("here: {error}")))?;
        let step = comparison.step(source.peek().as_ref(), mirror.peek().as_ref())?;
        let Some(advance) = step else { return Ok(()) };
        if advance != Advance::Mirror {
            source.advance();
        }
        if advance != Advance::Source {
            mirror.advance();
        }
    }
}

async fn first_offset(mut source: BatchReader<'_>) -> Result<Option<i64>, Mismatch> {
    let batch = source.next().await.map_err(unreadable_at_source)?;
    Ok(batch.map(|batch| batch.view().base_offset().0))
}

fn unreadable_at_source(error: ClientError) -> Mismatch {
    Mismatch::Unreadable(format!("at the source: {error}"))
}
