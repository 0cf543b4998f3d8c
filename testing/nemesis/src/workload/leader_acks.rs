//! Writes to every leader with `acks=1`. A replaced leader may acknowledge records for a few
//! seconds, and must then keep them in quarantined files, and report them. Only network faults
//! preserve that. The report makes health fail, so a run needs `--skip-health`.
//!
//! `lost-records.json` in the run's directory lists the acknowledged records that the topic lacks.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use std::{fs, io};

use bytes::Bytes;
use milena_client::consumer::{Consumer, ConsumerOptions, Start};
use milena_client::producer::{Acks, NewRecord, Producer, ProducerOptions};
use milena_protocol::ids::PartitionIndex;
use parking_lot::Mutex;
use serde_json::json;
use tokio::time::timeout;

use super::contract::{Workload, WorkloadContext};
use super::threads::{ClientThreads, pause};
use super::topics;
use crate::cluster::access::ClusterAccess;
use crate::cluster::inspect;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::history::operation::HistoryInstant;
use crate::report::verdict::Verdict;
use crate::spec::Spec;

const TOPIC: &str = "leader-acks";
const FINDING: &str = "partitions that have lost records";
const PAUSE: Duration = Duration::from_millis(100);
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a producer may stay with a replaced leader.
const LONGEST_LOSS: Duration = Duration::from_secs(10);

pub fn create(_: &mut Spec) -> RunResult<Box<dyn Workload>> {
    Ok(Box::new(LeaderAcks::default()))
}

#[derive(Default)]
struct LeaderAcks {
    threads: ClientThreads,
    /// The acknowledged records of each partition, in order.
    partitions: Vec<Arc<Mutex<Vec<Acknowledged>>>>,
}

struct Acknowledged {
    value: String,
    at: HistoryInstant,
}

impl Workload for LeaderAcks {
    fn start(&mut self, context: &WorkloadContext) -> RunResult {
        let topic = topics::describe(context, TOPIC, context.cluster.broker_count().try_into()?);
        topics::create(context, &topic)?;
        let cluster = context.cluster.user(TOPIC, &[&format!("write --topic {TOPIC}")])?;
        for partition in (0..topic.partitions).map(PartitionIndex) {
            let context = WorkloadContext { cluster: cluster.clone(), ..context.clone() };
            let records = Arc::new(Mutex::new(Vec::new()));
            self.partitions.push(Arc::clone(&records));
            self.threads.spawn(move |is_over| produce(&context, partition, &records, is_over));
        }
        Ok(())
    }

    fn progress(&self) -> u64 {
        self.partitions.iter().map(|records| records.lock().len() as u64).min().unwrap_or(0)
    }

    fn stop(&mut self) -> RunResult {
        self.threads.stop()
    }

    fn finish(&mut self, context: &WorkloadContext, _: &mut Deployment) -> RunResult<Verdict> {
        let read = async { timeout(READ_TIMEOUT, read_values(&context.cluster)).await };
        let values = context.runtime.block_on(read)??;
        let is_lost = |record: &Acknowledged| !values.contains(record.value.as_bytes());
        let (mut count, mut lost, mut violations) = (0, Vec::new(), Vec::new());
        for (partition, records) in self.partitions.iter().enumerate() {
            let (records, kept) = (records.lock(), read_quarantine(&context.cluster, partition)?);
            count += records.len();
            // Apache Kafka has no health check.
            if records.iter().any(is_lost) && context.cluster.binary().is_ok() {
                let name = format!("{TOPIC}-{partition}");
                let reported = inspect::await_finding(&context.cluster, FINDING, &name);
                violations.extend(reported.err().map(|error| error.to_string()));
            }
            let runs = records.chunk_by(|one, next| is_lost(one) == is_lost(next));
            for run in runs.filter(|run| is_lost(&run[0])) {
                let span = Duration::from_nanos(run[run.len() - 1].at.0 - run[0].at.0);
                let quarantined = run.iter().filter(|it| kept.contains(&it.value)).count();
                if span > LONGEST_LOSS || quarantined < run.len() {
                    violations.push(format!(
                        "{} records of {span:.1?} from {} on are lost, and {quarantined} of them \
                         are quarantined",
                        run.len(),
                        run[0].value,
                    ));
                }
                lost.extend(
                    run.iter().map(|it| json!({"at": it.at, "kept": kept.contains(&it.value)})),
                );
            }
        }
        fs::write(context.directory.join("lost-records.json"), serde_json::to_vec(&lost)?)?;
        let summary = format!("{count} records acknowledged, {} not in the topic", lost.len());
        Ok(Verdict { summary, violations })
    }
}

fn produce(
    context: &WorkloadContext,
    partition: PartitionIndex,
    records: &Mutex<Vec<Acknowledged>>,
    is_over: &AtomicBool,
) -> RunResult {
    let _runtime = context.runtime.enter();
    let options = ProducerOptions { acks: Acks::Leader, idempotence: false, ..Default::default() };
    let producer = Producer::new(context.runtime.block_on(context.cluster.connect())?, options);
    for number in (0..u64::MAX).take_while(|_| pause(PAUSE, is_over)) {
        let value = format!("<{partition}/{number}>");
        let record = NewRecord::new(TOPIC).partition(partition).value(value.clone());
        let delivered = async { producer.send(record).await.ok()?.wait().await.ok() };
        if context.runtime.block_on(delivered).is_some() {
            records.lock().push(Acknowledged { value, at: context.recorder.now() });
        }
    }
    Ok(())
}

async fn read_values(cluster: &ClusterAccess) -> RunResult<BTreeSet<Bytes>> {
    let client = cluster.connect().await?;
    let mut consumer = Consumer::new(&client, ConsumerOptions::default());
    let producer = Producer::new(client.clone(), ProducerOptions::default());
    for partition in (0..i32::try_from(cluster.broker_count())?).map(PartitionIndex) {
        // A record with `acks=all` commits those before it.
        producer.send(NewRecord::new(TOPIC).partition(partition)).await?.wait().await?;
        consumer.assign(TOPIC, partition, Start::Beginning);
    }
    let mut values = BTreeSet::new();
    while !consumer.confirm_end().await? {
        values.extend(consumer.poll(PAUSE).await?.into_iter().filter_map(|record| record.value));
    }
    Ok(values)
}

/// Returns the text in the quarantined files of all replicas of a partition.
fn read_quarantine(cluster: &ClusterAccess, partition: usize) -> io::Result<String> {
    let mut bytes = Vec::new();
    let logs =
        cluster.data_directories().into_iter().map(|it| it.join(format!("{TOPIC}-{partition}")));
    for log in logs.filter(|log| log.exists()) {
        for entry in fs::read_dir(log)? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "quarantined") {
                bytes.extend(fs::read(path)?);
            }
        }
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
