//! Converts between jobs and Kafka records.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use milena_client::consumer::ConsumedRecord;
use milena_client::producer::NewRecord;

use super::plan::QueuePlan;
use crate::history::queue::{GroupKind, Job, Position, StoredJob};

/// This header makes each batch worth compressing, and must be in each copy.
const PADDING: &str = "padding";

pub(super) fn encode(topic: &str, job: &Job) -> NewRecord {
    let mut record = NewRecord::new(topic).value(job.value()).header(PADDING, padding(job));
    if let Some(key) = job.key_text() {
        record = record.key(key);
    }
    match job.due_ms {
        0 => record,
        due_ms => record.header("milena.deliver.at", due_ms.to_string()),
    }
}

/// Returns `None` if no producer can have written the record.
pub(super) fn decode(record: &ConsumedRecord) -> Option<(Position, StoredJob)> {
    let job = decode_job(record).filter(|job| header(record, PADDING) == Some(&padding(job)))?;
    let rest = (record.timestamp.0, record.leader_epoch.0, &record.headers);
    let digest = BuildHasherDefault::<DefaultHasher>::new().hash_one(rest);
    let timestamp = u64::try_from(record.timestamp.0).ok()? * 1000;
    Some(((record.partition.0, record.offset.0), StoredJob { job, timestamp, digest }))
}

/// Returns the group and the position of the original, and its copy if it has one.
pub(super) fn decode_dead_letter(
    plan: &QueuePlan,
    record: &ConsumedRecord,
) -> Option<((GroupKind, Position), Option<Job>)> {
    let field = |name: &str| header(record, &format!("__dlq.errors.{name}"));
    let position = (field("partition")?.parse().ok()?, field("offset")?.parse().ok()?);
    let origin = (plan.kind_of(field("group")?)?, position);
    (field("topic")? == plan.topic()).then_some((origin, decode_job(record)))
}

fn decode_job(record: &ConsumedRecord) -> Option<Job> {
    let key = record.key.as_deref().map(String::from_utf8_lossy);
    Job::parse(key.as_deref(), str::from_utf8(record.value.as_deref()?).ok()?)
}

fn header<'a>(record: &'a ConsumedRecord, name: &str) -> Option<&'a str> {
    str::from_utf8(record.headers.iter().find(|it| it.0 == name)?.1.as_deref()?).ok()
}

fn padding(job: &Job) -> String {
    job.serial.to_string().repeat(1 + (job.serial % 9) as usize)
}
