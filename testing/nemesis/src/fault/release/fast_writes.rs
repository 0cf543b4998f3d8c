//! Loads one broker until it uses its write buffer and its sync journal.
//!
//! What was acknowledged is kept in the run's directory, so that each later release must have it.

use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use milena_client::admin::NewTopic;
use parking_lot::Mutex;

use super::restart::block_on;
use crate::cluster::plan::{ClusterNode, NodeId};
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::history::numbers::Numbers;
use crate::numbers::{self, NumberWriter};
use crate::retry::retry;

const FILES: [&str; 2] = ["write-buffer", "sync-journal"];
/// The topic for each of the files.
const TOPICS: [&str; 2] = ["fast-bulk", "fast-durable"];
const PARTITIONS_PER_BROKER: usize = 8;
/// How many records go to each topic between the appearance of the files and the step.
const NEW_RECORDS: usize = 50;

/// Runs `step` while the newest records of a broker are in both files.
pub(super) fn during(
    deployment: &mut Deployment,
    broker: NodeId,
    step: impl FnOnce(&mut Deployment) -> RunResult,
) -> RunResult {
    let (node, access) = (deployment.node(broker)?.clone(), deployment.access());
    let written = Mutex::new(load(deployment)?.map_or_else(|| create_topics(deployment), Ok)?);
    let counts = || written.lock().each_ref().map(Vec::len);
    let (is_over, partition_count) = (AtomicBool::new(false), partition_count(deployment));
    let write = |index: usize, limit, padding_bytes, interval| {
        let topic = TOPICS[index].to_owned();
        let partitions = retry("find the broker's replicas", || {
            let own = (0..partition_count).filter(|it| has(&node, &format!("{topic}-{it}")));
            let own: Vec<i32> = own.take(limit).collect();
            if own.is_empty() { Err(topic.as_str().into()) } else { Ok(own) }
        })?;
        let first = counts()[index] as u64;
        let writer = NumberWriter { topic, partitions, interval, padding_bytes, first };
        let note = |partition, number| written.lock()[index].push((partition, number));
        block_on(async { writer.run(access.connect().await?, &is_over, note).await })
    };
    std::thread::scope(|scope| {
        let writers = [
            scope.spawn(|| write(0, 1, 100_000, Duration::from_millis(40))),
            scope.spawn(|| write(1, PARTITIONS_PER_BROKER, 10, Duration::from_millis(16))),
        ];
        let outcome = await_use(&node, counts).and_then(|()| step(deployment));
        is_over.store(true, Ordering::Relaxed);
        writers.into_iter().try_for_each(|it| it.join().or(Err("a writer panicked"))?).and(outcome)
    })?;
    Ok(fs::write(history_file(deployment), serde_json::to_vec(&*written.lock())?)?)
}

/// Checks all records that [`during`] has written in this run, and returns their number.
pub(super) fn verify(deployment: &Deployment) -> RunResult<usize> {
    let Some(written) = load(deployment)? else { return Ok(0) };
    block_on(async {
        let client = deployment.access().connect().await?;
        for (topic, written) in TOPICS.iter().zip(&written) {
            numbers::verify(&client, topic, partition_count(deployment), written).await?;
        }
        Ok(written.iter().map(Vec::len).sum())
    })
}

pub(super) fn await_removal(deployment: &Deployment) -> RunResult {
    retry("see the files of fast writes removed", || {
        let mut nodes = deployment.members.nodes().iter();
        let keeper = nodes.find(|node| FILES.iter().any(|file| has(node, file)));
        keeper.map_or(Ok(()), |node| Err(format!("node {} has one", node.id.0).into()))
    })
}

fn await_use(node: &ClusterNode, counts: impl Fn() -> [usize; 2]) -> RunResult {
    let mut goals = None;
    retry("use fast writes, which need ext4 or XFS", || {
        if let Some(file) = FILES.iter().find(|file| !has(node, file)) {
            return Err(format!("node {} has no {file}", node.id.0).into());
        }
        let goals = *goals.get_or_insert_with(|| counts().map(|count| count + NEW_RECORDS));
        let is_reached = counts().into_iter().zip(goals).all(|(count, goal)| count >= goal);
        if is_reached { Ok(()) } else { Err("the writes have stalled".into()) }
    })
}

fn create_topics(deployment: &Deployment) -> RunResult<[Numbers; 2]> {
    let access = deployment.access();
    let [bulk, durable] =
        TOPICS.map(|it| NewTopic::new(it).partitions(partition_count(deployment)));
    // No other replica can hide what a release misses in the journal of another.
    let durable = durable.replication_factor(1).config("flush.messages", "1");
    let topics = [bulk.replication_factor(access.replication_factor()), durable];
    topics.iter().try_for_each(|topic| block_on(access.create_topic(topic)))?;
    Ok(Default::default())
}

fn has(node: &ClusterNode, name: &str) -> bool {
    node.data_directories().iter().any(|directory| directory.join(name).exists())
}

fn partition_count(deployment: &Deployment) -> i32 {
    (PARTITIONS_PER_BROKER * deployment.broker_ids().len()) as i32
}

fn load(deployment: &Deployment) -> RunResult<Option<[Numbers; 2]>> {
    let file = history_file(deployment);
    Ok(if file.exists() { serde_json::from_slice(&fs::read(file)?)? } else { None })
}

fn history_file(deployment: &Deployment) -> PathBuf {
    deployment.members.nodes()[0].directory.with_file_name("fast-writes.json")
}
