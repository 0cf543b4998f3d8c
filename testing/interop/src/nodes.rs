//! Suite `nodes`: Apache Kafka's tools and its Admin add and remove voters, replicas and brokers.
//!
//! It starts five nodes, of which only the first votes. Two of them are killed and unregistered. In
//! the end the other three vote.

use std::fs;
use std::path::Path;
use std::time::Duration;

use milena_programs::check::{CheckReporter, TaskError, TaskResult, poll_until};
use milena_programs::environment::TestEnvironment;
use milena_programs::layout::FindBy;
use milena_programs::milena::MilenaNode;

use super::classes::QUORUM;
use super::java;
use super::tools::{KafkaToolSession, collapse_whitespace, find_row};

/// The nodes that stay. The first one starts before the others.
const STAYING: [i32; 3] = [1, 2, 3];
/// The nodes that are killed. Kafka's tool unregisters one, its Admin the other.
const DYING: [i32; 2] = [4, 5];
/// The settings of all nodes: they do not join the quorum automatically, and a dead node's session
/// expires quickly.
const SETTINGS: [&str; 3] = [
    "controller.quorum.auto.join.enable=false",
    "broker.session.timeout.ms=3000",
    "broker.heartbeat.interval.ms=500",
];
/// How long a change may take.
const TIMEOUT: Duration = Duration::from_secs(30);
/// How long the program with the Admin may take.
const LIMIT: Duration = Duration::from_secs(180);

/// Runs the tools, and then the Admin.
pub fn run(place: &TestEnvironment, checks: &mut CheckReporter) -> TaskResult {
    let tools = java::tools(place)?;
    let programs = java::programs(place, "java")?;
    let scratch = place.scratch("nodes")?;
    let mut nodes = start(place, scratch.path())?;
    let dying = nodes.split_off(STAYING.len());
    let addresses: Vec<&str> = nodes.iter().map(|node| node.address.as_str()).collect();
    let addresses = addresses.join(",");
    let mut session = KafkaToolSession::new(tools, &addresses, scratch.path(), checks);
    session.voters(&nodes)?;
    let [first, second] = DYING.map(|id| id.to_string());
    let address = dying.first().map(|node| node.address.clone()).unwrap_or_default();
    dying.into_iter().try_for_each(MilenaNode::kill)?;
    session.unregister_dead_broker(&first, &address)?;
    programs
        .program("Nodes", LIMIT)
        .args([addresses.as_str(), second.as_str()])
        .run_checks(session.checks)
}

/// Starts all nodes under a directory. The first one forms a cluster, which the others join.
fn start(place: &TestEnvironment, directory: &Path) -> TaskResult<Vec<MilenaNode>> {
    let mut nodes: Vec<MilenaNode> = Vec::new();
    for id in STAYING.into_iter().chain(DYING) {
        let mut own = vec![format!("node.id={id}")];
        if let Some(first) = nodes.first() {
            own.push(FindBy::BootstrapServers.setting([(1, &first.address)]));
        }
        let settings: Vec<&str> = own.iter().map(String::as_str).chain(SETTINGS).collect();
        nodes.push(MilenaNode::start(place, &directory.join(format!("node-{id}")), 0, &settings)?);
    }
    Ok(nodes)
}

fn directory_id(node: &MilenaNode) -> TaskResult<String> {
    let path = node.data.join("meta.properties");
    let text = fs::read_to_string(&path)
        .map_err(TaskError::context(format!("cannot read {}", path.display())))?;
    let id = text.lines().find_map(|line| line.strip_prefix("directory.id="));
    id.map(str::to_owned).ok_or_else(|| TaskError::new(format!("{} has no id", path.display())))
}

impl KafkaToolSession<'_> {
    /// Adds voters and removes one with Kafka's tool.
    fn voters(&mut self, nodes: &[MilenaNode]) -> TaskResult {
        let [_, second, third] = nodes else {
            return Err(TaskError::new(format!("{} nodes stay, not three", nodes.len())));
        };
        self.check_voters("nodes that join do not vote", "1")?;
        self.add_controller(2, second)?;
        self.check_voters("two vote", "1 2")?;
        self.add_controller(3, third)?;
        self.check_voters("three vote", "1 2 3")?;
        let settings = self.settings(3, third)?;
        let said =
            self.run_expecting_failure(QUORUM, &["--command-config", &settings, "add-controller"])?;
        let expected = ["DuplicateVoterException"];
        self.checks.expect_contains("a voter is not added twice", &expected, &said)?;

        let (own, other) = (directory_id(third)?, directory_id(second)?);
        let remove = ["remove-controller", "--controller-id=3"];
        // An id may start with a dash.
        let of = |directory: &str| format!("--controller-directory-id={directory}");
        let said =
            self.run_expecting_failure(QUORUM, &[&remove[..], &[of(&other).as_str()]].concat())?;
        let name = "a voter is removed with its directory only";
        self.checks.expect_contains(name, &["VoterNotFoundException"], &said)?;
        let expected = format!("Removed KRaft controller 3 with directory id {own}");
        let name = "kafka-metadata-quorum remove-controller";
        self.check_quorum_change(name, &expected, &[&remove[..], &[of(&own).as_str()]].concat())?;
        self.check_voters("two nodes vote again", "1 2")
    }

    /// Checks with Kafka's tool that exactly these nodes vote, or soon will.
    fn check_voters(&mut self, name: &str, expected: &str) -> TaskResult {
        let found = poll_until(expected, TIMEOUT, || {
            Ok(voter_ids(&self.run(QUORUM, &["describe", "--status"])?))
        });
        self.checks.expect_equal(name, expected, found)
    }

    /// Adds a voter with Kafka's tool, using the node's settings.
    fn add_controller(&mut self, id: i32, node: &MilenaNode) -> TaskResult {
        let settings = self.settings(id, node)?;
        let expected = format!(
            "Added controller {id} with directory id {} and endpoints: PLAINTEXT://{}",
            directory_id(node)?,
            node.address
        );
        let name = format!("kafka-metadata-quorum add-controller, node {id}");
        self.check_quorum_change(
            &name,
            &expected,
            &["--command-config", &settings, "add-controller"],
        )
    }

    /// Writes the settings of a node that Kafka's tool needs to add it as a controller.
    fn settings(&self, id: i32, node: &MilenaNode) -> TaskResult<String> {
        let text = format!(
            "process.roles=broker,controller\nnode.id={id}\nlog.dirs={}\n\
             listeners=PLAINTEXT://{}\ncontroller.listener.names=PLAINTEXT\n",
            node.data.display(),
            node.address
        );
        self.file(&format!("controller-{id}.properties"), &text)
    }

    /// Checks that Kafka's tool makes a change. It retries, since the change is rejected until the
    /// node has caught up and the previous change is committed.
    fn check_quorum_change(
        &mut self,
        name: &str,
        expected: &str,
        arguments: &[&str],
    ) -> TaskResult {
        let said = poll_until(expected, TIMEOUT, || {
            Ok(collapse_whitespace(&self.run(QUORUM, arguments)?))
        });
        self.checks.expect_equal(name, expected, said)
    }

    /// Lists a dead broker with Kafka's tool, and unregisters it.
    fn unregister_dead_broker(&mut self, id: &str, address: &str) -> TaskResult {
        let expected = format!("{id} {} null fenced broker", address.replace(':', " "));
        let found = poll_until(&expected, TIMEOUT, || self.endpoint(id));
        let name = "kafka-cluster list-endpoints, of a dead broker";
        self.checks.expect_equal(name, &expected, found)?;
        let said = self.cluster_tool("unregister", &["--id", id])?;
        let expected = format!("Broker {id} is no longer registered.");
        self.checks.expect_equal("kafka-cluster unregister", expected, said.trim())?;
        let found = poll_until("", TIMEOUT, || self.endpoint(id));
        self.checks.expect_equal("the broker is no longer listed", "", found)
    }

    /// Returns the line that Kafka's tool prints for a broker, fenced or not.
    fn endpoint(&self, id: &str) -> TaskResult<String> {
        Ok(find_row(&self.cluster_tool("list-endpoints", &["--include-fenced-brokers"])?, id))
    }
}

/// Extracts the voters from the output of `kafka-metadata-quorum describe --status`.
fn voter_ids(status: &str) -> String {
    let voters = status.lines().find_map(|line| line.strip_prefix("CurrentVoters:"));
    let ids = voters.unwrap_or_default().split("\"id\": ").skip(1);
    ids.filter_map(|voter| voter.split(',').next()).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn observers_are_no_voters() {
        let said = "LeaderId:               1\n\
                    CurrentVoters:          [{\"id\": 1, \"directoryId\": \"a\", \"endpoints\": \
                    [\"PLAINTEXT://127.0.0.1:1\"]}, {\"id\": 2, \"directoryId\": null}]\n\
                    CurrentObservers:       [{\"id\": 3, \"directoryId\": \"c\"}]\n";
        assert_eq!(voter_ids(said), "1 2");
    }
}
