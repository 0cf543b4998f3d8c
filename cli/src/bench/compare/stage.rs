//! Runs workloads against one cluster of a comparison.

use std::sync::Arc;
use std::time::Duration;

use hdrhistogram::Histogram;
use milena_client::ClientError;
use milena_client::admin::{Admin, NewTopic};
use milena_client::client::{Client, Topics};
use milena_protocol::error_code::ErrorCode;
use tokio::runtime::Runtime;

use super::load::{Load, LoadKind};
use super::timeline::Timeline;
use super::worker::{LoadWorker, StartingLine, WorkerResult};
use super::{local_process, worker};
use crate::bench::usage::ProcessUsage;
use crate::connect::Connect;
use crate::outage::await_controller;
use crate::output::CliError;

/// The prefix of topic names. The workload's name follows it.
const TOPIC_PREFIX: &str = "milena-bench-";

/// A cluster under test.
pub struct Stage {
    /// The address from the command line.
    pub address: String,
    client: Client,
    /// The process ids of its brokers; empty unless all of them run on this machine.
    processes: Vec<u32>,
    replicas: i16,
}

/// The result of one workload on one cluster.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The number of requests, or of records for workloads that use a producer.
    pub count: u64,
    /// The size of the batches, or of the record values, in bytes.
    pub bytes: u64,
    /// The elapsed time, in seconds.
    pub seconds: f64,
    /// CPU seconds of all brokers, if they run on this machine.
    pub cpu_seconds: Option<f64>,
    /// Latencies in microseconds.
    pub latencies: Histogram<u64>,
    /// The maximum latency over time.
    pub timeline: Timeline,
}

impl Stage {
    /// Connects to a cluster, and finds its brokers' processes.
    pub async fn open(address: &str, connect: &Connect, replicas: i16) -> Result<Self, CliError> {
        let client = connect.client().await?;
        client.refresh(Topics::None, false).await?;
        let metadata = client.metadata();
        let found =
            metadata.brokers.values().map(|broker| local_process::listening_at(&broker.address));
        let processes = found.collect::<Option<Vec<u32>>>().unwrap_or_default();
        Ok(Self { address: address.to_owned(), client, processes, replicas })
    }

    /// Returns whether both addresses belong to the same cluster.
    pub fn is_same_cluster(&self, other: &Self) -> bool {
        let (ours, theirs) = (self.client.metadata(), other.client.metadata());
        ours.cluster_id.is_some() && ours.cluster_id == theirs.cluster_id
    }

    /// Runs a workload on a new topic.
    pub fn run(&self, runtime: &Runtime, load: &Load, span: Duration) -> Result<Outcome, CliError> {
        let topic = format!("{TOPIC_PREFIX}{}", load.name);
        runtime.block_on(self.create(&topic, load))?;
        let connections =
            load.connections + usize::from(matches!(load.kind, LoadKind::Steady { .. }));
        let start = Arc::new(StartingLine::new(connections + 1));
        let workers = (0..connections).map(|index| {
            let worker = LoadWorker {
                client: self.client.apart(),
                topic: topic.clone(),
                kind: load.kind,
                index,
                span,
            };
            let start = Arc::clone(&start);
            std::thread::Builder::new()
                .name(format!("load-{index}"))
                .spawn(move || worker::run(worker, &start))
        });
        let workers: Vec<_> = workers.collect::<Result<_, _>>()?;
        let began_at = start.wait();
        let before = self.cpu_seconds();
        let mut all = WorkerResult::new(span);
        let mut failure = None;
        for worker in workers {
            match worker.join() {
                Ok(Ok(result)) => all.merge(&result),
                Ok(Err(error)) => failure = failure.or(Some(error)),
                Err(_) => failure = failure.or(Some(ClientError::Closed)),
            }
        }
        let seconds = began_at.elapsed().as_secs_f64();
        if let Some(error) = failure {
            return Err(error.into());
        }
        Ok(Outcome {
            count: all.count,
            bytes: all.bytes,
            seconds,
            cpu_seconds: self.cpu_seconds().zip(before).map(|(after, before)| after - before),
            latencies: all.latencies,
            timeline: all.timeline,
        })
    }

    /// Deletes the topics of the last round.
    pub fn clear(&self, runtime: &Runtime) -> Result<(), CliError> {
        runtime.block_on(async {
            self.client.refresh(Topics::All, false).await?;
            let metadata = self.client.metadata();
            let ours = metadata.topics.keys().filter(|name| name.starts_with(TOPIC_PREFIX));
            let names: Vec<&str> = ours.map(|name| &**name).collect();
            let admin = Admin::new(self.client.clone());
            await_controller(&admin, admin.delete_topics(&names)).await?;
            Ok(())
        })
    }

    async fn create(&self, name: &str, load: &Load) -> Result<(), CliError> {
        // The data is not needed after the workload, so delete it without delay.
        let mut configs = vec![("file.delete.delay.ms".to_owned(), "0".to_owned())];
        if load.is_synced {
            configs.push(("flush.messages".to_owned(), "1".to_owned()));
        }
        let topic = NewTopic {
            partitions: 1,
            replication_factor: self.replicas,
            configs,
            ..NewTopic::new(name)
        };
        let admin = Admin::new(self.client.clone());
        for (_, result) in await_controller(&admin, admin.create_topics(&[topic], false)).await? {
            match result {
                // Left over from an interrupted comparison.
                Err(refused) if refused.code == ErrorCode::TOPIC_ALREADY_EXISTS => {}
                Err(refused) => return Err(refused.of(format!("topic {name}")).into()),
                Ok(_) => {}
            }
        }
        self.client.topic(name, true).await?;
        Ok(())
    }

    fn cpu_seconds(&self) -> Option<f64> {
        let each = self.processes.iter().map(|pid| Some(ProcessUsage::read(*pid)?.cpu_seconds));
        let total = each.sum::<Option<f64>>();
        total.filter(|_| !self.processes.is_empty())
    }
}
