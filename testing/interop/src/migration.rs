//! Suite `migration`: Milena replaces a node of Apache Kafka and is replaced by it again.
//!
//! It follows docs/start/migration.md. Both brokers use the same data directory and settings file.

use std::fs;
use std::path::Path;
use std::time::Duration;

use milena_programs::check::{CheckReporter, TaskError, TaskResult};
use milena_programs::environment::TestEnvironment;
use milena_programs::milena::MilenaNode;
use milena_programs::packages;
use milena_programs::ports::free_port;

use super::classes::{CONFIGS, CONSUMER, FEATURES, GROUPS, PRODUCER, STORAGE};
use super::java;
use super::kafka::{CLUSTER_ID, KafkaNode, KafkaTools};
use super::records::{create, digest, read};
use super::tools::collapse_whitespace;

/// The number of records that each broker gets.
const COUNT: usize = 300;
/// The number of records that each group reads from each broker.
const READ: usize = 100;
/// How long it may take until the offsets of a group are available.
const TIMEOUT: Duration = Duration::from_secs(20);
const TOPIC: &str = "orders";
/// Two groups. The hashes of their names, which select the partition of their offsets, have
/// different signs.
const READERS: [&str; 2] = ["billing", "payments"];

/// Migrates from Kafka to Milena and back.
///
/// # Errors
/// When a broker does not resume where the other one stopped.
pub fn run(place: &TestEnvironment, checks: &mut CheckReporter) -> TaskResult {
    packages::kcat(place)?;
    let tools = java::tools(place)?;
    let scratch = place.scratch("migration")?;
    let data = scratch.path().join("data");
    let port = free_port()?;
    format(&tools, &data, port)?;

    let mut kafka = KafkaNode::spawn(&tools, &data, format!("127.0.0.1:{port}"))?;
    kafka.wait_until_ready()?;
    create(&tools, &kafka.address, TOPIC)?;
    produce_and_consume(&tools, &kafka.address, "kafka")?;
    let written = read(&kafka.address, TOPIC)?;
    kafka.stop()?;

    let milena = MilenaNode::start_with_file(place, &data, &data.with_extension("properties"))?;
    let address = format!("localhost:{port}");
    let name = "the records are there";
    checks.expect_equal(name, digest(&written), digest(&read(&address, TOPIC)?))?;
    check_group_offsets(&tools, &address, checks, "groups have their offsets", READ)?;
    produce_and_consume(&tools, &address, "milena")?;
    let longer = read(&address, TOPIC)?;
    checks.expect_equal("Milena appends records", 2 * COUNT, longer.lines().count())?;
    milena.stop()?;

    let mut kafka = KafkaNode::spawn(&tools, &data, format!("127.0.0.1:{port}"))?;
    kafka.wait_until_ready()?;
    let name = "back with Kafka, all records are there";
    checks.expect_equal(name, digest(&longer), digest(&read(&kafka.address, TOPIC)?))?;
    check_group_offsets(&tools, &kafka.address, checks, "groups have their new offsets", 2 * READ)?;
    produce_and_consume(&tools, &kafka.address, "kafka again")?;
    checks.expect_equal("and goes on", 3 * COUNT, read(&kafka.address, TOPIC)?.lines().count())?;
    kafka.stop()?;
    start_on_formatted(place, &tools, checks)
}

/// Checks that Milena bootstraps a cluster on a directory that Kafka's tool has only formatted.
fn start_on_formatted(
    place: &TestEnvironment,
    tools: &KafkaTools,
    checks: &mut CheckReporter,
) -> TaskResult {
    let scratch = place.scratch("migration-formatted")?;
    let data = scratch.path().join("data");
    let port = free_port()?;
    format(tools, &data, port)?;
    let milena = MilenaNode::start_with_file(place, &data, &data.with_extension("properties"))?;
    let address = format!("localhost:{port}");
    let ask =
        |class: &str, what: &[&str]| tools.tool_at(class, &address).args(what).run_for_stdout();
    let features = ask(FEATURES, &["describe"])?;
    let row = features.lines().find(|line| line.contains("transaction.version"));
    let row = collapse_whitespace(row.unwrap_or_default());
    let level = ["FinalizedVersionLevel: 1 "];
    checks.expect_contains("a formatted directory keeps its levels", &level, &row)?;
    let users = ask(CONFIGS, &["--describe", "--entity-type", "users"])?;
    let user = ["'alice'", "SCRAM-SHA-256=iterations=4096"];
    checks.expect_contains("and its users", &user, &users)?;
    milena.stop()
}

/// Formats a directory as in Kafka's quick start, with a user and an older level of a feature. The
/// settings are those that Kafka ships for a single node, with other ports and another directory.
fn format(tools: &KafkaTools, data: &Path, port: u16) -> TaskResult {
    let controller = free_port()?;
    let properties = data.with_extension("properties");
    let settings = format!(
        "process.roles=broker,controller\n\
         node.id=1\n\
         controller.quorum.bootstrap.servers=localhost:{controller}\n\
         listeners=PLAINTEXT://:{port},CONTROLLER://:{controller}\n\
         inter.broker.listener.name=PLAINTEXT\n\
         advertised.listeners=PLAINTEXT://localhost:{port},CONTROLLER://localhost:{controller}\n\
         controller.listener.names=CONTROLLER\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n\
         log.dirs={}\n\
         offsets.topic.replication.factor=1\n\
         transaction.state.log.replication.factor=1\n\
         transaction.state.log.min.isr=1\n",
        data.display()
    );
    fs::write(&properties, settings)
        .map_err(TaskError::context("cannot write Kafka's settings"))?;
    let format = ["format", "--standalone", "--cluster-id", CLUSTER_ID, "--config"];
    let user = ["--add-scram", "SCRAM-SHA-256=[name=alice,password=alice-secret]"];
    let level = ["--feature", "transaction.version=1"];
    tools.tool(STORAGE).args(format).arg(&properties).args(user).args(level).run_for_stdout()?;
    Ok(())
}

/// Writes records and lets each group read some.
fn produce_and_consume(tools: &KafkaTools, address: &str, who: &str) -> TaskResult {
    let lines: String = (0..COUNT).map(|number| format!("{who} {number}\n")).collect();
    let writer = ["--bootstrap-server", address, "--topic", TOPIC];
    tools.tool(PRODUCER).args(writer).output_with_input(&lines)?;
    for group in READERS {
        let count = READ.to_string();
        tools
            .tool_at(CONSUMER, address)
            .args(["--topic", TOPIC, "--group", group])
            .args(["--from-beginning", "--max-messages", &count])
            .run_for_stdout()?;
    }
    Ok(())
}

/// Checks that every group has committed this offset.
fn check_group_offsets(
    tools: &KafkaTools,
    address: &str,
    checks: &mut CheckReporter,
    name: &str,
    read: usize,
) -> TaskResult {
    for group in READERS {
        let ask = || {
            let describe = ["--bootstrap-server", address, "--describe", "--group", group];
            let said = tools.tool(GROUPS).args(describe).run_for_stdout()?;
            let row = said.lines().find(|line| line.starts_with(group)).unwrap_or(&said);
            Ok(row.split_whitespace().nth(3).unwrap_or_default().to_owned())
        };
        checks.expect_eventually(&format!("{name}: {group}"), read, TIMEOUT, ask)?;
    }
    Ok(())
}
