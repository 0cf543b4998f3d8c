//! The list of all suites, and the command that runs them.

use std::num::NonZero;
use std::path::Path;
use std::time::Instant;

use milena_programs::check::{CheckReporter, TaskError, TaskResult};
use milena_programs::environment::TestEnvironment;
use milena_programs::parallel;

use super::server::TestedBroker;
use super::{
    acls, client, clients, configurations, connect, console, coordination, copies,
    delegation_tokens, disks, files, franz, handshakes, holes, keystores, logins, migration, mixed,
    nodes, operator, rdkafka, tier_rules, tools,
};

const USAGE: &str = "usage: cargo xtask interop [--list] [--on milena|cluster|kafka] \
                     [--at-a-time N] [NAME…]";

#[derive(Clone, Copy)]
pub struct InteropSuite {
    pub name: &'static str,
    /// What it tests.
    pub about: &'static str,
    /// Whether it can also run against Apache Kafka.
    pub runs_on_kafka: bool,
    /// Whether it runs only if it is named, because it takes as long as all others, needs an idle
    /// machine, or changes the source tree.
    pub is_on_request: bool,
    run: fn(&TestEnvironment, TestedBroker, &mut CheckReporter) -> TaskResult,
}

/// All suites in the order in which they start, the longest first.
pub const SUITES: &[InteropSuite] = &[
    InteropSuite {
        name: "mixed",
        about: "nodes of Apache Kafka and Milena in one cluster, kill -9 of each",
        runs_on_kafka: false,
        is_on_request: false,
        run: mixed::run,
    },
    InteropSuite {
        name: "console",
        about: "the console's jobs in Chromium, with and without permissions, and accessibility",
        runs_on_kafka: false,
        is_on_request: false,
        run: console::jobs,
    },
    InteropSuite {
        name: "console-scale",
        about: "no console page takes over 200 ms with 40,000 partitions",
        runs_on_kafka: false,
        is_on_request: true,
        run: console::scale,
    },
    InteropSuite {
        name: "console-manual",
        about: "retakes the screenshots in docs",
        runs_on_kafka: false,
        is_on_request: true,
        run: console::screenshots,
    },
    InteropSuite {
        name: "client",
        about: "Milena's own client and command line",
        runs_on_kafka: true,
        is_on_request: false,
        run: client::run,
    },
    InteropSuite {
        name: "client-groups",
        about: "groups of both protocols and transactions with Milena's own client",
        runs_on_kafka: true,
        is_on_request: false,
        run: client::groups,
    },
    InteropSuite {
        name: "tier",
        about: "tiered storage and restore with MinIO: outages, lost responses, a paused leader",
        runs_on_kafka: false,
        is_on_request: true,
        run: super::bucket::run,
    },
    InteropSuite {
        name: "kcat",
        about: "kcat (librdkafka): every codec, kill -9",
        runs_on_kafka: false,
        is_on_request: false,
        run: clients::kcat,
    },
    InteropSuite {
        name: "java",
        about: "Apache Kafka's Java producer, consumer (assign) and Admin",
        runs_on_kafka: true,
        is_on_request: false,
        run: clients::java,
    },
    InteropSuite {
        name: "java-connections",
        about: "how Apache Kafka's Java clients begin connections, two nodes behind one address",
        runs_on_kafka: false,
        is_on_request: false,
        run: handshakes::run,
    },
    InteropSuite {
        name: "java-groups",
        about: "the Java consumer in classic and consumer groups, and the Admin",
        runs_on_kafka: true,
        is_on_request: false,
        run: clients::java_groups,
    },
    InteropSuite {
        name: "java-queues",
        about: "the Java consumer of share groups, and the Admin",
        runs_on_kafka: true,
        is_on_request: false,
        run: clients::java_queues,
    },
    InteropSuite {
        name: "java-transactions",
        about: "the Java producer's transactions, and the Admin",
        runs_on_kafka: true,
        is_on_request: false,
        run: clients::java_transactions,
    },
    InteropSuite {
        name: "java-copies",
        about: "exactly-once copies by Java programs that are killed",
        runs_on_kafka: true,
        is_on_request: false,
        run: copies::run,
    },
    InteropSuite {
        name: "java-copies-kill9",
        about: "the same while the broker is killed every few seconds",
        runs_on_kafka: false,
        is_on_request: false,
        run: copies::run_with_kills,
    },
    InteropSuite {
        name: "streams",
        about: "Kafka Streams: exactly-once word count, stores restored after a wipe",
        runs_on_kafka: true,
        is_on_request: false,
        run: clients::streams,
    },
    InteropSuite {
        name: "schemas",
        about: "the requests of a schema registry: its topic, and the election of its leader",
        runs_on_kafka: true,
        is_on_request: false,
        run: clients::schemas,
    },
    InteropSuite {
        name: "formats",
        about: "generated schemas and values, compared with the Avro and Protobuf libraries",
        runs_on_kafka: true,
        is_on_request: false,
        run: clients::formats,
    },
    InteropSuite {
        name: "connect",
        about: "Kafka Connect standalone: a file through a topic into a file",
        runs_on_kafka: true,
        is_on_request: false,
        run: connect::standalone,
    },
    InteropSuite {
        name: "connect-group",
        about: "Kafka Connect distributed: workers that join, leave and are killed",
        runs_on_kafka: true,
        is_on_request: false,
        run: connect::distributed,
    },
    InteropSuite {
        name: "disks",
        about: "Apache Kafka's tools move a replica between the directories of a broker",
        runs_on_kafka: true,
        is_on_request: false,
        run: disks::run,
    },
    InteropSuite {
        name: "tools",
        about: "Apache Kafka's command-line tools",
        runs_on_kafka: true,
        is_on_request: false,
        run: tools::run,
    },
    InteropSuite {
        name: "operator",
        about: "Apache Kafka's tools on active groups and open transactions",
        runs_on_kafka: true,
        is_on_request: false,
        run: operator::run,
    },
    InteropSuite {
        name: "acls",
        about: "kafka-acls adds, lists and removes access control entries",
        runs_on_kafka: true,
        is_on_request: false,
        run: acls::run,
    },
    InteropSuite {
        name: "tokens",
        about: "kafka-delegation-tokens, and clients that log in with its tokens",
        runs_on_kafka: false,
        is_on_request: false,
        run: delegation_tokens::run,
    },
    InteropSuite {
        name: "secure",
        about: "seven clients log in by TLS and SASL, and learn why they are refused",
        runs_on_kafka: false,
        is_on_request: false,
        run: logins::run,
    },
    InteropSuite {
        name: "keystores",
        about: "Apache Kafka and Milena accept and reject the same certificates and stores",
        runs_on_kafka: false,
        is_on_request: false,
        run: keystores::run,
    },
    InteropSuite {
        name: "configurations",
        about: "settings files of Apache Kafka, and the environments of its images and others",
        runs_on_kafka: false,
        is_on_request: false,
        run: configurations::run,
    },
    InteropSuite {
        name: "nodes",
        about: "Apache Kafka's tools and Admin add and remove voters, replicas and brokers",
        runs_on_kafka: false,
        is_on_request: false,
        run: nodes::run,
    },
    InteropSuite {
        name: "files",
        about: "Milena's files in Apache Kafka, and Kafka's files in Milena",
        runs_on_kafka: false,
        is_on_request: false,
        run: files::run,
    },
    InteropSuite {
        name: "migration",
        about: "Milena replaces a node of Apache Kafka in place, and back",
        runs_on_kafka: false,
        is_on_request: false,
        run: migration::run,
    },
    InteropSuite {
        name: "holes",
        about: "six clients read logs with holes: compacted, aborted, trimmed, only markers",
        runs_on_kafka: true,
        is_on_request: false,
        run: holes::run,
    },
    InteropSuite {
        name: "tier-rules",
        about: "the settings, offsets and reads of tiered topics, with Java clients",
        runs_on_kafka: true,
        is_on_request: false,
        run: tier_rules::run,
    },
    InteropSuite {
        name: "python",
        about: "kafka-python and confluent-kafka",
        runs_on_kafka: true,
        is_on_request: false,
        run: clients::python,
    },
    InteropSuite {
        name: "coordinator-kill9",
        about: "transactions of confluent-kafka after kill -9 of their group's coordinator",
        runs_on_kafka: false,
        is_on_request: false,
        run: clients::coordinator_kill9,
    },
    InteropSuite {
        name: "aiokafka",
        about: "aiokafka: producer, groups, transactions",
        runs_on_kafka: true,
        is_on_request: false,
        run: clients::aiokafka,
    },
    InteropSuite {
        name: "go",
        about: "franz-go, and Prometheus' own parsers of /metrics",
        runs_on_kafka: true,
        is_on_request: false,
        run: clients::go,
    },
    InteropSuite {
        name: "go-own",
        about: "franz-go's own integration tests: groups of both protocols, transactions",
        runs_on_kafka: true,
        is_on_request: false,
        run: franz::run,
    },
    InteropSuite {
        name: "racing-writers",
        about: "conditional appends of ten Java and librdkafka writers, kill -9 of leaders",
        runs_on_kafka: false,
        is_on_request: false,
        run: coordination::racing_writers,
    },
    InteropSuite {
        name: "zookeeper",
        about: "random requests compared with Apache ZooKeeper, zkCli, and locks under faults",
        runs_on_kafka: false,
        is_on_request: false,
        run: coordination::zookeeper,
    },
    InteropSuite {
        name: "zookeeper-own",
        about: "the tests of kazoo, go-zookeeper and Curator, and a Patroni failover",
        runs_on_kafka: false,
        is_on_request: true,
        run: coordination::foreign_tests,
    },
    InteropSuite {
        name: "librdkafka-own",
        about: "librdkafka's own tests: three nodes, both kinds of groups",
        runs_on_kafka: false,
        is_on_request: true,
        run: rdkafka::run,
    },
];

/// The arguments of the command.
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
    let outcome = (suite.run)(place, request.tested_broker, &mut checks);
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
        let can_run = |suite: &&InteropSuite| {
            self.tested_broker == TestedBroker::Milena || suite.runs_on_kafka
        };
        let cannot = self.names.iter().filter_map(known).find(|suite| !can_run(suite));
        if let Some(suite) = cannot {
            let message = format!("{} starts its own nodes: run it without --on", suite.name);
            return Err(TaskError::new(message));
        }
        Ok(SUITES.iter().filter(requested).filter(can_run).copied().collect())
    }
}
