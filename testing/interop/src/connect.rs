//! Suites `connect` and `connect-group`: Kafka Connect copies a file through a topic.
//!
//! A standalone worker keeps the offsets of the source in a file. Distributed workers keep
//! connectors, offsets and states in three compacted topics and form a group with Connect's own
//! protocol; their source writes in transactions.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use milena_programs::check::{CheckReporter, TaskError, TaskResult, poll_until};
use milena_programs::ports::free_port;
use milena_programs::process::BackgroundProcess;
use milena_programs::program::ExternalProgram;

use super::classes::{CONSUMER, TOPICS};
use super::java;
use super::kafka::KafkaTools;
use super::server::TestTarget;

/// How long a worker may take to start. It scans every jar for plug-ins.
const START_LIMIT: Duration = Duration::from_secs(300);
/// How long a change may take, such as the group's wait for a dead worker.
const TIMEOUT: Duration = Duration::from_secs(60);
/// How long a worker may take to respond.
const RESPONSE: Duration = Duration::from_secs(20);
/// The number of lines that are written at once.
const LINES: usize = 2000;
/// The topic between the two files.
const TOPIC: &str = "lines";
const WORKER: &str = "\
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
offset.flush.interval.ms=500
";
/// Additional settings of distributed workers.
const DISTRIBUTED: &str = "\
group.id=connect
config.storage.topic=connect-configs
offset.storage.topic=connect-offsets
status.storage.topic=connect-status
offset.storage.partitions=3
status.storage.partitions=3
exactly.once.source.support=enabled
session.timeout.ms=6000
heartbeat.interval.ms=500
scheduled.rebalance.max.delay.ms=500
";

/// Suite `connect`: a standalone worker.
pub fn standalone(target: TestTarget<'_>, checks: &mut CheckReporter) -> TaskResult {
    let tools = java::programs(target.place, "java")?;
    let server = target.start("connect")?;
    let scratch = target.place.scratch("connect-files")?;
    let mut files = ConnectorFiles::at(scratch.path());
    let offsets = files.named("offsets");
    let own = format!("{WORKER}offset.storage.file.filename={}\n", offsets.display());
    let connectors = [files.source(), files.sink()].map(|connector| connector.properties());
    let start = |name: &str| {
        ConnectWorker::start(&tools, server.address(), scratch.path(), name, &own, &connectors)
    };
    let worker = start("first")?;
    files.write()?;
    files.expect_copied(checks, "lines go through a topic into a file")?;
    files.write()?;
    files.expect_copied(checks, "lines that are added later do too")?;
    worker.stop()?;
    files.write()?;
    let worker = start("second")?;
    files.expect_copied(checks, "a restarted worker continues at its offset")?;
    worker.expect_running(checks, "its connectors run again")
}

/// Suite `connect-group`: distributed workers.
pub fn distributed(target: TestTarget<'_>, checks: &mut CheckReporter) -> TaskResult {
    let tools = java::programs(target.place, "java")?;
    let server = target.start("connect")?;
    let scratch = target.place.scratch("connect-files")?;
    let mut files = ConnectorFiles::at(scratch.path());
    // The workers create their topics themselves, with a replica on every broker.
    let copies = server.default_replication_factor();
    let kept = ["config", "offset", "status"]
        .map(|what| format!("{what}.storage.replication.factor={copies}\n"))
        .concat();
    let own = format!("{WORKER}{DISTRIBUTED}{kept}");
    let start = |name: &str| {
        ConnectWorker::start(&tools, server.address(), scratch.path(), name, &own, &[])
    };
    let first = start("first")?;
    checks.expect_eventually("a worker has no connectors", "[]", TIMEOUT, || {
        first.http_get("connectors")
    })?;
    first.put(&files.source())?;
    first.put(&files.sink())?;
    first.expect_running(checks, "connectors run")?;
    files.write()?;
    files.expect_copied(checks, "lines go through a topic into a file")?;
    for topic in ["connect-configs", "connect-offsets", "connect-status"] {
        let said = tools
            .tool_at(TOPICS, server.address())
            .args(["--describe", "--topic", topic])
            .run_for_stdout()?;
        let expected = ["cleanup.policy=compact"];
        checks.expect_contains(&format!("{topic} is compacted"), &expected, &said)?;
        let expected = format!("ReplicationFactor: {copies}\t");
        checks.expect_contains("the topic has a replica on each broker", &[&expected], &said)?;
    }
    first.stop()?;
    files.write()?;

    let second = start("second")?;
    second.expect_running(checks, "another worker finds the connectors")?;
    files.expect_copied(checks, "it continues the copy")?;

    let third = start("third")?;
    checks.expect_eventually("two workers share the tasks", "2 workers", TIMEOUT, || {
        third.active_worker_count()
    })?;
    files.write()?;
    files.expect_copied(checks, "they continue the copy")?;
    drop(second);
    checks.expect_eventually("the remaining worker takes over", "1 workers", TIMEOUT, || {
        third.active_worker_count()
    })?;
    third.expect_running(checks, "all connectors run again")?;
    files.write()?;
    // A worker that was killed may have written lines whose offsets were not committed yet.
    checks.expect_eventually("nothing is lost", files.expected_lines(), TIMEOUT, || {
        files.read_deduplicated()
    })?;
    let said = tools
        .tool_at(CONSUMER, server.address())
        .args(["--topic", TOPIC])
        .args(["--partition", "0", "--offset", "earliest"])
        .args(["--isolation-level", "read_committed", "--timeout-ms", "3000"])
        .run_for_stdout()?;
    let name = "the source's transactions wrote no line twice";
    checks.expect_equal(name, files.expected_lines(), said)?;

    third.delete("source")?;
    checks.expect_eventually("a connector is deleted", "[\"sink\"]", TIMEOUT, || {
        third.http_get("connectors")
    })
}

/// The result of [`ConnectWorker::connector_states`] when both connectors and their tasks run.
const RUNNING: &str = "source: RUNNING RUNNING, sink: RUNNING RUNNING";

/// A connector with its settings, one per line.
struct ConnectorConfig {
    name: &'static str,
    settings: String,
}

impl ConnectorConfig {
    fn properties(&self) -> (String, String) {
        (self.name.to_owned(), format!("name={}\n{}", self.name, self.settings))
    }

    fn json(&self) -> String {
        let pairs: Vec<String> = self
            .settings
            .lines()
            .filter_map(|line| line.split_once('='))
            .map(|(key, value)| format!("{key:?}: {value:?}"))
            .collect();
        format!("{{{}}}", pairs.join(", "))
    }
}

/// The files of source and sink.
struct ConnectorFiles {
    directory: PathBuf,
    lines: usize,
}

impl ConnectorFiles {
    fn at(directory: &Path) -> Self {
        Self { directory: directory.to_owned(), lines: 0 }
    }

    fn named(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    fn source(&self) -> ConnectorConfig {
        let file = self.named("input");
        let settings = format!(
            "connector.class=FileStreamSource\ntasks.max=1\nfile={}\ntopic={TOPIC}\n",
            file.display()
        );
        ConnectorConfig { name: "source", settings }
    }

    fn sink(&self) -> ConnectorConfig {
        let file = self.named("output");
        let settings = format!(
            "connector.class=FileStreamSink\ntasks.max=1\nfile={}\ntopics={TOPIC}\n",
            file.display()
        );
        ConnectorConfig { name: "sink", settings }
    }

    /// Returns all lines written to the source so far.
    fn expected_lines(&self) -> String {
        (0..self.lines).map(|number| format!("line {number}\n")).collect()
    }

    /// Adds lines to the source.
    fn write(&mut self) -> TaskResult {
        let from = self.expected_lines().len();
        self.lines += LINES;
        File::options()
            .create(true)
            .append(true)
            .open(self.named("input"))
            .and_then(|mut file| file.write_all(&self.expected_lines().as_bytes()[from..]))
            .map_err(TaskError::context("cannot write the source's file"))
    }

    fn read(&self) -> TaskResult<String> {
        fs::read_to_string(self.named("output"))
            .map_err(TaskError::context("cannot read the sink's file"))
    }

    /// Checks that the sink soon has exactly the lines of the source.
    fn expect_copied(&self, checks: &mut CheckReporter, name: &str) -> TaskResult {
        checks.expect_eventually(name, self.expected_lines(), TIMEOUT, || self.read())
    }

    /// Reads the lines in the sink, without duplicates.
    fn read_deduplicated(&self) -> TaskResult<String> {
        let text = self.read()?;
        let mut seen = std::collections::BTreeSet::new();
        Ok(text.split_inclusive('\n').filter(|line| seen.insert(*line)).collect())
    }
}

/// A Connect worker process, killed on drop.
struct ConnectWorker {
    process: BackgroundProcess,
    address: String,
}

impl ConnectWorker {
    /// Starts a worker and waits until it is ready. It is standalone if it is given connectors.
    fn start(
        tools: &KafkaTools,
        broker: &str,
        directory: &Path,
        name: &str,
        own: &str,
        connectors: &[(String, String)],
    ) -> TaskResult<Self> {
        let address = format!("http://127.0.0.1:{}", free_port()?);
        let class = if connectors.is_empty() { "ConnectDistributed" } else { "ConnectStandalone" };
        let mut command = tools.service(&format!("org.apache.kafka.connect.cli.{class}"));
        let worker = format!("bootstrap.servers={broker}\nlisteners={address}\n{own}");
        let files = std::iter::once((name.to_owned(), worker)).chain(connectors.iter().cloned());
        for (name, text) in files {
            let file = directory.join(name).with_extension("properties");
            fs::write(&file, text).map_err(TaskError::context("cannot write settings"))?;
            command.arg(file);
        }
        let process =
            BackgroundProcess::start(command.stdout(Stdio::null()).stderr(Stdio::null()))?;
        let worker = Self { process, address };
        let health = poll_until("healthy", START_LIMIT, || {
            Ok(values(&worker.http_get("health")?, "status").concat())
        });
        if health != "healthy" {
            return Err(TaskError::new(format!("the {name} worker did not start: {health}")));
        }
        Ok(worker)
    }

    /// Sends an HTTP GET request to the worker and returns the response.
    fn http_get(&self, path: &str) -> TaskResult<String> {
        self.curl(&[], path)
    }

    fn curl(&self, how: &[&str], path: &str) -> TaskResult<String> {
        ExternalProgram::new("curl", RESPONSE)
            .args(["--silent", "--show-error", "--fail-with-body"])
            .args(how)
            .arg(format!("{}/{path}", self.address))
            .run_for_stdout()
    }

    fn put(&self, connector: &ConnectorConfig) -> TaskResult<String> {
        let json = connector.json();
        let how = ["-X", "PUT", "-H", "Content-Type: application/json", "-d", &json];
        self.curl(&how, &format!("connectors/{}/config", connector.name))
    }

    fn delete(&self, connector: &str) -> TaskResult<String> {
        self.curl(&["-X", "DELETE"], &format!("connectors/{connector}"))
    }

    fn expect_running(&self, checks: &mut CheckReporter, name: &str) -> TaskResult {
        checks.expect_eventually(name, RUNNING, TIMEOUT, || self.connector_states())
    }

    /// Returns the states of both connectors and their tasks, with the reason if one failed.
    fn connector_states(&self) -> TaskResult<String> {
        let mut all = Vec::new();
        for name in ["source", "sink"] {
            let said = self.http_get(&format!("connectors/{name}/status"))?;
            let mut states = values(&said, "state");
            states.extend(values(&said, "trace"));
            all.push(format!("{name}: {}", states.join(" ")));
        }
        Ok(all.join(", "))
    }

    fn active_worker_count(&self) -> TaskResult<String> {
        let mut workers = std::collections::BTreeSet::new();
        for name in ["source", "sink"] {
            let said = self.http_get(&format!("connectors/{name}/tasks/0/status"))?;
            if values(&said, "state") != ["RUNNING"] {
                return Ok(said);
            }
            workers.extend(values(&said, "worker_id").into_iter().map(str::to_owned));
        }
        Ok(format!("{} workers", workers.len()))
    }

    /// Stops the worker gracefully, so that it commits its offsets.
    fn stop(mut self) -> TaskResult {
        self.process.stop("a worker of Connect")
    }
}

/// Extracts the values of a key from a JSON response.
fn values<'t>(json: &'t str, key: &str) -> Vec<&'t str> {
    json.split(&format!("\"{key}\":\"")).skip(1).filter_map(|rest| rest.split('"').next()).collect()
}
