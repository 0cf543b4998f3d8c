//! Starts nodes with each configuration, compares their settings, and sends a record.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use milena_programs::check::{CheckReporter, TaskError, TaskResult};
use milena_programs::environment::TestEnvironment;
use milena_programs::ports::free_port;
use milena_programs::program::ExternalProgram;

use super::node::{ResolvedSettings, ServingNode, StartedNode};
use super::template::{KafkaConfiguration, SettingsTemplate};
use super::{files, images, strimzi};

/// How long a command may take.
const LIMIT: Duration = Duration::from_secs(60);
/// How long the build of the program that reads the settings may take.
const BUILD_LIMIT: Duration = Duration::from_secs(600);
/// The key and the variable with the security protocols of listeners.
const PROTOCOLS: [&str; 2] =
    ["listener.security.protocol.map", "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP"];
/// The prefixes of keys and variables for encryption and authentication.
const SECURITY: [&str; 5] = ["ssl.", "sasl.", "listener.name.", "KAFKA_SSL_", "KAFKA_SASL_"];
/// Variables, without `KAFKA_`, that are not settings of the broker: they are for start scripts, or
/// Apache Kafka 4 has removed them.
const IGNORED_KEYS: [&str; 6] =
    ["kraft.cluster.id", "enable.kraft", "jmx.", "opts", "rest.", "zookeeper."];

pub fn run(place: &TestEnvironment, checks: &mut CheckReporter) -> TaskResult {
    let cargo = ExternalProgram::new("cargo", BUILD_LIMIT).current_dir(&place.root);
    cargo
        .args(["build", "--quiet", "--workspace", "--example", "broker_settings"])
        .run_for_stdout()?;
    let all = [files::CONFIGURATIONS, images::CONFIGURATIONS, strimzi::CONFIGURATIONS].concat();
    for configuration in &all {
        let scratch = place.scratch("configurations")?;
        let mut trial = ConfigurationTrial::new(place, scratch.path(), configuration)?;
        if let Some(key) = configuration.rejection {
            trial.check_rejected(key, checks)?;
            trial.use_plaintext();
        }
        trial.check_served(checks)?;
    }
    Ok(())
}

/// A configuration with its own ports and paths.
struct ConfigurationTrial<'t> {
    place: &'t TestEnvironment,
    name: String,
    nodes: Vec<ConfiguredNode>,
}

struct ConfiguredNode {
    directory: PathBuf,
    file: ResolvedSettings,
    environment: ResolvedSettings,
}

impl<'t> ConfigurationTrial<'t> {
    fn new(
        place: &'t TestEnvironment,
        scratch: &Path,
        configuration: &KafkaConfiguration,
    ) -> TaskResult<Self> {
        let mut ports = PortAssignments::default();
        let mut nodes = Vec::new();
        for (own, number) in configuration.nodes.iter().zip(1..) {
            let directory = scratch.join(format!("node-{number}"));
            let data = directory.join("data").display().to_string();
            let mut fill = |parts: &[SettingsTemplate],
                            more: &[SettingsTemplate]|
             -> TaskResult<ResolvedSettings> {
                let settings = parts.iter().chain(more).flat_map(|part| part.iter());
                let filled = settings.map(|(key, value)| {
                    Ok(((*key).to_owned(), ports.fill(&value.replace("{data}", &data), number)?))
                });
                filled.collect()
            };
            let has_file = !configuration.file.is_empty();
            let (of_file, of_environment) =
                if has_file { (*own, &[][..]) } else { (&[][..], *own) };
            let file = fill(configuration.file, of_file)?;
            let environment = fill(configuration.environment, of_environment)?;
            nodes.push(ConfiguredNode { directory, file, environment });
        }
        Ok(Self { place, name: configuration.name.to_owned(), nodes })
    }

    /// Checks that nodes fail to start without the keystores or users that the configuration needs,
    /// and that the error names the key.
    fn check_rejected(&self, key: &str, checks: &mut CheckReporter) -> TaskResult {
        for node in self.nodes.iter().take(1) {
            let started =
                StartedNode::start(self.place, &node.directory, &node.file, &node.environment)?;
            let expected = [key, "is not valid"];
            let name = format!("{}: refused without {key}", self.name);
            checks.expect_contains(&name, &expected, &started.wait_for_startup_failure()?)?;
        }
        Ok(())
    }

    /// Switches all listeners to plaintext and removes the encryption and authentication settings.
    fn use_plaintext(&mut self) {
        self.name.push_str(", with plain listeners");
        let nodes = self.nodes.iter_mut();
        for settings in nodes.flat_map(|node| [&mut node.file, &mut node.environment]) {
            settings.retain(|(key, _)| !SECURITY.iter().any(|prefix| key.starts_with(prefix)));
            let maps = settings.iter_mut().filter(|(key, _)| PROTOCOLS.contains(&key.as_str()));
            for (_, map) in maps {
                let names = map.split(',').filter_map(|one| one.split(':').next());
                *map = names.map(|name| format!("{name}:PLAINTEXT")).collect::<Vec<_>>().join(",");
            }
        }
    }

    /// Checks that all nodes form one cluster, use the settings, and accept a record.
    fn check_served(&self, checks: &mut CheckReporter) -> TaskResult {
        let start = |node: &ConfiguredNode| {
            StartedNode::start(self.place, &node.directory, &node.file, &node.environment)
        };
        let mut started: Vec<_> = self.nodes.iter().map(start).collect::<TaskResult<_>>()?;
        let about = |failure: TaskError| TaskError::new(format!("{}: {failure}", self.name));
        let serving = started
            .iter_mut()
            .map(StartedNode::wait_until_serving)
            .collect::<TaskResult<Vec<ServingNode>>>();
        let serving = serving.map_err(about)?;
        let mut clusters: Vec<&str> = serving.iter().map(|node| node.cluster.as_str()).collect();
        clusters.dedup();
        checks.expect_equal(&format!("{}: one cluster", self.name), 1, clusters.len())?;
        if let Some(id) = self.nodes.first().and_then(ConfiguredNode::cluster_id) {
            checks.expect_equal(&format!("{}: its id", self.name), id, clusters.concat())?;
        }
        let mut count = 0;
        for (node, serving) in self.nodes.iter().zip(&serving) {
            count += self.compare(node, serving).map_err(about)?;
        }
        checks.pass(&format!("{}: {count} settings hold", self.name));
        let has_role = |node: &&ConfiguredNode, role: &str| {
            node.value("process.roles").is_none_or(|roles| roles.contains(role))
        };
        let brokers = self.nodes.iter().filter(|node| has_role(node, "broker")).count();
        let voters = self.nodes.iter().filter(|node| has_role(node, "controller")).count();
        let of_broker = self.nodes.iter().zip(&serving).find(|(node, _)| has_role(node, "broker"));
        let address = of_broker.map(|(_, serving)| serving.address.as_str()).unwrap_or_default();
        let (brokers, voters) = (brokers.to_string(), voters.to_string());
        let all = ["cluster", "health", "--brokers", &brokers, "--voters", &voters, "--timeout"];
        let whole =
            || self.run_milena_cli(&[&all[..], &["2"]].concat(), address, "").map(|_| "yes".into());
        let name = format!("{}: {brokers} brokers and {voters} voters", self.name);
        checks.expect_eventually(&name, "yes", LIMIT, whole)?;
        self.run_milena_cli(&["topic", "produce", "greetings"], address, "hello\n")
            .map_err(about)?;
        let said = self.run_milena_cli(&["topic", "consume", "greetings", "-e"], address, "")?;
        checks.expect_equal(&format!("{}: a record", self.name), "hello", said.trim())
    }

    fn run_milena_cli(&self, arguments: &[&str], address: &str, input: &str) -> TaskResult<String> {
        let program = ExternalProgram::new(&self.place.binary, LIMIT);
        let words = program.args(arguments).args(["-b", address]).output_with_input(input)?;
        if words.is_success {
            return Ok(words.stdout);
        }
        Err(TaskError::new(format!("milena {} failed:\n{}", arguments.join(" "), words.summary())))
    }

    /// Compares the configuration of a node with the settings that it reports; returns how many
    /// match.
    fn compare(&self, node: &ConfiguredNode, serving: &ServingNode) -> TaskResult<usize> {
        let id = node.value("node.id").or(node.value("broker.id")).unwrap_or("1");
        let program = self.place.root.join("target/debug/examples/broker_settings");
        let said = ExternalProgram::new(program, LIMIT)
            .args([serving.address.as_str(), id])
            .run_for_stdout()?;
        let said: BTreeMap<&str, &str> =
            said.lines().filter_map(|line| line.split_once('=')).collect();
        let mut count = 0;
        let is_notified = |key: &str| !IGNORED_KEYS.iter().any(|prefix| key.starts_with(prefix));
        for (key, value) in node.keys().into_iter().filter(|(key, _)| is_notified(key)) {
            match said.get(key.as_str()) {
                Some(found) if *found == value => count += 1,
                found => {
                    return Err(TaskError::new(format!("{key} is {found:?}, not {value:?}")));
                }
            }
        }
        Ok(count)
    }
}

impl ConfiguredNode {
    /// Returns the configured settings. The environment overrides the file.
    fn keys(&self) -> BTreeMap<String, &str> {
        let of_file = self.file.iter().map(|(key, value)| (key.clone(), value.as_str()));
        let of_environment = self
            .environment
            .iter()
            .filter_map(|(name, value)| Some((key_of(name)?, value.as_str())));
        of_file.chain(of_environment).collect()
    }

    fn cluster_id(&self) -> Option<&str> {
        let is_id = |name: &str| ["CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"].contains(&name);
        let set = self.environment.iter().find(|(name, _)| is_id(name));
        set.map(|(_, value)| value.as_str())
    }

    fn value(&self, key: &str) -> Option<&str> {
        self.keys().get(key).copied()
    }
}

/// Maps an image's environment variable to its setting. Returns `None` if it is not for the broker.
fn key_of(variable: &str) -> Option<String> {
    let rest = variable.strip_prefix("KAFKA_CFG_").or(variable.strip_prefix("KAFKA_"))?;
    Some(rest.to_lowercase().replace('_', "."))
}

/// The ports of all nodes, by the node's number and the port in the original configuration.
#[derive(Default)]
struct PortAssignments(BTreeMap<(usize, String), u16>);

impl PortAssignments {
    /// Replaces `{9092}` and `{2:9092}` with ports.
    fn fill(&mut self, value: &str, node: usize) -> TaskResult<String> {
        let mut parts = value.split('{');
        let mut filled = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let (port, rest) = part
                .split_once('}')
                .ok_or_else(|| TaskError::new(format!("{value} has no closing brace")))?;
            let (node, port) = match port.split_once(':') {
                Some((other, port)) => (other.parse().unwrap_or(node), port),
                None => (node, port),
            };
            let port = match self.0.get(&(node, port.to_owned())) {
                Some(known) => *known,
                None => *self.0.entry((node, port.to_owned())).or_insert(free_port()?),
            };
            filled += &format!("{port}{rest}");
        }
        Ok(filled)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_the_same_wherever_it_is_named() {
        // Nodes must agree on each other's ports.
        let mut ports = PortAssignments::default();
        let own = ports.fill("PLAINTEXT://:{9092}", 2).unwrap();
        let of_others = ports.fill("a:{1:9092},b:{2:9092}", 1).unwrap();
        let port = own.rsplit(':').next().unwrap();
        assert!(of_others.ends_with(&format!("b:{port}")), "{own}, {of_others}");
    }
}
