//! Runs workloads against one cluster of a comparison.

use std::sync::Arc;
use std::time::Duration;

use hdrhistogram::Histogram;
use milena::bench_parts::{CliError, CliResult, Connect, ProcessUsage, await_controller, run_on};
use milena_client::ClientError;
use milena_client::admin::{Admin, NewTopic, OffsetSpec};
use milena_client::client::{Client, Topics};
use milena_client::consumer::Isolation;
use milena_protocol::error_code::ErrorCode;
use tokio::runtime::Runtime;
use tokio::time::Instant;

use super::load::{Load, LoadSource, MAX_TOPIC_PARTITIONS, ToolKind, TrafficKind};
use super::pipeline::{Backlog, Pipeline, PipelineOptions, PipelineTraffic, disk_read_bytes};
use super::tool::{ToolProcess, ToolPrograms};
use super::worker::{LoadWorker, StartingLine, WorkerResult};
use super::{local_process, worker};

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
    /// This process and the other clusters' brokers, whose CPU time is not this cluster's.
    pub other_processes: Vec<u32>,
    replicas: i16,
    pipeline_options: PipelineOptions,
    /// The topic of the current workload.
    topic: Option<String>,
    /// The number of topics created so far. It makes their names unique.
    topic_count: u32,
    /// The program that generates the current workload. It is paused between runs, so that it stays
    /// warm too.
    tool: Option<ToolProcess>,
    /// The clients of the current workload, if it is a pipeline.
    pipeline: Option<(Pipeline, Backlog)>,
}

/// The parameters of one run.
#[derive(Clone, Copy, Debug)]
pub struct RunPlan {
    pub span: Duration,
    /// False in a warm-up, which omits the measurements that take additional time.
    pub is_measured: bool,
}

/// The result of one workload on one cluster.
#[derive(Debug)]
pub struct Outcome {
    pub traffic: WorkerResult,
    /// The elapsed time, in seconds.
    pub seconds: f64,
    /// CPU seconds of all brokers, if they run on this machine.
    pub cpu_seconds: Option<f64>,
    /// CPU seconds of the whole machine, without the load generator and the other clusters.
    pub machine_cpu_seconds: Option<f64>,
    /// The produce latencies of a pipeline, in microseconds.
    pub produce_latencies: Option<Histogram<u64>>,
    pub catch_up: Option<CatchUpOutcome>,
}

/// A second run of a pipeline, during which a consumer catches up from disk.
#[derive(Debug)]
pub struct CatchUpOutcome {
    /// In microseconds.
    pub produce_latencies: Histogram<u64>,
    /// The rate at which the brokers read from disk, which shows whether the eviction worked.
    pub disk_bytes_per_second: Option<f64>,
}

/// The clocks at the start of a run, in seconds.
#[derive(Clone, Copy)]
struct CpuClocks {
    brokers: Option<f64>,
    machine: Option<f64>,
}

impl Stage {
    /// Connects to a cluster, and finds its brokers' processes.
    pub async fn open(
        address: &str,
        connect: &Connect,
        replicas: i16,
        pipeline_options: PipelineOptions,
    ) -> CliResult<Self> {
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
            other_processes: vec![std::process::id()],
            replicas,
            pipeline_options,
            topic: None,
            topic_count: 0,
            tool: None,
            pipeline: None,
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
        run: RunPlan,
    ) -> CliResult<Outcome> {
        let outcome = match load.source {
            LoadSource::Own(kind) => {
                let topic = self.topic_for(runtime, load)?;
                self.run_workers(&topic, load, kind, run)?
            }
            LoadSource::Tool(kind) => {
                let topic = self.topic_for(runtime, load)?;
                run_on(runtime, self.run_tool(&topic, kind, programs, run))?
            }
            LoadSource::Pipeline => self.run_pipeline(runtime, load, run)?,
        };
        if !load.keeps_topic() {
            self.clear(runtime)?;
        }
        Ok(outcome)
    }

    fn topic_for(&mut self, runtime: &Runtime, load: &Load) -> CliResult<String> {
        if let Some(topic) = &self.topic {
            return Ok(topic.clone());
        }
        let topic = self.new_topic(load);
        run_on(runtime, self.create(&topic))?;
        run_on(runtime, self.client.topic(&topic.name, true))?;
        Ok(self.topic.insert(topic.name).clone())
    }

    fn run_workers(
        &self,
        topic: &str,
        load: &Load,
        kind: TrafficKind,
        run: RunPlan,
    ) -> CliResult<Outcome> {
        let span = run.span;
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
        let before = self.cpu_clocks(None);
        let results: Vec<_> = workers.into_iter().map(std::thread::JoinHandle::join).collect();
        let mut outcome = self.outcome_since(began_at, before, span);
        for result in results {
            let panicked = |_| CliError::Cannot("a thread of the workload panicked".to_owned());
            outcome.traffic.merge(&result.map_err(panicked)??);
        }
        outcome.machine_cpu_seconds = self.settled_machine_seconds(before, None, run);
        Ok(outcome)
    }

    /// Lets another client's program run for `span`, and counts the records that it has written.
    async fn run_tool(
        &mut self,
        topic: &str,
        kind: ToolKind,
        programs: &ToolPrograms,
        run: RunPlan,
    ) -> CliResult<Outcome> {
        let span = run.span;
        let mut tool = match self.tool.take() {
            Some(tool) => tool,
            None => self.start_tool(topic, kind, programs).await?,
        };
        let records_before = self.count_records(topic).await?;
        let (began_at, before) = (Instant::now(), self.cpu_clocks(Some(&tool)));
        tool.resume()?;
        tokio::time::sleep(span).await;
        tool.pause()?;
        let mut outcome = self.outcome_since(began_at, before, span);
        outcome.machine_cpu_seconds = self.settled_machine_seconds(before, Some(&tool), run);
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
    ) -> CliResult<ToolProcess> {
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

    fn run_pipeline(
        &mut self,
        runtime: &Runtime,
        load: &Load,
        RunPlan { span, is_measured }: RunPlan,
    ) -> CliResult<Outcome> {
        let (mut pipeline, mut backlog) = match self.pipeline.take() {
            Some(running) => running,
            None => self.start_pipeline(runtime, load)?,
        };
        let (began_at, before) = (Instant::now(), self.cpu_clocks(None));
        let PipelineTraffic { received, produce_latencies } = pipeline.run(span, || Ok(()))?;
        let mut outcome = self.outcome_since(began_at, before, span);
        outcome.machine_cpu_seconds = difference(self.cpu_clocks(None).machine, before.machine);
        (outcome.traffic, outcome.produce_latencies) = (received, Some(produce_latencies));
        // Only the files of local brokers can be evicted from the page cache.
        if is_measured && !self.processes.is_empty() {
            run_on(runtime, backlog.fill(&self.client, span))?;
            let read_bytes = || disk_read_bytes(&self.processes).map(|bytes| bytes as f64);
            let (began_at, read_before) = (Instant::now(), read_bytes());
            let traffic = pipeline.run(span, || run_on(runtime, backlog.catch_up(&self.client)))?;
            let read = difference(read_bytes(), read_before);
            outcome.catch_up = Some(CatchUpOutcome {
                produce_latencies: traffic.produce_latencies,
                disk_bytes_per_second: read.map(|bytes| bytes / began_at.elapsed().as_secs_f64()),
            });
        }
        self.pipeline = Some((pipeline, backlog));
        Ok(outcome)
    }

    fn start_pipeline(&mut self, runtime: &Runtime, load: &Load) -> CliResult<(Pipeline, Backlog)> {
        let PipelineOptions { rate, setup_limit } = self.pipeline_options;
        let deadline = Instant::now() + Duration::from_secs_f64(setup_limit);
        // The clients would mistake the records of an interrupted comparison for their own.
        self.clear(runtime)?;
        let mut backlog = NewTopic { partitions: 1, replication_factor: 1, ..self.new_topic(load) };
        backlog.configs.push(("min.insync.replicas".to_owned(), "1".to_owned()));
        let count = (load.partitions / MAX_TOPIC_PARTITIONS).max(1);
        let topics: Vec<NewTopic> = (0..count).map(|_| self.new_topic(load)).collect();
        let mut last_error = None;
        let creating = async {
            for topic in [&backlog].into_iter().chain(&topics) {
                self.create(topic).await?;
            }
            for topic in [&backlog].into_iter().chain(&topics) {
                while let Err(error) = self.count_records(&topic.name).await {
                    last_error = Some(format!(": {error}"));
                    tokio::time::sleep(TOOL_POLL_INTERVAL).await;
                }
                self.client.topic(&topic.name, true).await?;
            }
            Ok::<_, CliError>(())
        };
        let created = run_on(runtime, async { tokio::time::timeout_at(deadline, creating).await });
        created.map_err(|_| {
            let (partitions, cause) = (load.partitions, last_error.unwrap_or_default());
            CliError::Cannot(format!(
                "{partitions} partitions are not ready within --setup-limit, {setup_limit} s{cause}"
            ))
        })??;
        let names: Vec<String> = topics.into_iter().map(|topic| topic.name).collect();
        Ok((Pipeline::start(&self.client, &names, rate, deadline)?, Backlog::new(backlog.name)))
    }

    async fn count_records(&self, topic: &str) -> Result<u64, ClientError> {
        let admin = Admin::new(self.client.clone());
        let ends = admin.list_offsets(topic, OffsetSpec::Latest, Isolation::default()).await?;
        Ok(ends.iter().map(|end| u64::try_from(end.offset.0).unwrap_or(0)).sum())
    }

    /// Returns the elapsed time and CPU time of a run, without its traffic.
    fn outcome_since(&self, began_at: Instant, before: CpuClocks, span: Duration) -> Outcome {
        Outcome {
            seconds: began_at.elapsed().as_secs_f64(),
            cpu_seconds: difference(cpu_seconds(&self.processes), before.brokers),
            traffic: WorkerResult::new(span),
            machine_cpu_seconds: None,
            produce_latencies: None,
            catch_up: None,
        }
    }

    /// Returns the machine's CPU time for a run, including the write-back that follows it.
    fn settled_machine_seconds(
        &self,
        before: CpuClocks,
        tool: Option<&ToolProcess>,
        run: RunPlan,
    ) -> Option<f64> {
        if !run.is_measured {
            return None;
        }
        local_process::wait_until_idle(&self.processes, 2 * run.span);
        difference(self.cpu_clocks(tool).machine, before.machine)
    }

    /// Stops the current workload's clients and deletes all topics of comparisons.
    pub fn clear(&mut self, runtime: &Runtime) -> CliResult {
        (self.tool, self.pipeline, self.topic) = (None, None, None);
        run_on(runtime, async {
            self.client.refresh(Topics::All, false).await?;
            let metadata = self.client.metadata();
            let ours = metadata.topics.keys().filter(|name| name.starts_with(TOPIC_PREFIX));
            let admin = Admin::new(self.client.clone());
            // One at a time, because tens of thousands of replicas take longer than the timeout.
            for name in ours {
                await_controller(&admin, admin.delete_topics(&[&**name])).await?;
            }
            Ok(())
        })
    }

    fn new_topic(&mut self, load: &Load) -> NewTopic {
        self.topic_count += 1;
        let name = format!("{TOPIC_PREFIX}{}-{}", load.name, self.topic_count);
        // The data is not needed after the workload, so delete it without delay.
        let mut configs = vec![("file.delete.delay.ms".to_owned(), "0".to_owned())];
        if load.is_synced {
            configs.push(("flush.messages".to_owned(), "1".to_owned()));
        }
        NewTopic {
            partitions: load.partitions.min(MAX_TOPIC_PARTITIONS),
            replication_factor: self.replicas,
            configs,
            ..NewTopic::new(&name)
        }
    }

    async fn create(&self, topic: &NewTopic) -> CliResult {
        let (name, topics) = (&topic.name, std::slice::from_ref(topic));
        let admin = Admin::new(self.client.clone());
        for (_, result) in await_controller(&admin, admin.create_topics(topics, false)).await? {
            match result {
                // Left over from an interrupted comparison.
                Err(refused) if refused.code == ErrorCode::TOPIC_ALREADY_EXISTS => {}
                Err(refused) => return Err(refused.of(format!("topic {name}")).into()),
                Ok(_) => {}
            }
        }
        Ok(())
    }

    fn cpu_clocks(&self, tool: Option<&ToolProcess>) -> CpuClocks {
        let mut others = self.other_processes.clone();
        others.extend(tool.map(ToolProcess::pid));
        let brokers = cpu_seconds(&self.processes);
        let machine = local_process::machine_cpu_seconds().zip(cpu_seconds(&others));
        CpuClocks { brokers, machine: brokers.and(machine).map(|(all, others)| all - others) }
    }
}

fn cpu_seconds(pids: &[u32]) -> Option<f64> {
    ProcessUsage::total(pids).map(|usage| usage.cpu_seconds)
}

fn difference(after: Option<f64>, before: Option<f64>) -> Option<f64> {
    Some((after? - before?).max(0.0))
}
