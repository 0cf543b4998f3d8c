//! Suite `librdkafka-own`: librdkafka's own tests against three nodes.
//!
//! Every topic has three replicas. The crate `rdkafka-sys` contains the tests, in the version of
//! `Cargo.lock`. Some tests call Apache Kafka's tools and Java clients, which are linked to the
//! paths that they expect. Tests with librdkafka's mock broker are left out.
//!
//! Most tests run in the runner's quick mode, which sends fewer records. In this mode some tests
//! skip parts, or everything, and still count as passed; these run without it.

use std::fmt::{self, Display};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use milena_programs::check::{CheckReporter, TaskError, TaskResult, abbreviate};
use milena_programs::environment::TestEnvironment;
use milena_programs::packages;
use milena_programs::program::{ExternalProgram, ProgramOutput};
use serde_json::Value;

use super::server::{TestTarget, TestedBroker};
use super::side_by_side;

/// How long one run may take.
const LIMIT: Duration = Duration::from_secs(2400);
/// How long each step of the compilation may take.
const BUILD_LIMIT: Duration = Duration::from_secs(600);
/// The version of Apache Kafka that the tests assume.
const VERSION: &str = "4.4.0";
/// GCC rejects a template of RapidJSON 1.1 that nothing uses, and tests would skip themselves.
const BUILD_OPTIONS: [&str; 4] =
    ["--disable-gssapi", "--disable-sasl", "--disable-curl", "--CXXFLAGS=-Wno-template-body"];
/// The functions with which the tests create a topic; see `three_copies.c`.
const WRAPPED: [&str; 3] =
    ["test_create_topic", "test_create_topic_wait_exists", "test_admin_create_topic"];
/// The settings of the nodes, as in librdkafka's own scripts.
const SETTINGS: [&str; 4] = [
    "group.share.min.record.lock.duration.ms=1000",
    "num.partitions=4",
    "log.retention.bytes=1000000000",
    "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector",
];
/// The scenario of most tests.
const DEFAULT: &str = "default";
/// The scenario in which a topic must be created before it is used, and the setting for it.
const WITHOUT_CREATION: (&str, &str) = ("noautocreate", "auto.create.topics.enable=false");
/// The configuration of the clients, with longer timeouts for a busy machine.
const CONFIGURATION: &str = "broker.address.family=v4\ntest.timeout.multiplier=2\n";
/// The name of the older group protocol.
const CLASSIC: &str = "classic";
/// The tests of share groups, which have a round of their own. Quick mode skips most parts.
const SHARE_TESTS: &str = "0170,0171,0172,0173,0174,0175,0176,0177,0178,0179,0180,0181,0184,0185";
const SHARE: &str = "share";
/// The package with the source.
const PACKAGE: &str = "rdkafka-sys";
/// The first row of the runner's summary, which is not a test.
const WHOLE_RUN: &str = "<MAIN>";

/// Tests that are excluded, by number, with the reason.
const EXCLUDED_TESTS: [(&str, &str); 8] = [
    ("0055", "measures the milliseconds that its own client waits, for topics with one copy"),
    ("0077", "its segments are smaller than Apache Kafka allows since 4.1"),
    ("0109", "needs an authorizer"),
    ("0115", "needs an authorizer"),
    ("0119", "needs an authorizer"),
    ("0129", "its segments are smaller than Apache Kafka allows since 4.1"),
    ("0139", "asks a mock broker"),
    ("0150", "asks a mock broker"),
];
/// Tests that may skip themselves, with the reason.
const SKIPPED: [(&str, &str); 7] = [
    ("0084", "unfinished for consumer groups"),
    ("0092", "its record format is gone since Apache Kafka 4.0"),
    ("0097", "needs TLS"),
    ("0126", "needs SASL"),
    ("0132", "is of classic groups"),
    ("0135", "needs SASL"),
    ("0142", "needs SASL"),
];
/// Tests that are incomplete in quick mode.
const WHOLE: &str = "0018,0019,0022,0026,0030,0050,0061,0082,0089,0098,0102,0113,0122,0132,0137";
/// A test that is complete only with classic groups. With a consumer group it expects topics by
/// name before those that match a regular expression, which Apache Kafka resolves later. Milena
/// assigns all at once.
const WHOLE_IF_CLASSIC: &str = "0045";
/// Tests that run alone: some manipulate sockets, including those of other tests, and others are
/// timing-sensitive. They are incomplete in quick mode too.
const ALONE: &str = "0049,0068,0075,0076,0086,0088,0094,0103,0127";
/// The test of the Admin client. Only parts of it run: the others need an authorizer, or
/// credentials in the metadata.
const ADMIN: &str = "0081";
/// The name prefixes of the parts that run.
const ADMIN_PARTS: [&str; 18] = [
    "test_unclean_destroy",
    "test_CreateTopics",
    "test_DeleteTopics",
    "test_CreatePartitions",
    "test_AlterConfigs",
    "test_IncrementalAlterConfigs",
    "test_DescribeConfigs:",
    "test_DescribeConfigs_groups",
    "test_DeleteRecords",
    "test_ListConsumerGroups:",
    "test_DescribeConsumerGroups:",
    "test_DescribeTopics",
    "test_DescribeCluster",
    "test_DeleteGroups",
    "test_DeleteConsumerGroupOffsets",
    "test_ListOffsets",
    "test_AlterConsumerGroupOffsets",
    "test_ListConsumerGroupOffsets",
];
const REBALANCE_TEST: &str = "0113-cooperative_rebalance.cpp";
/// The tests that meet races in librdkafka, each with some of its lines and their replacement.
const CORRECTIONS: [(&str, &str, &str); 7] = [
    // A closing consumer's group can end before this callback, which then reads a null protocol.
    (
        "0018-cgrp_term.c",
        "assign_cnt--;",
        "assign_cnt--; if (!rd_kafka_rebalance_protocol(rk)) break;",
    ),
    // Its consumer creates the topics whose metadata it refreshes, so it must be gone first.
    (
        "0033-regex_subscribe.c",
        "for (i = 0; i < topic_cnt; i++)
                test_delete_topic(rk, topics[i]);\n\n        rd_kafka_destroy(rk);",
        "rd_kafka_destroy(rk); for (i = 0; i < topic_cnt; i++) test_delete_topic(NULL, topics[i]);",
    ),
    // If the response to a late consumer's leave arrives before its main thread continues,
    // prefetched records precede the error.
    (
        "0089-max_poll_interval.c",
        "TEST_ASSERT(rkm->err, \"Did not expect message on bad consumer\");",
        "if (!rkm->err) { rd_kafka_message_destroy(rkm); continue; }",
    ),
    // The client's own thread rejects this call, but not within a millisecond on a busy machine.
    (
        "0103-transactions.c",
        "1000));\n\n        error = rd_kafka_init_transactions(p, 1);\n",
        "1000));\n\n        error = rd_kafka_init_transactions(p, 3000);\n",
    ),
    // If a rebalance overtakes a ListOffsets request, librdkafka repeats the request, even for a
    // partition that it has revoked or already reads, and delivers the records twice. With
    // committed offsets it sends none.
    (
        REBALANCE_TEST,
        "  produce_msgs(ptopics);\n",
        "  produce_msgs(ptopics);
  vector<RdKafka::TopicPartition *> starts;
  for (int i = 0; i < N_PARTS_PER_TOPIC; i++) {
    starts.push_back(RdKafka::TopicPartition::create(topic_name_1, i, 0));
    starts.push_back(RdKafka::TopicPartition::create(topic_name_2, i, 0));
  }
  if (RdKafka::ErrorCode err = consumers[0]->commitSync(starts))
    Test::Fail(RdKafka::err2str(err));
  RdKafka::TopicPartition::destroy(starts);
",
    ),
    // The test closes or destroys its consumers in turn without polling, so the later ones get new
    // assignments. librdkafka can hang if one is waiting for its callback then, so all consumers
    // unsubscribe first.
    (
        REBALANCE_TEST,
        "    if (i & 1)\n",
        "  }
  for (int i = 0; i < N_CONSUMERS; i++)
    Test::unsubscribe(consumers[i]);
  poll_all_consumers(consumers, rebalance_cbs, N_CONSUMERS, 3000);
  for (int i = 0; i < N_CONSUMERS; i++) {
    if (i & 1)
",
    ),
    // A consumer that exceeds `max.poll.interval.ms` leaves. If the response arrives before its
    // main thread continues, librdkafka before 2.15 notices the lost partitions only after a poll.
    (
        REBALANCE_TEST,
        "    expected_cb2_revoke_call_cnt++;\n",
        "    expected_cb2_revoke_call_cnt++;
  }
  while (variation == 2 && !c1->assignment_lost() && !rebalance_cb1.lost_call_cnt) {
    Test::poll_once(c1, 500);
",
    ),
];
/// The runner's status for a test that passed.
const PASSED: &str = "PASSED";
/// The prefix of the runner's failure message.
const COMPLAINT: &str = "### Test ";
/// How many lines before that message are reported, because it may only refer to them.
const LINES_BEFORE_COMPLAINT: usize = 20;
/// The runner's status for a test that did not run.
const LEFT_OUT: &str = "SKIPPED";
/// The skip reason for a test that needs no broker, which `-L` excludes.
const NEEDS_NO_BROKER: &str = "negative test flags";
/// The skip reason for a test that runs separately.
const ELSEWHERE: &str = "included in TESTS_SKIP list";

struct LibrdkafkaTestRun {
    /// The prefix of its checks.
    name: &'static str,
    /// The runner's name for the scenario.
    scenario: &'static str,
    /// The protocol of consumer groups, or [`SHARE`].
    groups: &'static str,
    expected_passes: usize,
}

const ROUNDS: [LibrdkafkaTestRun; 4] = [
    LibrdkafkaTestRun {
        name: "classic groups",
        scenario: DEFAULT,
        groups: CLASSIC,
        expected_passes: 104,
    },
    LibrdkafkaTestRun {
        name: "consumer groups",
        scenario: DEFAULT,
        groups: "consumer",
        expected_passes: 102,
    },
    LibrdkafkaTestRun {
        name: "share groups",
        scenario: DEFAULT,
        groups: SHARE,
        expected_passes: 14,
    },
    LibrdkafkaTestRun {
        name: "no creation by use",
        scenario: WITHOUT_CREATION.0,
        groups: CLASSIC,
        expected_passes: 4,
    },
];

/// Runs all tests.
///
/// # Errors
/// When one fails, is skipped without a known reason, or does not exist.
pub fn run(place: &TestEnvironment, checks: &mut CheckReporter) -> TaskResult {
    let tests = build_tests(place)?;
    side_by_side::run(&ROUNDS.map(|round| (round.name, round)), checks, |round, checks| {
        let scratch = place.scratch("librdkafka-own-tools")?;
        link_tools(place, scratch.path())?;
        round.run(place, &tests, scratch.path(), checks)
    })
}

impl LibrdkafkaTestRun {
    fn run(
        &self,
        place: &TestEnvironment,
        tests: &Path,
        tools: &Path,
        checks: &mut CheckReporter,
    ) -> TaskResult {
        let mut settings = SETTINGS.to_vec();
        if self.scenario == WITHOUT_CREATION.0 {
            settings.push(WITHOUT_CREATION.1);
        }
        let target = TestTarget { place, broker: TestedBroker::Cluster };
        let server = target.start_with("librdkafka-own", &settings)?;
        let configuration = tools.join("test.conf");
        let address = server.address();
        write(&configuration, &format!("bootstrap.servers={address}\n{CONFIGURATION}"))?;
        let protocol = if self.groups == SHARE { "consumer" } else { self.groups };
        let runner = || {
            // After a failed test the runner ends with `abort`, which discards a buffered summary.
            ExternalProgram::new("stdbuf", LIMIT)
                .arg("--output=L")
                .arg(tests.join("test-runner"))
                .arg("-L")
                .env("RDKAFKA_TEST_CONF", &configuration)
                .env("TEST_KAFKA_VERSION", VERSION)
                .env("TEST_SCENARIO", self.scenario)
                .env("TEST_CONSUMER_GROUP_PROTOCOL", protocol)
                .env("KAFKA_PATH", tools)
                .env("BROKERS", address)
                .env("LD_LIBRARY_PATH", "../src:../src-cpp")
                .current_dir(tests)
                .display_name("librdkafka's tests")
        };
        let log_name = format!("librdkafka-own-{}-{}.log", self.scenario, self.groups);
        let log = place.installed.join(log_name);
        let mut said =
            ProgramOutput { is_success: true, stdout: String::new(), stderr: String::new() };
        for run in self.runs(runner) {
            said += run.output()?;
            // After each run, so that it shows how far an interrupted suite has come.
            write(&log, &format!("{}{}", said.stderr, said.stdout))?;
        }
        self.check_summary(&said, checks).map_err(|failure| {
            TaskError::new(format!("{failure}\nthe whole output is in {}", log.display()))
        })
    }

    fn runs(&self, runner: impl Fn() -> ExternalProgram) -> Vec<ExternalProgram> {
        if self.groups == SHARE {
            return vec![runner().arg("-p3").env("TESTS", SHARE_TESTS)];
        }
        let mut whole = vec![WHOLE];
        if self.groups == CLASSIC {
            whole.push(WHOLE_IF_CLASSIC);
        }
        let mut apart: Vec<&str> = EXCLUDED_TESTS.iter().map(|(number, _)| *number).collect();
        apart.extend([ALONE, ADMIN, SHARE_TESTS]);
        apart.extend(&whole);
        let mut runs = vec![
            runner().args(["-Q", "-p5"]).env("TESTS_SKIP", apart.join(",")),
            runner().arg("-p5").env("TESTS", whole.join(",")),
        ];
        let alone = |tests: &str| runner().arg("-p1").env("TESTS", tests);
        if self.scenario == DEFAULT {
            runs.push(alone(ALONE));
            runs.extend(ADMIN_PARTS.map(|part| alone(ADMIN).env("SUBTESTS", part)));
        }
        runs
    }

    /// Counts the tests that passed, and reports the others.
    fn check_summary(&self, said: &ProgramOutput, checks: &mut CheckReporter) -> TaskResult {
        let requested = said
            .stdout
            .lines()
            .filter_map(TestSummaryRow::read)
            .filter(|it| !it.is_expected_to_skip());
        let (held, rest): (Vec<TestSummaryRow>, Vec<TestSummaryRow>) =
            requested.partition(|it| it.state == PASSED);
        for verdict in &held {
            checks.pass(&format!("librdkafka: {}", verdict.name));
        }
        if rest.is_empty() && held.len() == self.expected_passes {
            return Ok(());
        }
        let rest: Vec<String> = rest.iter().map(TestSummaryRow::to_string).collect();
        let lines: Vec<&str> = said.stderr.lines().collect();
        let first = lines.iter().position(|line| line.contains(COMPLAINT));
        let (before, complaints) = lines.split_at(first.unwrap_or(lines.len()));
        let before = before[before.len().saturating_sub(LINES_BEFORE_COMPLAINT)..].join("\n");
        let (name, count, wanted) = (self.name, held.len(), self.expected_passes);
        let (rest, complaints) = (rest.join("\n"), abbreviate(&complaints.join("\n")));
        Err(TaskError::new(format!(
            "{name}: {count} of {wanted} held\n{rest}\n{before}\n{complaints}"
        )))
    }
}

#[derive(Debug, PartialEq, Eq)]
struct TestSummaryRow<'a> {
    name: &'a str,
    state: &'a str,
    /// Why the test failed or was skipped, if the runner reports it.
    why: &'a str,
}

impl<'a> TestSummaryRow<'a> {
    /// Parses a row, `| NAME | STATE | SECONDS | WHY`, which may contain colour codes.
    fn read(line: &'a str) -> Option<Self> {
        let mut cells = line.strip_prefix('|')?.split('|');
        let mut cell = || Some(cells.next()?.trim());
        let name = cell()?.rsplit(' ').next()?;
        let state = cell()?;
        let _seconds = cell()?;
        let why = cell().unwrap_or_default();
        (name != WHOLE_RUN).then_some(Self { name, state, why })
    }

    fn is_expected_to_skip(&self) -> bool {
        let is_known = || SKIPPED.iter().any(|(number, _)| self.name.starts_with(number));
        let is_apart = || self.why.contains(ELSEWHERE);
        let needs_no_broker = || self.why.contains(NEEDS_NO_BROKER);
        self.state == LEFT_OUT && (is_known() || is_apart() || needs_no_broker())
    }
}

impl Display for TestSummaryRow<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.name, self.state, self.why)
    }
}

/// Compiles the tests; returns the directory of their runner.
fn build_tests(place: &TestEnvironment) -> TaskResult<PathBuf> {
    let sources = sources(place)?;
    let copy = place.installed.join("librdkafka");
    let mark = copy.join("compiled");
    let wanted = format!("{} {BUILD_OPTIONS:?} {CORRECTIONS:?}", sources.display());
    let tests = copy.join("tests");
    if fs::read_to_string(&mark).is_ok_and(|found| found == wanted) {
        return Ok(tests);
    }
    if copy.exists() {
        fs::remove_dir_all(&copy).map_err(TaskError::context("cannot clear librdkafka"))?;
    }
    packages::librdkafka_headers(place)?;
    step("cp").arg("--recursive").arg(&sources).arg(&copy).run_for_stdout()?;
    correct_tests(&tests)?;
    step("./configure").args(BUILD_OPTIONS).current_dir(&copy).run_for_stdout()?;
    step("make").args(["-j2", "libs"]).current_dir(&copy).run_for_stdout()?;
    let three_copies = copy.join("three_copies.o");
    let own = place.sources("librdkafka").join("three_copies.c");
    step("cc")
        .args(["-std=gnu23", "-O2", "-c", "-o"])
        .arg(&three_copies)
        .arg(own)
        .run_for_stdout()?;
    let wraps: Vec<String> = WRAPPED.iter().map(|name| format!("-Wl,--wrap={name}")).collect();
    step("make")
        .args(["-j2", "build"])
        .env("LDFLAGS", wraps.join(" "))
        .env("LIBS", &three_copies)
        // A plugin is linked from another directory than the one to which its paths are relative.
        .env("LIBRARY_PATH", format!("{0}/src:{0}/src-cpp", copy.display()))
        .current_dir(&tests)
        .run_for_stdout()?;
    write(&mark, &wanted)?;
    Ok(tests)
}

fn correct_tests(tests: &Path) -> TaskResult {
    for (name, lines, replacement) in CORRECTIONS {
        let path = tests.join(name);
        let text = fs::read_to_string(&path).map_err(TaskError::context("cannot read a test"))?;
        if !text.contains(lines) {
            return Err(TaskError::new(format!("{name} has changed; check its corrections")));
        }
        write(&path, &text.replace(lines, replacement))?;
    }
    Ok(())
}

/// Prepares one step of the compilation.
fn step(program: &str) -> ExternalProgram {
    ExternalProgram::new(program, BUILD_LIMIT)
}

/// Returns the directory in which Cargo keeps librdkafka's source, downloading it if necessary.
fn sources(place: &TestEnvironment) -> TaskResult<PathBuf> {
    let described = ExternalProgram::new("cargo", BUILD_LIMIT)
        .args(["metadata", "--all-features", "--locked", "--format-version", "1"])
        .current_dir(&place.root)
        .run_for_stdout()?;
    let described: Value = serde_json::from_str(&described)
        .map_err(TaskError::context("cannot read Cargo's list of packages"))?;
    let packages = described["packages"].as_array().into_iter().flatten();
    let manifest = packages
        .filter(|package| package["name"] == PACKAGE)
        .find_map(|package| package["manifest_path"].as_str());
    let directory = manifest.and_then(|manifest| Path::new(manifest).parent());
    let directory = directory.ok_or_else(|| TaskError::new(format!("there is no {PACKAGE}")))?;
    Ok(directory.join("librdkafka"))
}

/// Links Apache Kafka's tools and jars to the paths that the tests expect.
fn link_tools(place: &TestEnvironment, directory: &Path) -> TaskResult {
    let class_path = packages::kafka(place)?;
    let jars = Path::new(class_path.trim_end_matches("/*"));
    for (target, name) in
        [(place.sources("librdkafka").join("bin").as_path(), "bin"), (jars, "libs")]
    {
        std::os::unix::fs::symlink(target, directory.join(name))
            .map_err(TaskError::context(format!("cannot link {}", target.display())))?;
    }
    Ok(())
}

fn write(path: &Path, text: &str) -> TaskResult {
    fs::write(path, text).map_err(TaskError::context(format!("cannot write {}", path.display())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_that_failed_or_never_ended_is_no_test_that_held() {
        let said = "| <MAIN>                     |     PASSED |  65.799s |\n\
                    |\u{1b}[32m 0001_multiobj  |     PASSED |   1.150s \u{1b}[0m|\n\
                    |\u{1b}[31m 0005_order     |     FAILED |   0.137s \u{1b}[0m| too late\n\
                    |\u{1b}[35m 0007_autotopic |    RUNNING |   9.000s \u{1b}[0m|\n\
                    |\u{1b}[36m 0009_mock      |    SKIPPED |   0.000s \u{1b}[0m| Filtered due to \
                    negative test flags\n";
        let round = LibrdkafkaTestRun {
            name: "a round",
            scenario: DEFAULT,
            groups: CLASSIC,
            expected_passes: 1,
        };
        let mut checks = CheckReporter::default();
        let said =
            ProgramOutput { is_success: false, stdout: said.to_owned(), stderr: String::new() };
        let failure = round.check_summary(&said, &mut checks).unwrap_err().to_string();
        assert_eq!(checks.passed(), 1);
        let complaints: Vec<&str> = failure.trim_end().lines().skip(1).map(str::trim_end).collect();
        assert_eq!(complaints, ["0005_order FAILED too late", "0007_autotopic RUNNING"]);
    }
}
