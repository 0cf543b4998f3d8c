//! Floods a queue with jobs that are a few kB when compressed, and up to a node's memory when not.
//! For each one that they have accepted, the nodes must write a record to another topic.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use milena_client::admin::{Admin, ConfigChange, OffsetSpec};
use milena_client::client::Client;
use milena_client::consumer::Isolation;
use milena_protocol::api::share_fetch::{
    ShareFetchAcknowledgementBatch, ShareFetchPartition, ShareFetchRequest, ShareFetchTopic,
};
use milena_protocol::ids::{Offset, PartitionIndex};
use milena_protocol::record::{BatchOptions, Compression};
use tokio::time::sleep;

use super::clients::{
    FLOODER, Pace, build_batch, connect, count, produce, require_success, run_alone,
};
use crate::cluster::access::ClusterAccess;
use crate::error::RunResult;
use crate::history::flood::Tally;
use crate::retry::retry;
use crate::workload::contract::WorkloadContext;
use crate::workload::topics;

const TOPIC: &str = "nemesis-large-jobs";
/// The dead-letter topic or the schedule target.
const COPIES: &str = "dlq.nemesis-large-jobs";
const GROUP: &str = "nemesis-large-jobs";
const PARTITIONS: u32 = 3;
const JOBS: u32 = 20;
/// The sizes alternate. The second is just below the most that a node with 256 MiB copies.
const JOB_BYTES: [usize; 2] = [250_000_000, 16_000_000];
/// The acknowledgement type in Kafka's protocol.
const REJECT: i8 = 3;
const FETCH_WAIT_MS: i32 = 10_000;
const POLL_PAUSE: Duration = Duration::from_millis(200);

/// Why a node copies a job.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CopyCause {
    Rejection,
    ScheduleTarget,
}

/// Creates the queue, and returns a batch for each size of job.
pub(super) fn prepare(context: &WorkloadContext, cause: CopyCause) -> RunResult<Vec<Bytes>> {
    let copies = topics::describe(context, COPIES, PARTITIONS);
    topics::create(context, &copies.config("errors.deadletterqueue.group.enable", "true"))?;
    let mut queue = topics::describe(context, TOPIC, PARTITIONS);
    if cause == CopyCause::ScheduleTarget {
        queue = queue.config("milena.schedule.max.ms", "60000");
        queue = queue.config("milena.schedule.target", COPIES);
    }
    topics::create(context, &queue)?;
    if cause == CopyCause::Rejection {
        retry("create a share group", || run_alone(create_group(&context.cluster)))?;
    }
    let options = BatchOptions { compression: Compression::Zstd, ..BatchOptions::default() };
    JOB_BYTES.into_iter().map(|bytes| build_batch(options, &vec![0; bytes])).collect()
}

async fn create_group(cluster: &ClusterAccess) -> RunResult {
    let admin = connect(cluster, FLOODER).await?;
    let start = |index| ((TOPIC.to_owned(), PartitionIndex(index)), Offset::ZERO);
    let starts: BTreeMap<_, _> = (0..PARTITIONS.cast_signed()).map(start).collect();
    for (_, result) in admin.set_share_group_offsets(GROUP, &starts).await? {
        result?;
    }
    let settings = [
        ("errors.deadletterqueue.topic.name", COPIES),
        ("errors.deadletterqueue.copy.record.enable", "true"),
    ];
    let changes = settings.map(|(key, value)| ConfigChange::Set(key.into(), value.into()));
    Ok(admin.alter_group_configs(GROUP, &changes).await?)
}

/// Returns once every accepted job has its copy.
pub(super) async fn flood(
    cluster: &ClusterAccess,
    (cause, batches): (CopyCause, &[Bytes]),
    (duration, deadline): (Duration, Instant),
    tally: &mut Tally,
) -> RunResult {
    let (admin, mut pace) = (connect(cluster, FLOODER).await?, Pace::new(duration / JOBS));
    for (job, batch) in (0..JOBS).zip(batches.iter().cycle()) {
        pace.wait().await;
        let partition = PartitionIndex((job % PARTITIONS).cast_signed());
        let code = produce(admin.client(), (TOPIC, partition), batch.clone()).await?;
        count(tally, code, 1);
        if code.is_none() && cause == CopyCause::Rejection {
            reject_job(admin.client(), partition, &format!("worker-{job}")).await?;
        }
    }
    if tally.admitted < JOBS / 2 {
        return Err("jobs within the limit were rejected".into());
    }
    loop {
        let (copied, accepted) = (count_copies(&admin).await?, i64::from(tally.admitted));
        if copied >= accepted {
            return Ok(());
        }
        if Instant::now() >= deadline {
            return Err(format!("{COPIES} has {copied} of {accepted} jobs").into());
        }
        sleep(POLL_PAUSE).await;
    }
}

/// Acquires and rejects a job without decompressing it, which would take CPU time from the nodes.
async fn reject_job(client: &Client, partition_index: PartitionIndex, worker: &str) -> RunResult {
    let connection = client.leader(TOPIC, partition_index).await?.connection;
    let partitions = vec![ShareFetchPartition { partition_index, ..Default::default() }];
    let topic_id = client.topic(TOPIC, false).await?.id;
    let mut request = ShareFetchRequest {
        group_id: Some(GROUP.into()),
        member_id: Some(worker.into()),
        max_wait_ms: FETCH_WAIT_MS,
        min_bytes: 1,
        max_records: 1,
        batch_size: 1,
        topics: vec![ShareFetchTopic { topic_id, partitions }],
        ..Default::default()
    };
    let response = connection.ask(&request).await?;
    let results = response.responses.iter().flat_map(|it| &it.partitions);
    let Some(job) = results.flat_map(|it| &it.acquired_records).next() else {
        return Err(format!("{worker} gets no job: {response:?}").into());
    };
    request.share_session_epoch = -1;
    request.topics[0].partitions[0].acknowledgement_batches.push(ShareFetchAcknowledgementBatch {
        first_offset: job.first_offset,
        last_offset: job.last_offset,
        acknowledge_types: vec![REJECT],
    });
    let response = connection.ask(&request).await?;
    require_success(response.error_code)?;
    let mut results = response.responses.iter().flat_map(|it| &it.partitions);
    results.try_for_each(|it| require_success(it.acknowledge_error_code))
}

async fn count_copies(admin: &Admin) -> RunResult<i64> {
    let ends = admin.list_offsets(COPIES, OffsetSpec::Latest, Isolation::ReadUncommitted).await?;
    Ok(ends.iter().map(|end| end.offset.0).sum())
}
