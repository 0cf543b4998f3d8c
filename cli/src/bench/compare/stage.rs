//! Runs workloads against one cluster of a comparison.

use std::sync::Arc;
use std::time::Duration;

use milena_client::ClientError;
use milena_client::admin::{Admin, NewTopic, OffsetSpec};
use milena_client::client::{Client, Topics};
use milena_client::consumer::Isolation;
use milena_protocol::error_code::ErrorCode;
use tokio::runtime::Runtime;
use tokio::time::Instant;

use super::load::{Load, LoadSource, ToolKind, TrafficKind};
use super::tool::{ToolProcess, ToolPrograms};
use super::worker::{LoadWorker, StartingLine, WorkerResult};
use super::{local_process, worker};
use crate::bench::usage::ProcessUsage;
use crate::connect::Connect;
use crate::outage::await_controller;
use crate::output::CliError;

/// How long another client's program may take to write its first record.
const TOOL_START_TIMEOUT: Duration = Duration::from_secs(45);
const TOOL_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The prefix of topic names. The workload's name follows it.
const TOPIC_PREFIX: &str = "milena-bench-";

/// A cluster under test.
pub struct Stage {
    /// The address from the command line.
    pub address: String,
    client: Client,
    /// The process ids of its brokers; empty unless all of them run on this machine.
    pub processes: Vec<u32>,
    replicas: i16,
    /// The topic of the current workload.
    topic: Option<String>,
    /// The number of topics created so far. It makes their names unique.
    topic_count: u32,
    /// The program that generates the current workload. It is paused between runs, so that it stays
    /// warm too.
    tool: Option<ToolProcess>,
}

/// The result of one workload on one cluster.
#[derive(Debug)]
pub struct Outcome {
    pub traffic: WorkerResult,
    /// The elapsed time, in seconds.
    pub seconds: f64,
    /// CPU seconds of all brokers, if they run on this machine.
    pub cpu_seconds: Option<f64>,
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
        Ok(Self {
            address: address.to_owned(),
            client,
            processes,
            replicas,
            topic: None,
            topic_count: 0,
            tool: None,
        })
    }

    /// Returns whether both addresses belong to the same cluster.
    pub fn is_same_cluster(&self, other: &Self) -> bool {
        let (ours, theirs) = (self.client.metadata(), other.client.metadata());
        ours.cluster_id.is_some() && ours.cluster_id == theirs.cluster_id
    }

    /// Runs a workload once.
    pub fn run(
        &mut self,
        runtime: &Runtime,
        load: &Load,
        programs: &ToolPrograms,
        span: Duration,
    ) -> Result<Outcome, CliError> {
        let topic = match self.topic.clone() {
            Some(topic) => topic,
            None => {
                self.topic_count += 1;
                let topic = format!("{TOPIC_PREFIX}{}-{}", load.name, self.topic_count);
                runtime.block_on(self.create(&topic, load))?;
                self.topic.insert(topic).clone()
            }
        };
        let outcome = match load.source {
            LoadSource::Own(kind) => self.run_workers(&topic, load, kind, span)?,
            LoadSource::Tool(kind) => {
                runtime.block_on(self.run_tool(&topic, kind, programs, span))?
            }
        };
        if !load.keeps_topic() {
            self.clear(runtime)?;
        }
        Ok(outcome)
    }

    fn run_workers(
        &self,
        topic: &str,
        load: &Load,
        kind: TrafficKind,
        span: Duration,
    ) -> Result<Outcome, CliError> {
        let connections =
            load.connections + usize::from(matches!(kind, TrafficKind::Steady { .. }));
        let start = Arc::new(StartingLine::new(connections + 1));
        let workers = (0..connections).map(|index| {
            let (client, topic) = (self.client.apart(), topic.to_owned());
            let worker =
                LoadWorker { client, topic, partitions: load.partitions, kind, index, span };
            let start = Arc::clone(&start);
            std::thread::Builder::new()
                .name(format!("load-{index}"))
                .spawn(move || worker::run(&worker, &start))
        });
        let workers: Vec<_> = workers.collect::<Result<_, _>>()?;
        let began_at = start.wait();
        let before = self.cpu_seconds();
        let results: Vec<_> = workers.into_iter().map(std::thread::JoinHandle::join).collect();
        let mut outcome = self.outcome_since(began_at, before, span);
        for result in results {
            let panicked = |_| CliError::Cannot("a thread of the workload panicked".to_owned());
            outcome.traffic.merge(&result.map_err(panicked)??);
        }
        Ok(outcome)
    }

    /// Lets another client's program run for `span`, and counts the records that it has written.
    async fn run_tool(
        &mut self,
        topic: &str,
        kind: ToolKind,
        programs: &ToolPrograms,
        span: Duration,
    ) -> Result<Outcome, CliError> {
        let mut tool = match self.tool.take() {
            Some(tool) => tool,
            None => self.start_tool(topic, kind, programs).await?,
        };
        let records_before = self.count_records(topic).await?;
        let (began_at, before) = (Instant::now(), self.cpu_seconds());
        tool.resume()?;
        tokio::time::sleep(span).await;
        tool.pause()?;
        let mut outcome = self.outcome_since(began_at, before, span);
        outcome.traffic.count = self.count_records(topic).await?.saturating_sub(records_before);
        outcome.traffic.bytes = outcome.traffic.count * tool.record_bytes as u64;
        self.tool = Some(tool);
        Ok(outcome)
    }

    /// Starts a program, and pauses it once its first record has arrived.
    async fn start_tool(
        &self,
        topic: &str,
        kind: ToolKind,
        programs: &ToolPrograms,
    ) -> Result<ToolProcess, CliError> {
        // A broker may need many seconds until it serves all partitions of a large topic.
        worker::until_ready(async || self.count_records(topic).await).await?;
        let mut tool = ToolProcess::start(programs, kind, &self.address, topic)?;
        let deadline = Instant::now() + TOOL_START_TIMEOUT;
        while self.count_records(topic).await? == 0 {
            tool.check_running()?;
            if Instant::now() >= deadline {
                return Err(tool.failure("has written no record"));
            }
            tokio::time::sleep(TOOL_POLL_INTERVAL).await;
        }
        tool.pause()?;
        Ok(tool)
    }

    async fn count_records(&self, topic: &str) -> Result<u64, ClientError> {
        let admin = Admin::new(self.client.clone());
        let ends = admin.list_offsets(topic, OffsetSpec::Latest, Isolation::default()).await?;
        Ok(ends.iter().map(|end| u64::try_from(end.offset.0).unwrap_or(0)).sum())
    }

    /// Returns the elapsed time and CPU time of a run, without its traffic.
    fn outcome_since(&self, began_at: Instant, cpu_before: Option<f64>, span: Duration) -> Outcome {
        Outcome {
            seconds: began_at.elapsed().as_secs_f64(),
            cpu_seconds: self.cpu_seconds().zip(cpu_before).map(|(after, before)| after - before),
            traffic: WorkerResult::new(span),
        }
    }

    /// Stops the current workload's program and deletes all topics of comparisons.
    pub fn clear(&mut self, runtime: &Runtime) -> Result<(), CliError> {
        (self.tool, self.topic) = (None, None);
        runtime.block_on(async {
            self.client.refresh(Topics::All, false).await?;
            let metadata = self.client.metadata();
            let ours = metadata.topics.keys().filter(|name| name.starts_with(TOPIC_PREFIX));
            let names: Vec<&str> = ours.map(|name| &**name).collect();
            if !names.is_empty() {
                let admin = Admin::new(self.client.clone());
                await_controller(&admin, admin.delete_topics(&names)).await?;
            }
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
            partitions: load.partitions,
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
        ProcessUsage::total(&self.processes).map(|usage| usage.cpu_seconds)
    }
}
