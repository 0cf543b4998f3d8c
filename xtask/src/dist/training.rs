//! Records the profile for profile-guided optimization, by running `milena bench` against an
//! instrumented binary.
//!
//! The compiler optimizes code that the training never runs for size, so the workloads must cover
//! everything that a record passes through.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use milena_programs::check::{TaskError, TaskResult};
use milena_programs::node::{NodeProcess, add_serve_arguments};
use milena_programs::ports::free_port;
use milena_programs::program::ExternalProgram;

use super::failure::cannot;

/// How long a command may take.
const LIMIT: Duration = Duration::from_secs(600);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The variable that tells an instrumented process where to write its counters.
const PROFILE_VARIABLE: &str = "LLVM_PROFILE_FILE";
/// The workloads of `milena bench compare`.
const WORKLOADS: &str = "large,medium,small,steady-100,single,single-16,synced-16,synced-100,\
                         fetch,records-1k,records-100,transactions,queue,pipeline-100";
const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

/// An instrumented binary, and the directory for its data and counters.
struct Training<'a> {
    binary: &'a Path,
    directory: PathBuf,
}

/// Trains an instrumented binary and writes the merged profile to `profile`.
pub fn record(binary: &Path, profdata: &Path, profile: &Path) -> TaskResult {
    let training = Training { binary, directory: profile.with_extension("training") };
    let directory = &training.directory;
    let failed = || cannot("recreate", directory);
    if directory.exists() {
        fs::remove_dir_all(directory).map_err(failed())?;
    }
    fs::create_dir_all(directory).map_err(failed())?;
    training.single_node()?;
    training.secure_cluster()?;
    let merge = ExternalProgram::new(profdata, LIMIT).args(["merge", "--output"]).arg(profile);
    merge.arg(directory.join("counters")).run_for_stdout()?;
    fs::remove_dir_all(directory).map_err(failed())
}

/// Returns `LLVM_PROFDATA`, or else installs the `llvm-profdata` of the toolchain. It must have the
/// same version of LLVM as `rustc`.
pub fn find_profdata() -> TaskResult<PathBuf> {
    if let Some(path) = std::env::var_os("LLVM_PROFDATA") {
        return Ok(path.into());
    }
    let install = ExternalProgram::new("rustup", LIMIT).args(["component", "add", "llvm-tools"]);
    install.run_for_stdout()?;
    let query = ExternalProgram::new("rustc", LIMIT).args(["--print", "target-libdir"]);
    Ok(Path::new(query.run_for_stdout()?.trim()).with_file_name("bin").join("llvm-profdata"))
}

impl Training<'_> {
    fn single_node(&self) -> TaskResult {
        let address = format!("127.0.0.1:{}", free_port()?);
        let node = self.start("single", &format!("PLAINTEXT://{address}"), &[])?;
        self.run_workloads(&address, "1", &[])?;
        stop(node)
    }

    /// Covers replication and TLS.
    fn secure_cluster(&self) -> TaskResult {
        let listeners = |address: &str| -> TaskResult<String> {
            Ok(format!("SASL_SSL://{address},NODES://127.0.0.1:{}", free_port()?))
        };
        let address = format!("127.0.0.1:{}", free_port()?);
        let mut nodes = vec![self.start("first", &listeners(&address)?, &["--secure"])?];
        let data = self.directory.join("first");
        for name in ["second", "third"] {
            let token = self.milena().args(["cluster", "token", "--log-dir"]).arg(&data);
            let token = token.run_for_stdout()?;
            let listeners = listeners(&format!("127.0.0.1:{}", free_port()?))?;
            nodes.push(self.start(name, &listeners, &["--join", token.trim()])?);
        }
        let credentials = format!("--command-config={}", data.join("admin.properties").display());
        self.run_workloads(&address, "3", &[&credentials])?;
        nodes.into_iter().rev().try_for_each(stop)
    }

    fn run_workloads(&self, address: &str, replicas: &str, options: &[&str]) -> TaskResult {
        let bench = |command| self.milena().args(["bench", command, "--seconds=2"]).args(options);
        let compare = bench("compare").args([address, "--only", WORKLOADS, "--replicas", replicas]);
        compare.args(["--rounds=1", "--warm-up=0"]).run_for_stdout()?;
        for codec in CODECS {
            let topic = ["--bootstrap", address, "--topic", codec, "--partitions=100"];
            let records = ["--compression", codec, "--size=460", "--rate=100000"];
            bench("produce").args(topic).args(records).run_for_stdout()?;
            bench("consume").args(topic).run_for_stdout()?;
        }
        Ok(())
    }

    /// Returns the pattern with which all processes add their counters to one file.
    fn counters(&self) -> PathBuf {
        self.directory.join("counters/%m.profraw")
    }

    fn milena(&self) -> ExternalProgram {
        ExternalProgram::new(self.binary, LIMIT).env(PROFILE_VARIABLE, self.counters())
    }

    fn start(&self, name: &str, listeners: &str, arguments: &[&str]) -> TaskResult<NodeProcess> {
        let mut command = Command::new(self.binary);
        let listeners = format!("listeners={listeners}");
        add_serve_arguments(&mut command, &self.directory.join(name), &[&listeners]);
        command.args(arguments).arg("--log-level=error").env(PROFILE_VARIABLE, self.counters());
        // A secure node would register itself in the user's home directory.
        command.env("XDG_STATE_HOME", &self.directory);
        let mut node = NodeProcess::spawn(&mut command).map_err(cannot("run", self.binary))?;
        let started = node.wait_until_ready().map(|_| node);
        started.ok_or_else(|| TaskError::new(format!("the {name} node did not start")))
    }
}

/// Stops a node cleanly, because a killed process writes no counters.
fn stop(mut node: NodeProcess) -> TaskResult {
    let failed = || TaskError::context("cannot stop a node");
    node.signal("TERM").map_err(failed())?;
    let deadline = Instant::now() + LIMIT;
    while Instant::now() < deadline {
        match node.exit_status().map_err(failed())? {
            Some(status) if status.success() => return Ok(()),
            Some(status) => return Err(TaskError::new(format!("a node failed: {status}"))),
            None => std::thread::sleep(EXIT_POLL_INTERVAL),
        }
    }
    Err(TaskError::new("a node did not stop"))
}
