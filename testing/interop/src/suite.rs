//! The list of all suites, and the command that runs them.

use std::num::NonZero;
use std::path::Path;
use std::time::Instant;

use milena_programs::check::{CheckReporter, TaskError, TaskResult};
use milena_programs::environment::TestEnvironment;
use milena_programs::parallel;

use super::server::{TestTarget, TestedBroker};
use super::{
    acls, avro, client, clients, configurations, connect, console, coordination, copies,
    delegation_tokens, disks, files, fixtures, franz, full_namespace, handshakes, holes, kerberos,
    keystores, logins, migration, mixed, nodes, operator, rdkafka, recipes, tier_rules, tools,
    topology,
};

const USAGE: &str = "usage: cargo xtask interop [--list] [--at-a-time N] \
                     [--on milena|cluster|production|combined|kafka] [NAME…]";

#[derive(Clone, Copy)]
pub struct InteropSuite {
    pub name: &'static str,
    /// What it tests.
    pub about: &'static str,
    /// Whether it runs only if it is named, because it takes as long as all others, needs an idle
    /// machine, or changes the source tree.
    pub is_on_request: bool,
    run: SuiteRunner,
}

#[derive(Clone, Copy)]
enum SuiteRunner {
    /// It can also run against Apache Kafka.
    AnyBroker(TargetRunner),
    OwnNodes(NodesRunner),
}

type TargetRunner = fn(TestTarget<'_>, &mut CheckReporter) -> TaskResult;
type NodesRunner = fn(&TestEnvironment, &mut CheckReporter) -> TaskResult;

/// A suite that runs against the broker that `--on` selects.
const fn on_any_broker(name: &'static str, run: TargetRunner, about: &'static str) -> InteropSuite {
    InteropSuite { name, about, is_on_request: false, run: SuiteRunner::AnyBroker(run) }
}

/// A suite that starts its own nodes.
const fn on_own_nodes(name: &'static str, run: NodesRunner, about: &'static str) -> InteropSuite {
    InteropSuite { name, about, is_on_request: false, run: SuiteRunner::OwnNodes(run) }
}

impl InteropSuite {
    const fn on_request(self) -> Self {
        Self { is_on_request: true, ..self }
    }
}

/// All suites in the order in which they start, the longest first.
pub const SUITES: &[InteropSuite] = &[
    on_own_nodes(
        "mixed",
        mixed::run,
        "nodes of Apache Kafka and Milena in one cluster, kill -9 of each",
    ),
    on_own_nodes(
        "console",
        console::jobs,
        "the console's jobs in Chromium, with and without permissions, and accessibility",
    ),
    on_own_nodes(
        "console-sign-on",
        console::sign_on,
        "single sign-on at an OpenID provider in Chromium, behind a load balancer",
    ),
    on_own_nodes(
        "nginx",
        console::behind_nginx,
        "links, streams, forms and single sign-on behind nginx, with TLS and below a prefix",
    )
    .on_request(),
    on_own_nodes(
        "kerberos",
        kerberos::run,
        "MIT's KDC with the Java client, librdkafka, kafka-python, the nodes and a mirror link",
    ),
    on_own_nodes(
        "zookeeper",
        coordination::zookeeper,
        "random requests compared with Apache ZooKeeper, zkCli, and locks under faults",
    ),
    on_own_nodes(
        "console-scale",
        console::scale,
        "no console page takes over 200 ms with 40,000 partitions",
    )
    .on_request(),
    on_own_nodes("console-manual", console::screenshots, "retakes the screenshots in docs")
        .on_request(),
    on_any_broker("client", client::run, "Milena's own client and command line"),
    on_any_broker(
        "client-groups",
        client::groups,
        "groups of both protocols and transactions with Milena's own client",
    ),
    on_own_nodes(
        "tier",
        super::bucket::run,
        "tiered storage and restore with MinIO: outages, lost responses, a paused leader",
    )
    .on_request(),
    on_own_nodes("fixtures", fixtures::run, "`milena dev` under pytest, Node.js, JUnit and Go"),
    on_own_nodes("recipes", recipes::run, "the recipes of the manual in Python, Java, Go and Rust"),
    on_own_nodes("image-tools", clients::image_tools, "the image's scripts print what Kafka's do"),
    on_own_nodes("kcat", clients::kcat, "kcat (librdkafka): every codec, kill -9"),
    on_any_broker(
        "java",
        clients::java,
        "Apache Kafka's Java producer, consumer (assign) and Admin",
    ),
    on_own_nodes(
        "java-connections",
        handshakes::run,
        "how Apache Kafka's Java clients begin connections, two nodes behind one address",
    ),
    on_any_broker(
        "java-groups",
        clients::java_groups,
        "the Java consumer in classic and consumer groups, and the Admin",
    ),
    on_any_broker(
        "java-queues",
        clients::java_queues,
        "the Java consumer of share groups, and the Admin",
    ),
    on_any_broker(
        "java-transactions",
        clients::java_transactions,
        "the Java producer's transactions, and the Admin",
    ),
    on_any_broker(
        "java-copies",
        copies::run,
        "exactly-once copies by Java programs that are killed",
    ),
    on_own_nodes(
        "java-copies-kill9",
        copies::run_with_kills,
        "the same while the broker is killed every few seconds",
    ),
    on_any_broker(
        "streams",
        clients::streams,
        "Kafka Streams: exactly-once word count, stores restored after a wipe",
    ),
    on_any_broker(
        "schemas",
        clients::schemas,
        "the requests of a schema registry: its topic, and the election of its leader",
    ),
    on_any_broker(
        "formats",
        clients::formats,
        "generated schemas and values, compared with the Avro and Protobuf libraries",
    ),
    on_own_nodes(
        "protojson",
        clients::protojson,
        "generated messages and unusual JSON, parsed as by Google's Protobuf library",
    ),
    on_own_nodes(
        "avro",
        avro::run,
        "100,000 pairs of schemas, printed and checked as by Avro's Java library",
    )
    .on_request(),
    on_any_broker(
        "connect",
        connect::standalone,
        "Kafka Connect standalone: a file through a topic into a file",
    ),
    on_any_broker(
        "connect-group",
        connect::distributed,
        "Kafka Connect distributed: workers that join, leave and are killed",
    ),
    on_any_broker(
        "disks",
        disks::run,
        "Apache Kafka's tools move a replica between the directories of a broker",
    ),
    on_any_broker("tools", tools::run, "Apache Kafka's command-line tools"),
    on_any_broker(
        "operator",
        operator::run,
        "Apache Kafka's tools on active groups and open transactions",
    ),
    on_any_broker("acls", acls::run, "kafka-acls adds, lists and removes access control entries"),
    on_own_nodes(
        "tokens",
        delegation_tokens::run,
        "kafka-delegation-tokens, and clients that log in with its tokens",
    ),
    on_own_nodes(
        "secure",
        logins::run,
        "seven clients log in by TLS and SASL, and learn why they are refused",
    ),
    on_own_nodes(
        "keystores",
        keystores::run,
        "Apache Kafka and Milena accept and reject the same certificates and stores",
    ),
    on_own_nodes(
        "configurations",
        configurations::run,
        "settings files of Apache Kafka, and the environments of its images and others",
    ),
    on_own_nodes(
        "nodes",
        nodes::run,
        "Apache Kafka's tools and Admin add and remove voters, replicas and brokers",
    ),
    on_own_nodes(
        "files",
        files::run,
        "Milena's files in Apache Kafka, and Kafka's files in Milena",
    ),
    on_own_nodes(
        "migration",
        migration::run,
        "Milena replaces a node of Apache Kafka in place, and back",
    ),
    on_own_nodes(
        "full-namespace",
        full_namespace::run,
        "four producers meet a full namespace and recover, also in transactions",
    ),
    on_any_broker(
        "holes",
        holes::run,
        "six clients read logs with holes: compacted, aborted, trimmed, only markers",
    ),
    on_any_broker(
        "tier-rules",
        tier_rules::run,
        "the settings, offsets and reads of tiered topics, with Java clients",
    ),
    on_any_broker("python", clients::python, "kafka-python and confluent-kafka"),
    on_own_nodes(
        "coordinator-kill9",
        clients::coordinator_kill9,
        "transactions of confluent-kafka after kill -9 of their group's coordinator",
    ),
    on_any_broker("aiokafka", clients::aiokafka, "aiokafka: producer, groups, transactions"),
    on_any_broker("go", clients::go, "franz-go, and Prometheus' own parsers of /metrics"),
    on_any_broker(
        "go-own",
        franz::run,
        "franz-go's own integration tests: groups of both protocols, transactions",
    ),
    on_own_nodes(
        "racing-writers",
        coordination::racing_writers,
        "conditional appends of ten Java and librdkafka writers, kill -9 of leaders",
    ),
    on_own_nodes(
        "zookeeper-own",
        coordination::foreign_tests,
        "the tests of kazoo, go-zookeeper and Curator, and a Patroni failover",
    )
    .on_request(),
    on_own_nodes(
        "librdkafka-own",
        rdkafka::run,
        "librdkafka's own tests: three nodes, classic, consumer and share groups",
    )
    .on_request(),
];

struct InteropRequest {
    names: Vec<String>,
    tested_broker: TestedBroker,
    /// How many suites run at the same time. They spend much time waiting for sessions and groups.
    parallelism: NonZero<usize>,
    is_list: bool,
}

/// Runs `cargo xtask interop` with its arguments.
///
/// # Errors
/// When a suite fails. The other suites still run.
pub fn command(root: &Path, arguments: &[String]) -> TaskResult {
    let request = InteropRequest::parse(arguments)?;
    let suites = request.suites()?;
    if request.is_list {
        suites.iter().for_each(|suite| println!("{:<17} {}", suite.name, suite.about));
        return Ok(());
    }
    let place = TestEnvironment::of(root)?;
    let run = |suite: &InteropSuite| run(suite, &place, &request);
    let outcomes = parallel::parallel_map(&suites, request.parallelism, run);
    let passed: usize = outcomes.iter().map(|(passed, _)| passed).sum();
    let failed = suites.iter().zip(&outcomes).filter(|(_, (_, holds))| !holds);
    let failed: Vec<&str> = failed.map(|(suite, _)| suite.name).collect();
    println!("{passed} checks passed; {} suites failed", failed.len());
    if failed.is_empty() {
        return Ok(());
    }
    Err(TaskError::new(format!("failed: {}", failed.join(", "))))
}

/// Runs a suite. Returns the number of checks that passed, and whether all did.
fn run(suite: &InteropSuite, place: &TestEnvironment, request: &InteropRequest) -> (usize, bool) {
    println!("== {}: {}", suite.name, suite.about);
    let started_at = Instant::now();
    let mut checks = if request.parallelism.get() > 1 {
        CheckReporter::of(suite.name)
    } else {
        CheckReporter::default()
    };
    let target = TestTarget { place, broker: request.tested_broker };
    let outcome = match (suite.run, target.broker) {
        (_, TestedBroker::Topology(name)) if !topology::is_up() => {
            topology::run_suite(place, name, suite.name, &mut checks)
        }
        (SuiteRunner::AnyBroker(run), _) => run(target, &mut checks),
        (SuiteRunner::OwnNodes(run), _) => run(place, &mut checks),
    };
    let seconds = started_at.elapsed().as_secs_f32();
    println!("{}: {} checks passed in {seconds:.1} s", suite.name, checks.passed());
    if let Err(failure) = &outcome {
        eprintln!("{}: {failure}", suite.name);
    }
    (checks.passed(), outcome.is_ok())
}

impl InteropRequest {
    fn parse(arguments: &[String]) -> TaskResult<Self> {
        let mut request = Self {
            names: Vec::new(),
            tested_broker: TestedBroker::Milena,
            parallelism: NonZero::<usize>::MIN,
            is_list: false,
        };
        let mut arguments = arguments.iter().map(String::as_str);
        while let Some(argument) = arguments.next() {
            match argument {
                "--list" => request.is_list = true,
                "--on" => {
                    request.tested_broker = match arguments.next() {
                        Some("milena") => TestedBroker::Milena,
                        Some("cluster") => TestedBroker::Cluster,
                        Some("production") => TestedBroker::Topology("production"),
                        Some("combined") => TestedBroker::Topology("combined"),
                        Some("kafka") => TestedBroker::Kafka,
                        _ => return Err(TaskError::new(USAGE)),
                    };
                }
                "--at-a-time" => {
                    let number = arguments.next().and_then(|number| number.parse().ok());
                    request.parallelism = number.ok_or_else(|| TaskError::new(USAGE))?;
                }
                name if !name.starts_with('-') => request.names.push(name.to_owned()),
                _ => return Err(TaskError::new(USAGE)),
            }
        }
        Ok(request)
    }

    /// Returns the requested suites, or all that can run if none is named.
    fn suites(&self) -> TaskResult<Vec<InteropSuite>> {
        let known = |name: &String| SUITES.iter().find(|suite| suite.name == name);
        if let Some(name) = self.names.iter().find(|name| known(name).is_none()) {
            let names: Vec<&str> = SUITES.iter().map(|suite| suite.name).collect();
            return Err(TaskError::new(format!(
                "no suite {name}; choose one of {}",
                names.join(", ")
            )));
        }
        let requested = |suite: &&InteropSuite| {
            let is_named = self.names.iter().any(|name| name == suite.name);
            is_named || self.names.is_empty() && !suite.is_on_request
        };
        // The other suites start their own nodes, to kill them or to read their files.
        let can_run = |suite: &&InteropSuite| match self.tested_broker {
            TestedBroker::Milena => true,
            TestedBroker::Topology(_) => topology::SUITES.contains(&suite.name),
            _ => matches!(suite.run, SuiteRunner::AnyBroker(_)),
        };
        let cannot = self.names.iter().filter_map(known).find(|suite| !can_run(suite));
        if let Some(suite) = cannot {
            let message = format!("{} cannot run there: --list shows what can", suite.name);
            return Err(TaskError::new(message));
        }
        Ok(SUITES.iter().filter(requested).filter(can_run).copied().collect())
    }
}
