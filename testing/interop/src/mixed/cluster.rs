//! A cluster of three nodes of both kinds, with the tools and checks that the tests need.

use std::fmt::Display;
use std::time::Duration;

use milena_programs::check::{CheckReporter, TaskError, TaskResult, poll_until};
use milena_programs::environment::{ScratchDirectory, TestEnvironment};
use milena_programs::layout::{FindBy, NodeLayout};
use milena_programs::program::ExternalProgram;
use serde_json::Value;

use super::node::{BrokerKind, MixedNode};
use crate::kafka::KafkaTools;
use crate::tools::write_file;

/// How long a change may take. This covers fetch timeouts, elections, JVM startups, and a session
/// that restarts because its coordinator has moved.
pub const TIMEOUT: Duration = Duration::from_secs(120);
/// How long a command may take.
const LIMIT: Duration = Duration::from_secs(60);

pub const IDS: [i32; 3] = [1, 2, 3];

/// Three nodes; killed when it is dropped.
pub struct MixedCluster<'c> {
    pub tools: &'c KafkaTools,
    pub checks: &'c mut CheckReporter,
    place: &'c TestEnvironment,
    nodes: Vec<MixedNode>,
    voters: String,
    scratch: ScratchDirectory,
}

impl<'c> MixedCluster<'c> {
    /// Prepares nodes 1, 2 and 3 without starting them: node 1 is of this kind, the others are not.
    pub fn new(
        place: &'c TestEnvironment,
        tools: &'c KafkaTools,
        alone: BrokerKind,
        checks: &'c mut CheckReporter,
    ) -> TaskResult<Self> {
        let scratch = place.scratch("mixed")?;
        let kinds = [alone, alone.other(), alone.other()];
        let layouts = NodeLayout::on_loopback(1..=IDS.len(), 1..=IDS.len())?;
        let voters = FindBy::Voters.setting_for(&layouts);
        let nodes = layouts.into_iter().zip(kinds);
        let nodes = nodes.map(|(it, kind)| MixedNode::new(it, kind, scratch.path())).collect();
        Ok(Self { tools, checks, place, nodes, voters, scratch })
    }

    pub fn node(&self, id: i32) -> TaskResult<&MixedNode> {
        let found = self.nodes.iter().find(|node| node.id == id);
        found.ok_or_else(|| TaskError::new(format!("there is no node {id}")))
    }

    pub fn kind(&self, id: i32) -> TaskResult<BrokerKind> {
        Ok(self.node(id)?.kind)
    }

    /// Checks that a cluster query eventually returns the expected value.
    pub fn expect_cluster_state(
        &mut self,
        name: &str,
        expected: impl Display,
        ask: impl Fn(&Self) -> TaskResult<String>,
    ) -> TaskResult {
        let expected = expected.to_string();
        let actual = poll_until(&expected, TIMEOUT, || ask(self));
        self.checks.expect_equal(name, expected, actual)
    }

    /// Checks that every running node eventually returns the expected value.
    pub fn expect_on_all_nodes(
        &mut self,
        name: &str,
        expected: impl Display,
        ask: impl Fn(&Self, i32) -> TaskResult<String>,
    ) -> TaskResult {
        let running = self.running();
        let expected: Vec<String> =
            running.iter().map(|id| format!("node {id}: {expected}")).collect();
        self.expect_cluster_state(name, expected.join(", "), |cluster| {
            let reported = |id: &i32| Ok(format!("node {id}: {}", ask(cluster, *id)?));
            Ok(running.iter().map(reported).collect::<TaskResult<Vec<_>>>()?.join(", "))
        })
    }

    /// Writes a file with this text; returns its path.
    pub fn file(&self, name: &str, text: &str) -> TaskResult<String> {
        write_file(self.scratch.path(), name, text)
    }

    /// Starts several nodes and waits until they serve.
    pub fn start(&mut self, ids: &[i32]) -> TaskResult {
        let started = |node: &&mut MixedNode| ids.contains(&node.id);
        for node in self.nodes.iter_mut().filter(started) {
            node.spawn(self.place, self.tools, &self.voters)?;
        }
        for node in self.nodes.iter_mut().filter(started) {
            node.wait_until_ready()?;
        }
        Ok(())
    }

    /// Kills these nodes with SIGKILL.
    ///
    /// # Errors
    /// When a node has exited on its own.
    pub fn kill(&mut self, ids: &[i32]) -> TaskResult {
        self.nodes.iter_mut().filter(|node| ids.contains(&node.id)).try_for_each(MixedNode::kill)
    }

    pub fn running(&self) -> Vec<i32> {
        self.nodes.iter().filter(|node| node.is_running()).map(|node| node.id).collect()
    }

    /// Returns the bootstrap servers of the running nodes.
    pub fn addresses(&self) -> String {
        let running = self.nodes.iter().filter(|node| node.is_running());
        running.map(MixedNode::address).collect::<Vec<_>>().join(",")
    }

    /// Runs one of Kafka's tools, which must succeed, and returns its stdout and stderr.
    pub fn run_kafka_tool(&self, class: &str, arguments: &[&str]) -> TaskResult<String> {
        self.run_kafka_tool_at(&["--bootstrap-server", &self.addresses()], class, arguments, "")
    }

    pub fn run_kafka_tool_with_input(
        &self,
        class: &str,
        arguments: &[&str],
        input: &str,
    ) -> TaskResult<String> {
        self.run_kafka_tool_at(&["--bootstrap-server", &self.addresses()], class, arguments, input)
    }

    /// Runs one of Kafka's tools with explicit arguments that select the server.
    pub fn run_kafka_tool_at(
        &self,
        whom: &[&str],
        class: &str,
        arguments: &[&str],
        input: &str,
    ) -> TaskResult<String> {
        let words = self.tools.tool(class).args(whom).args(arguments).output_with_input(input)?;
        Ok(words.succeeded(&format!("{class} {arguments:?}"))?.text())
    }

    /// Runs one of Kafka's tools, which must fail, and returns its stdout and stderr.
    pub fn run_kafka_tool_expecting_failure(
        &self,
        class: &str,
        arguments: &[&str],
    ) -> TaskResult<String> {
        let whom = ["--bootstrap-server", &self.addresses()];
        let words = self.tools.tool(class).args(whom).args(arguments).output()?;
        Ok(words.failed(&format!("{class} {arguments:?}"))?.text())
    }

    /// Runs a `milena` command, which must succeed, and returns its output.
    pub fn run_milena(&self, line: &str) -> TaskResult<String> {
        self.run_milena_at(&self.addresses(), line, "")
    }

    /// Runs a `milena` command against the broker at this address, with input on stdin.
    pub fn run_milena_at(&self, whom: &str, line: &str, input: &str) -> TaskResult<String> {
        let words = ExternalProgram::new(&self.place.binary, LIMIT)
            .args(line.split_whitespace())
            .env("MILENA_BOOTSTRAP", whom)
            .output_with_input(input)?;
        Ok(words.succeeded(&format!("milena {line}"))?.stdout)
    }

    /// Returns a field from the JSON output of a `milena` command.
    pub fn query_json(&self, whom: &str, line: &str, pointer: &str) -> TaskResult<Value> {
        let said = self.run_milena_at(whom, &format!("{line} --json"), "")?;
        let reported: Value = serde_json::from_str(&said)
            .map_err(TaskError::context(format!("milena {line} told no JSON")))?;
        let field = reported.pointer(pointer).cloned();
        field.ok_or_else(|| {
            TaskError::new(format!("milena {line} has no field {pointer} in its output"))
        })
    }

    /// Returns a field of a partition, as a node reports it.
    ///
    /// # Errors
    /// When the node does not know the partition.
    pub fn partition_field(&self, id: i32, topic: &str, field: &str) -> TaskResult<String> {
        let line = format!("topic describe {topic}");
        let pointer = format!("/0/partitions/0/{field}");
        Ok(self.query_json(&self.node(id)?.address(), &line, &pointer)?.to_string())
    }

    /// Returns the quorum leader, as the running nodes report it.
    pub fn quorum_leader(&self) -> TaskResult<i32> {
        let reported = self.query_json(&self.addresses(), "cluster voters", "/leader_id")?;
        let id = reported.as_i64().and_then(|id| i32::try_from(id).ok());
        id.filter(|id| IDS.contains(id)).ok_or_else(|| TaskError::new(format!("{reported} leads")))
    }

    /// Returns each running voter's lag behind the leader, in records.
    pub fn voter_lags(&self) -> TaskResult<String> {
        let reported = self.query_json(&self.addresses(), "cluster voters", "/voters")?;
        let running = self.running();
        let rows = reported.as_array().into_iter().flatten();
        let mut lags: Vec<String> = rows
            .filter(|voter| running.iter().any(|id| voter["node_id"] == *id))
            .map(|voter| format!("{}: {}", voter["node_id"], voter["lag"]))
            .collect();
        lags.sort();
        Ok(lags.join(", "))
    }

    /// Returns the topics that a node knows, without internal ones.
    pub fn topics(&self, id: i32) -> TaskResult<String> {
        let reported = self.query_json(&self.node(id)?.address(), "topic list", "")?;
        let names =
            reported.as_array().into_iter().flatten().filter_map(|topic| topic["name"].as_str());
        let mut names: Vec<&str> = names.filter(|name| !name.starts_with("__")).collect();
        names.sort_unstable();
        Ok(names.join(" "))
    }
}
