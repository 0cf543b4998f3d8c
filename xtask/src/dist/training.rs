//! Records the profile for profile-guided optimization, by running clients against an instrumented
//! binary.
//!
//! The compiler optimizes code that the training never runs for size, so the loads cover everything
//! that a record passes through. None of them is a load of `benches/RESULTS.md`, whose results
//! would otherwise show how well the compiler has fitted the benchmark.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use milena_programs::check::TaskResult;
use milena_programs::environment::TestEnvironment;
use milena_programs::milena::MilenaNode;
use milena_programs::node::add_serve_arguments;
use milena_programs::packages;
use milena_programs::ports::free_port;
use milena_programs::program::ExternalProgram;

use super::failure::cannot;

/// How long a command may take.
const LIMIT: Duration = Duration::from_secs(600);
/// The variable that tells an instrumented process where to write its counters.
const PROFILE_VARIABLE: &str = "LLVM_PROFILE_FILE";
/// The options of each `milena bench produce`. Its records are consumed afterwards.
const PRODUCE_LOADS: [&str; 13] = [
    "--partitions=7 --size=330 --producers=2 --linger=3 --batch-bytes=150000",
    "--partitions=240 --size=700 --producers=3 --linger=1 --rate=40000",
    "--partitions=900 --size=1400 --producers=2 --linger=1 --rate=12000",
    "--partitions=300 --size=4000 --linger=150 --rate=7000",
    "--partitions=3 --size=6000 --acks=1 --batch-bytes=400000",
    "--partitions=5 --size=250 --producers=6 --prepared=2",
    "--partitions=2 --size=170 --producers=2 --prepared=30",
    "--partitions=12 --size=250 --producers=9 --prepared=3 --config=flush.messages=1",
    "--partitions=4 --size=60 --acks=0 --rate=30000 --linger=0",
    "--partitions=30 --size=380 --rate=50000 --compression=gzip",
    "--partitions=30 --size=380 --rate=50000 --compression=snappy",
    "--partitions=30 --size=380 --rate=50000 --compression=lz4",
    "--partitions=30 --size=380 --rate=50000 --compression=zstd",
];
/// The options of each `milena bench latency`, whose consumer waits at the end of the log.
const LATENCY_LOADS: [&str; 3] = [
    "--partitions=2 --size=230 --rate=7000",
    "--partitions=60 --size=900 --rate=20000 --linger=2",
    "--partitions=140 --size=1300 --rate=12000 --linger=1",
];
/// The topics of the loads take these prefixes in turn.
const PREFIXES: [&str; 2] = ["owned.", "granted."];
/// The user of the secure cluster's loads owns one prefix, and has an ACL for the other. The
/// requests of a super user would skip the ACLs. No load reaches a limit or the quota.
const USER_SETUP: [&str; 6] = [
    "user add trainer --client-config",
    "user group add trainers trainer",
    "namespace create owned --owner Group:trainers --limit partitions=9000 --limit disk=1TiB",
    "acl add trainer all --topic granted. --prefixed",
    "acl add trainer all --topic secrets --deny",
    "quota set --user Group:trainers producer_byte_rate=9000000000",
];
/// Transactions, consumer groups and share groups with librdkafka, and a queue over HTTP.
const APPLICATIONS: &str = "packaging/profile/train.py";

/// An instrumented binary, and the directory for its data and counters.
struct Training<'a> {
    place: TestEnvironment,
    binary: &'a Path,
    directory: PathBuf,
}

/// Trains an instrumented binary and writes the merged profile to `profile`.
pub fn record(root: &Path, binary: &Path, profdata: &Path, profile: &Path) -> TaskResult {
    println!("training");
    let place = TestEnvironment::with_binary(root, binary)?;
    let training = Training { place, binary, directory: profile.with_extension("training") };
    let directory = &training.directory;
    let failed = || cannot("recreate", directory);
    if directory.exists() {
        fs::remove_dir_all(directory).map_err(failed())?;
    }
    fs::create_dir_all(directory).map_err(failed())?;
    training.single_node()?;
    training.secure_cluster()?;
    let merge =
        ExternalProgram::new(profdata, LIMIT).args(["merge", "--sparse", "--output"]).arg(profile);
    merge.arg(directory.join("counters")).run_for_stdout()?;
    fs::remove_dir_all(directory).map_err(failed())
}

impl Training<'_> {
    fn single_node(&self) -> TaskResult {
        let address = format!("127.0.0.1:{}", free_port()?);
        let http = format!("127.0.0.1:{}", free_port()?);
        let setting = format!("--set=http.listeners=http://{http}");
        let node = self.start("single", &format!("PLAINTEXT://{address}"), &[&setting])?;
        self.run_loads(&address, 1, &[])?;
        let applications = ExternalProgram::new(packages::python(&self.place)?, LIMIT);
        applications
            .arg(self.place.root.join(APPLICATIONS))
            .args([&address, &http])
            .run_for_stdout()?;
        // A killed process writes no counters.
        node.stop()
    }

    /// Covers replication, TLS, ACLs, namespaces and quotas.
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
        let credentials = |file: PathBuf| format!("--command-config={}", file.display());
        for line in USER_SETUP {
            let command = self.milena().args(line.split(' ')).current_dir(&self.directory);
            command.arg(credentials(data.join("admin.properties"))).run_for_stdout()?;
        }
        self.run_loads(&address, 3, &[&credentials(self.directory.join("trainer.properties"))])?;
        nodes.into_iter().rev().try_for_each(MilenaNode::stop)
    }

    fn run_loads(&self, address: &str, replicas: u8, options: &[&str]) -> TaskResult {
        let produce = PRODUCE_LOADS.iter().map(|load| ("produce", load));
        let loads = produce.chain(LATENCY_LOADS.iter().map(|load| ("latency", load)));
        for (number, (command, load)) in loads.enumerate() {
            let topic = format!("{}{number}", PREFIXES[number % PREFIXES.len()]);
            let milena = |words: [&str; 2]| {
                self.milena().args(words).args(["--bootstrap", address]).args(options)
            };
            let bench = |command| milena(["bench", command]).args(["--topic", &topic]);
            let is_of_topic =
                |word: &&str| word.starts_with("--partitions") || word.contains("config");
            let (of_topic, of_load): (Vec<&str>, Vec<&str>) =
                load.split(' ').partition(is_of_topic);
            let create = milena(["topic", "create"]).arg(&topic).args(of_topic);
            create.arg(format!("--replicas={replicas}")).run_for_stdout()?;
            bench(command).args(of_load).arg("--seconds=3").run_for_stdout()?;
            bench("consume").args(["--seconds=1", "--partition-bytes=300000"]).run_for_stdout()?;
            milena(["topic", "delete"]).arg(&topic).run_for_stdout()?;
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

    fn start(&self, name: &str, listeners: &str, arguments: &[&str]) -> TaskResult<MilenaNode> {
        let mut command = Command::new(self.binary);
        let listeners = format!("listeners={listeners}");
        add_serve_arguments(&mut command, &self.directory.join(name), &[&listeners]);
        command.args(arguments).arg("--log-level=error").env(PROFILE_VARIABLE, self.counters());
        // A secure node would register itself in the user's home directory.
        command.env("XDG_STATE_HOME", &self.directory);
        MilenaNode::run(&mut command, &self.directory.join(name))?.into_ready()
    }
}
