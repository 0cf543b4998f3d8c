//! Runs Apache Kafka: its tools, and single nodes.

use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use milena_programs::check::{TaskError, TaskResult};
use milena_programs::ports::free_port;
use milena_programs::process::BackgroundProcess;
use milena_programs::program::ExternalProgram;

use super::classes::STORAGE;

/// How long a tool may take.
const TOOL_LIMIT: Duration = Duration::from_secs(90);
/// How long a node may take to start.
const NODE_LIMIT: Duration = Duration::from_secs(60);
/// How often a starting node is checked.
const POLL: Duration = Duration::from_millis(100);
/// The cluster id with which directories are formatted.
pub const CLUSTER_ID: &str = "bWlsZW5hLWludGVyb3AtMQ";
/// Options that make a short Java program start quickly.
const FAST_STARTUP_FLAGS: [&str; 4] =
    ["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto", "-Xmx512m"];

/// Kafka's command-line tools, and other Java programs on its jars.
#[derive(Clone, Debug)]
pub struct KafkaTools {
    class_path: String,
    /// The JVM option for the class archive: it either reads one or records the classes for it.
    archive: String,
}

impl KafkaTools {
    pub fn new(class_path: String, archive: String) -> Self {
        Self { class_path, archive }
    }

    pub fn tool(&self, class: &str) -> ExternalProgram {
        self.program(class, TOOL_LIMIT)
    }

    /// Prepares a tool that connects to these bootstrap servers.
    pub fn tool_at(&self, class: &str, servers: &str) -> ExternalProgram {
        self.tool(class).args(["--bootstrap-server", servers])
    }

    /// Prepares a program by its main class, with a time limit.
    pub fn program(&self, class: &str, limit: Duration) -> ExternalProgram {
        let name = class.rsplit('.').next().unwrap_or(class);
        ExternalProgram::new("java", limit).args(self.arguments(class)).display_name(name)
    }

    /// Builds the command for a long-running program by its main class.
    pub fn service(&self, class: &str) -> Command {
        let mut command = Command::new("java");
        command.args(self.arguments(class)).stdin(Stdio::null());
        command
    }

    fn arguments<'s>(&'s self, class: &'s str) -> impl Iterator<Item = &'s str> {
        FAST_STARTUP_FLAGS.into_iter().chain([
            self.archive.as_str(),
            "-cp",
            &self.class_path,
            class,
        ])
    }
}

/// A running node of Apache Kafka, broker and controller in one; killed when it is dropped.
#[derive(Debug)]
pub struct KafkaNode {
    process: BackgroundProcess,
    /// The address for clients.
    pub address: String,
    pub data: PathBuf,
}

impl KafkaNode {
    /// Formats a directory unless it is formatted, starts a node on it, and waits until it serves.
    pub fn start(tools: &KafkaTools, data: &Path, settings: &[&str]) -> TaskResult<Self> {
        let port = free_port()?;
        let controller = free_port()?;
        let mut text = format!(
            "process.roles=broker,controller\nnode.id=1\n\
             listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}\n\
             controller.listener.names=CONTROLLER\n\
             controller.quorum.voters=1@127.0.0.1:{controller}\n\
             log.dirs={}\noffsets.topic.replication.factor=1\n\
             transaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\n\
             share.coordinator.state.topic.replication.factor=1\n\
             share.coordinator.state.topic.min.isr=1\n",
            data.display()
        );
        for setting in settings {
            text.push_str(setting);
            text.push('\n');
        }
        Self::format(tools, data, &text, &[])?;
        let mut kafka = Self::spawn(tools, data, format!("127.0.0.1:{port}"))?;
        kafka.wait_until_ready()?;
        Ok(kafka)
    }

    /// Writes a node's settings next to its directory, and formats the directory if necessary.
    /// `features` (`NAME=LEVEL`) replace Kafka's default levels.
    pub fn format(
        tools: &KafkaTools,
        data: &Path,
        settings: &str,
        features: &[&str],
    ) -> TaskResult {
        let properties = data.with_extension("properties");
        fs::write(&properties, settings)
            .map_err(TaskError::context("cannot write Kafka's settings"))?;
        if data.join("meta.properties").exists() {
            return Ok(());
        }
        let levels = features.iter().flat_map(|level| ["--feature", level]);
        tools
            .tool(STORAGE)
            .args(["format", "--cluster-id", CLUSTER_ID, "--config"])
            .arg(&properties)
            .args(levels)
            .run_for_stdout()?;
        Ok(())
    }

    /// Starts a node on a formatted directory without waiting for it. It logs to a file next to the
    /// directory.
    pub fn spawn(tools: &KafkaTools, data: &Path, address: String) -> TaskResult<Self> {
        let mut command = tools.service("kafka.Kafka");
        command.arg(data.with_extension("properties"));
        let process = BackgroundProcess::start_with_log(&mut command, &data.with_extension("log"))
            .map_err(TaskError::context("cannot run Apache Kafka"))?;
        Ok(Self { process, address, data: data.to_owned() })
    }

    /// Waits until the node listens, which it does once it is ready.
    pub fn wait_until_ready(&mut self) -> TaskResult {
        let deadline = Instant::now() + NODE_LIMIT;
        while TcpStream::connect(&self.address).is_err() {
            let has_ended = self.process.exit_status().is_ok_and(|status| status.is_some());
            if has_ended || Instant::now() > deadline {
                let log = fs::read_to_string(self.data.with_extension("log")).unwrap_or_default();
                return Err(TaskError::new(format!("Apache Kafka did not start:\n{log}")));
            }
            std::thread::sleep(POLL);
        }
        Ok(())
    }

    /// Stops the node gracefully, so that its files need no recovery.
    pub fn stop(mut self) -> TaskResult {
        self.process.stop("Apache Kafka")
    }

    /// Kills the node with SIGKILL. Fails with its log if it has already exited.
    pub fn kill(mut self) -> TaskResult {
        self.process.kill_running("Apache Kafka").map_err(|error| {
            let log = fs::read_to_string(self.data.with_extension("log")).unwrap_or_default();
            TaskError::new(format!("{error}\n{log}"))
        })
    }
}
