//! Runs, kills and freezes the Java and librdkafka workers of `testing/interop/queue_workers`.
//!
//! A worker prints the first line before it acknowledges a delivery, and the second if the broker
//! confirms that. Times are microseconds since the Unix epoch.
//!
//! ```text
//! WORKER GROUP PARTITION OFFSET ACTION KEY|null VALUE COUNT REQUESTED_AT RECEIVED_AT DECIDED_AT
//! WORKER GROUP PARTITION OFFSET confirmed CONFIRMED_AT
//! ```

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use milena_programs::environment::TestEnvironment;
use milena_programs::packages;
use milena_programs::process::BackgroundProcess;
use milena_seeds::Rng;

use super::options::WorkerKind;
use crate::cluster::access::{ClusterAccess, write_properties};
use crate::cluster::process::with_parent_death_signal;
use crate::error::RunResult;
use crate::history::queue::{Action, Delivery, GroupKind, Job, Position};
use crate::queue_clients::QueueRecorder;
use crate::workload::contract::WorkloadContext;
use crate::workload::threads::pause;

const SOURCES: &str = "queue_workers";
/// The longer one outlasts a lock.
const FREEZES: [Duration; 2] = [Duration::from_millis(500), Duration::from_secs(3)];

/// The index of each worker's last delivery of a record, until it is confirmed.
type Unconfirmed = BTreeMap<(&'static str, GroupKind, Position), usize>;

pub(super) struct ForeignWorker {
    kind: WorkerKind,
    command: Command,
    log: PathBuf,
    recorder: Arc<QueueRecorder>,
}

/// Returns the command of a worker that is a separate program.
pub(super) fn install(kind: WorkerKind, tools: &TestEnvironment) -> RunResult<Option<Command>> {
    let mut command;
    match kind {
        WorkerKind::Rust | WorkerKind::Http => return Ok(None),
        WorkerKind::Java => {
            command = Command::new("java");
            command.args(["-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp"]);
            command.arg(packages::java_classes(tools, SOURCES)?).arg("QueueWorker");
        }
        WorkerKind::Librdkafka => {
            command = Command::new(packages::python(tools)?);
            command.arg(tools.sources(SOURCES).join("queue_worker.py"));
        }
    }
    Ok(Some(command))
}

impl ForeignWorker {
    /// Returns `None` for a worker that runs in this process.
    pub fn prepare(
        kind: WorkerKind,
        context: &WorkloadContext,
        user: &ClusterAccess,
        recorder: Arc<QueueRecorder>,
    ) -> RunResult<Option<Self>> {
        let Some(mut command) = install(kind, &context.tools)? else { return Ok(None) };
        let plan = &recorder.plan;
        let log = context.directory.join(format!("{}-{kind:?}.log", plan.name).to_lowercase());
        let file = log.with_extension("properties");
        match kind {
            WorkerKind::Java => write_properties(&file, &user.java_properties())?,
            _ => write_properties(&file, &user.librdkafka_properties())?,
        }
        command.arg(file).arg(plan.topic()).args(plan.groups.iter().map(|it| plan.group(*it)));
        Ok(Some(Self { kind, command, log, recorder }))
    }

    pub fn run(&self, is_over: &AtomicBool, is_calm: &AtomicBool, mut random: Rng) -> RunResult {
        while !is_over.load(Ordering::Relaxed) {
            let mut command = with_parent_death_signal(&self.command)?;
            command.stderr(File::options().create(true).append(true).open(&self.log)?);
            let mut child = BackgroundProcess(command.stdout(Stdio::piped()).spawn()?);
            let output = child.0.stdout.take().ok_or("the worker has no output")?;
            std::thread::scope(|scope| {
                let parser = scope.spawn(|| self.parse(output));
                let outcome = self.disturb(child, is_over, is_calm, &mut random);
                parser.join().or(Err("the parser panicked"))?.and(outcome)
            })?;
        }
        Ok(())
    }

    /// Freezes a worker now and then, once it has begun to work, and finally kills it.
    fn disturb(
        &self,
        mut child: BackgroundProcess,
        is_over: &AtomicBool,
        is_calm: &AtomicBool,
        random: &mut Rng,
    ) -> RunResult {
        let confirmations = || self.recorder.counts.lock().get(self.kind.names()[0]).copied();
        let at_start = confirmations();
        while pause(Duration::from_secs(1), is_over) {
            if let Some(status) = child.exit_status()? {
                return Err(format!("a worker ended with {status}; see {:?}", self.log).into());
            }
            if is_calm.load(Ordering::Relaxed) || confirmations() == at_start {
                continue;
            }
            // A JVM is expensive to start.
            if random.one_in(if self.kind == WorkerKind::Java { 100 } else { 20 }) {
                self.recorder.count("kills of workers", 1);
                break;
            } else if random.one_in(20) {
                self.recorder.count("freezes of workers", 1);
                child.signal("STOP")?;
                pause(FREEZES[random.index(FREEZES.len())], is_over);
                child.signal("CONT")?;
            }
        }
        Ok(child.kill()?)
    }

    fn parse(&self, output: ChildStdout) -> RunResult {
        let mut unconfirmed = Unconfirmed::new();
        for line in BufReader::new(output).lines() {
            let line = line?;
            let recorded = self.record(&line, &mut unconfirmed);
            recorded.ok_or_else(|| format!("a worker printed an invalid line: {line}"))?;
        }
        Ok(())
    }

    fn record(&self, line: &str, unconfirmed: &mut Unconfirmed) -> Option<()> {
        let words: Vec<&str> = line.split(' ').collect();
        let ([worker, group, partition, offset], event) = words.split_first_chunk()?;
        let worker = *self.kind.names().iter().find(|name| *name == worker)?;
        let group = self.recorder.plan.kind_of(group)?;
        let position = (partition.parse().ok()?, offset.parse().ok()?);
        match *event {
            ["confirmed", at] => {
                // A record is in a poll twice if its lock expired in the client's buffer.
                if let Some(index) = unconfirmed.remove(&(worker, group, position)) {
                    self.recorder.confirm(group, index, at.parse().ok()?);
                }
            }
            [action, key, value, count, requested_at, received_at, decided_at] => {
                let delivery = Delivery {
                    worker,
                    position,
                    job: Job::parse(Some(key).filter(|key| *key != "null"), value)?,
                    digest: None,
                    count: count.parse().ok()?,
                    action: Action::parse(action)?,
                    requested_at: requested_at.parse().ok()?,
                    received_at: received_at.parse().ok()?,
                    decided_at: decided_at.parse().ok()?,
                    confirmed_at: None,
                };
                let index = self.recorder.deliver(group, delivery);
                unconfirmed.insert((worker, group, position), index);
            }
            _ => return None,
        }
        Some(())
    }
}
