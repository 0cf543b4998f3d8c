//! Runs the benchmark programs of other clients, which produce until they are killed.

use std::fs::{DirBuilder, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use clap::Args;
use milena::bench_parts::{CliError, CliResult, printable};
use milena_runtime::system::entropy::new_uuid;
use rustix::process::{Pid, Signal, kill_process};

use super::load::{RECORD_BYTES, ToolKind};

/// The size of the JSON records, and the number of different ones.
const JSON_BYTES: usize = 460;
const JSON_RECORDS: u64 = 10_000;

/// The paths of other clients' benchmark programs.
#[derive(Args, Clone, Debug)]
pub struct ToolPrograms {
    /// The path of Apache Kafka's kafka-producer-perf-test.sh. Enables the java workloads.
    #[arg(long, value_name = "PROGRAM")]
    java_producer: Option<PathBuf>,
    /// The path of librdkafka's rdkafka_performance. Enables the librdkafka workload.
    #[arg(long, value_name = "PROGRAM")]
    librdkafka: Option<PathBuf>,
}

impl ToolPrograms {
    /// Returns the program for a workload, or an error that names the missing flag.
    pub fn find(&self, kind: ToolKind) -> CliResult<&PathBuf> {
        let (program, message) = match kind {
            ToolKind::Java { .. } => {
                (&self.java_producer, "the java workloads need --java-producer")
            }
            ToolKind::Librdkafka => {
                (&self.librdkafka, "the librdkafka workload needs --librdkafka")
            }
        };
        program.as_ref().ok_or_else(|| CliError::Usage(format!("{message} PROGRAM")))
    }
}

/// A running program. It is killed on drop.
pub struct ToolProcess {
    program: PathBuf,
    child: Child,
    directory: TemporaryDirectory,
    /// The size of a record's value, in bytes.
    pub record_bytes: usize,
}

impl ToolProcess {
    pub fn start(
        programs: &ToolPrograms,
        kind: ToolKind,
        address: &str,
        topic: &str,
    ) -> CliResult<Self> {
        let program = programs.find(kind)?.clone();
        let directory = TemporaryDirectory::create()?;
        let mut command = Command::new(&program);
        let record_bytes = match kind {
            ToolKind::Java { compression } => {
                let payloads = directory.0.join("records.json");
                std::fs::write(&payloads, (0..JSON_RECORDS).map(json_line).collect::<String>())?;
                command.args([
                    "--topic",
                    topic,
                    "--throughput",
                    "-1",
                    "--num-records",
                    "2000000000",
                ]);
                command.arg("--payload-file").arg(payloads).arg("--producer-props");
                command.arg(format!("bootstrap.servers={address}"));
                command.arg(format!("compression.type={compression}"));
                JSON_BYTES
            }
            ToolKind::Librdkafka => {
                command.args(["-P", "-q", "-b", address, "-t", topic]);
                // librdkafka's default, which its program overrides.
                command.args(["-X", "linger.ms=5", "-s", &RECORD_BYTES.to_string()]);
                RECORD_BYTES
            }
        };
        let errors = File::create(directory.0.join("stderr"))?;
        let spawned = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(errors).spawn();
        let child = spawned.map_err(|error| {
            CliError::Cannot(format!("cannot start {}: {error}", program.display()))
        })?;
        Ok(Self { program, child, directory, record_bytes })
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn pause(&mut self) -> CliResult {
        self.signal(Signal::STOP)
    }

    pub fn resume(&mut self) -> CliResult {
        self.signal(Signal::CONT)
    }

    fn signal(&mut self, signal: Signal) -> CliResult {
        self.check_running()?;
        Ok(kill_process(Pid::from_child(&self.child), signal).map_err(std::io::Error::from)?)
    }

    /// Fails if the program has exited.
    pub fn check_running(&mut self) -> CliResult {
        match self.child.try_wait()? {
            Some(status) => Err(self.failure(&format!("has ended ({status})"))),
            None => Ok(()),
        }
    }

    /// Returns an error that quotes the program's last error message.
    pub fn failure(&self, problem: &str) -> CliError {
        let errors = std::fs::read_to_string(self.directory.0.join("stderr")).unwrap_or_default();
        // The lines of a Java stack trace are indented.
        let last = errors.lines().rfind(|line| line.starts_with(|c: char| !c.is_whitespace()));
        let quote = last.map(|line| format!(": {}", printable(line.to_owned())));
        let program = self.program.display();
        CliError::Cannot(format!("{program} {problem}{}", quote.unwrap_or_default()))
    }
}

impl Drop for ToolProcess {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

struct TemporaryDirectory(PathBuf);

impl TemporaryDirectory {
    fn create() -> std::io::Result<Self> {
        let path = std::env::temp_dir().join(format!("milena-bench-{}", new_uuid()));
        DirBuilder::new().mode(0o700).create(&path).map(|()| Self(path))
    }
}

impl Drop for TemporaryDirectory {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// Returns a line of [`JSON_BYTES`] that compresses like a typical event: constant keys, some
/// repeated values and some random ones.
fn json_line(number: u64) -> String {
    let random = |salt: u64| (number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15 ^ (salt << 24));
    let [id, session, trace, span, user] = [1, 2, 3, 4, 5].map(random);
    let event = format!(
        "{{\"id\":\"{id:016x}\",\"type\":\"page_view\",\"time\":{},\"user\":{{\"id\":{},\
         \"session\":\"{session:016x}\",\"country\":\"DE\",\"plan\":\"standard\"}},\
         \"trace\":\"{trace:016x}{span:016x}\",\"page\":\"https://shop.example.com/products/{}\",\
         \"agent\":\"Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0\",\
         \"referrer\":\"https://search.example.org/results?query=running+shoes\",\"note\":\"",
        1_700_000_000_000 + number * 37,
        user >> 44,
        session >> 48,
    );
    format!("{event:-<width$}\"}}\n", width = JSON_BYTES - 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_json_of_the_reported_size() {
        for line in (0..JSON_RECORDS).step_by(97).map(json_line) {
            assert_eq!(line.trim_end().len(), JSON_BYTES, "{line}");
            serde_json::from_str::<serde_json::Value>(&line).unwrap();
        }
    }
}
