//! Suite `operator`: Kafka's tools on active groups and open transactions.

use std::fs::{self, File};
use std::process::Stdio;
use std::time::Duration;

use milena_programs::check::{CheckReporter, TaskError, TaskResult, poll_until};
use milena_programs::process::BackgroundProcess;

use super::classes::{
    CONSUMER, CONSUMER_PERFORMANCE, COPIER, GROUP_LIST, GROUPS, PRODUCER, REPLICA_VERIFICATION,
    TRANSACTIONS, VERIFIABLE_CONSUMER, VERIFIABLE_PRODUCER,
};
use super::java;
use super::server::TestTarget;
use super::tools::{KafkaToolSession, collapse_whitespace, find_row};

/// How long a change may take.
const TIMEOUT: Duration = Duration::from_secs(60);
/// How long the program that leaves transactions open may take.
const LIMIT: Duration = Duration::from_secs(60);
/// Disables transaction verification, which would prevent creating a hanging transaction.
const UNVERIFIED: [&str; 1] = ["transaction.partition.verification.enable=false"];
/// The records of a topic that are visible once no transaction is open.
const ALL_COMMITTED: &str = "before behind";
/// The number of records for the groups.
const RECORDS: usize = 500;

pub fn run(target: TestTarget<'_>, checks: &mut CheckReporter) -> TaskResult {
    let tools = java::tools(target.place)?;
    let programs = java::programs(target.place, "java")?;
    let server = target.start_with("operator", &UNVERIFIED)?;
    let scratch = target.place.scratch("operator-files")?;
    programs
        .program("Open", LIMIT)
        .args([server.address(), "left", "hanging"])
        .run_checks(checks)?;
    let mut session = KafkaToolSession::new(tools, server.address(), scratch.path(), checks);
    session.open_transactions()?;
    session.hanging_transactions()?;
    session.records()?;
    for protocol in ["classic", "consumer"] {
        session.active_group(protocol)?;
        session.reset_offsets_from_plan(protocol)?;
    }
    session.several_groups()?;
    session.verifiable()?;
    session.replicas()?;
    session.copier()
}

impl KafkaToolSession<'_> {
    /// Reads the first partition of a topic with a console consumer.
    fn read_values(&self, topic: &str, level: &str) -> TaskResult<String> {
        let which = ["--topic", topic, "--partition", "0", "--offset", "earliest"];
        let how = ["--isolation-level", level, "--timeout-ms", "5000"];
        let said = self.run(CONSUMER, &[&which[..], &how].concat())?;
        let values =
            said.lines().filter(|line| ["before", "open", "hanging", "behind"].contains(line));
        Ok(values.collect::<Vec<_>>().join(" "))
    }

    /// Reads the committed records, retrying until no transaction is open any more.
    fn read_until_committed(&self, topic: &str) -> String {
        poll_until(ALL_COMMITTED, TIMEOUT, || self.read_values(topic, "read_committed"))
    }

    fn transaction_state(&self, id: &str) -> TaskResult<String> {
        let said = self.run(TRANSACTIONS, &["list"])?;
        Ok(find_row(&said, id).split(' ').next_back().unwrap_or_default().to_owned())
    }

    fn open_transactions(&mut self) -> TaskResult {
        let found = self.read_values("left", "read_uncommitted")?;
        let name = "read_uncommitted returns all records";
        self.checks.expect_equal(name, "before open behind", found)?;
        let found = self.read_values("left", "read_committed")?;
        let name = "read_committed returns records up to an open transaction";
        self.checks.expect_equal(name, "before", found)?;
        let found = self.transaction_state("dead")?;
        self.checks.expect_equal("a dead producer's transaction is listed", "Ongoing", found)?;
        let said = self.run(TRANSACTIONS, &["find-hanging", "--topic", "left"])?;
        self.checks.expect_equal("it does not hang", 1, said.lines().count())?;
        let which = ["forceTerminateTransaction", "--transactionalId", "dead"];
        self.run(TRANSACTIONS, &which)?;
        let found = self.read_until_committed("left");
        self.checks.expect_equal("it is terminated", ALL_COMMITTED, found)?;
        let found = self.transaction_state("dead")?;
        self.checks.expect_equal("its producer can begin a new one", "Empty", found)
    }

    fn hanging_transactions(&mut self) -> TaskResult {
        let find = ["find-hanging", "--topic", "hanging"];
        let said = self.run(TRANSACTIONS, &find)?;
        let found = find_row(&said, "hanging");
        let found: Vec<&str> = found.split(' ').take(6).collect();
        let name = "one hangs";
        self.checks.expect_equal(name, "hanging 0 987654 0 -1 1", found.join(" "))?;
        let found = self.read_values("hanging", "read_committed")?;
        self.checks.expect_equal("a hanging transaction blocks read_committed", "before", found)?;
        let which = ["abort", "--topic", "hanging", "--partition", "0", "--start-offset"];
        let said = self.run_expecting_failure(TRANSACTIONS, &[&which[..], &["0"]].concat())?;
        let expected = ["Could not find any open transactions starting at offset 0"];
        let name = "no transaction is found at another offset";
        self.checks.expect_contains(name, &expected, &said)?;
        self.run(TRANSACTIONS, &[&which[..], &["1"]].concat())?;
        let found = self.read_until_committed("hanging");
        self.checks.expect_equal("it is aborted", ALL_COMMITTED, found)?;
        let said = self.run(TRANSACTIONS, &find)?;
        self.checks.expect_equal("none hangs", 1, said.lines().count())
    }

    fn records(&mut self) -> TaskResult {
        let lines: String =
            (0..RECORDS).map(|number| format!("h:{number}\tk:v{number}\n")).collect();
        let properties = ["--reader-property", "parse.headers=true", "--reader-property"];
        let key = ["parse.key=true", "--reader-property", "key.separator=:"];
        let how = ["--compression-codec", "zstd", "--topic", "work"];
        self.run_with_input(PRODUCER, &[&properties[..], &key, &how].concat(), &lines)?;
        let which = ["--topic", "work", "--partition", "0", "--offset", "499"];
        let show = ["--formatter-property", "print.headers=true", "--max-messages", "1"];
        let said = self.run(CONSUMER, &[&which[..], &show].concat())?;
        self.checks.expect_contains("consoles write and read headers", &["h:499\tv499"], &said)
    }

    fn group(&self, group: &str, arguments: &[&str]) -> TaskResult<String> {
        self.run(GROUPS, &[&["--group", group], arguments].concat())
    }

    /// Tests the tools on a group with an active member.
    fn active_group(&mut self, protocol: &str) -> TaskResult {
        let group = format!("at-work-{protocol}");
        let mut member = BackgroundProcess::start(
            self.tools
                .service(CONSUMER)
                .args(["--bootstrap-server", &self.address, "--topic", "work", "--group", &group])
                .args(["--from-beginning", "--command-property", "auto.commit.interval.ms=200"])
                .args(["--command-property", &format!("group.protocol={protocol}")])
                .stdout(Stdio::null())
                .stderr(Stdio::null()),
        )?;
        let expected = format!("{group} work 0 {RECORDS} {RECORDS} 0, console-consumer");
        let name = format!("a {protocol} group at work is described");
        let found = poll_until(&expected, TIMEOUT, || {
            let row = find_row(&self.group(&group, &["--describe"])?, &group);
            let columns: Vec<&str> = row.split(' ').collect();
            let (offsets, client) = (columns.iter().take(6), columns.last().unwrap_or(&""));
            Ok(format!("{}, {client}", offsets.copied().collect::<Vec<_>>().join(" ")))
        });
        self.checks.expect_equal(&name, &expected, found)?;
        let said = self.group(&group, &["--describe", "--members", "--verbose"])?;
        let expected = ["console-consumer", "work:0"];
        self.checks.expect_contains("its member has the partition", &expected, &said)?;
        let said = self.group(&group, &["--describe", "--state"])?;
        self.checks.expect_contains("its state is shown", &["Stable"], &said)?;
        let said = self.group(&group, &["--delete"])?;
        self.checks.expect_contains("it is not deleted", &["GroupNotEmptyException"], &said)?;
        let said = self.group(&group, &["--delete-offsets", "--topic", "work"])?;
        let expected = ["GroupSubscribedToTopicException"];
        self.checks.expect_contains("nor are its offsets", &expected, &said)?;
        let reset = ["--reset-offsets", "--to-earliest", "--execute", "--topic", "work"];
        let said = self.group(&group, &reset)?;
        let expected = ["Assignments can only be reset if the group", "Stable"];
        self.checks.expect_contains("nor moved", &expected, &said)?;
        member.stop("a console consumer")?;
        let said = self.group(&group, &["--describe", "--state"])?;
        self.checks.expect_contains("it is empty once its member has left", &["Empty"], &said)
    }

    fn reset_offsets_from_plan(&mut self, protocol: &str) -> TaskResult {
        let group = format!("at-work-{protocol}");
        let reset = ["--reset-offsets", "--all-topics", "--export"];
        let how = ["--to-offset", "123", "--dry-run"];
        let plan = self.group(&group, &[&reset[..], &how].concat())?;
        self.checks.expect_equal(&format!("a plan for {group}"), "work,0,123", plan.trim())?;
        let file = self.file("plan.csv", &plan)?;
        let said = self.group(&group, &["--reset-offsets", "--from-file", &file, "--execute"])?;
        let name = "is executed";
        self.checks.expect_equal(name, format!("{group} work 0 123"), find_row(&said, &group))?;
        for (how, expected) in [
            (["--by-duration", "PT1H", "--execute"], "0"),
            (["--shift-by", "-7", "--execute"], "0"),
            (["--to-offset", "200", "--execute"], "200"),
            (["--shift-by", "-7", "--execute"], "193"),
        ] {
            let said = self
                .group(&group, &[&["--reset-offsets", "--topic", "work:0"], &how[..]].concat())?;
            let name = format!("{group} is reset {}", how.join(" "));
            self.checks.expect_equal(
                &name,
                format!("{group} work 0 {expected}"),
                find_row(&said, &group),
            )?;
        }
        let read = ["--topic", "work", "--group", &group, "--max-messages", "1"];
        let property = format!("group.protocol={protocol}");
        let how = ["--timeout-ms", "30000", "--command-property", &property];
        let said = self.run(CONSUMER, &[&read[..], &how].concat())?;
        self.checks.expect_contains("a consumer continues there", &["v193"], &said)
    }

    fn several_groups(&mut self) -> TaskResult {
        let said = self.run(GROUP_LIST, &["--list"])?;
        for (group, kind) in [("at-work-classic", "Classic"), ("at-work-consumer", "Consumer")] {
            let expected = format!("{group} {kind} consumer");
            self.checks.expect_equal("kafka-groups lists", expected, find_row(&said, group))?;
        }
        let all = ["--all-groups", "--reset-offsets", "--all-topics", "--to-latest", "--execute"];
        let said = self.run(GROUPS, &all)?;
        for group in ["at-work-classic", "at-work-consumer"] {
            let expected = format!("{group} work 0 {RECORDS}");
            self.checks.expect_equal("all groups are reset", expected, find_row(&said, group))?;
        }
        let said = self.run(GROUPS, &["--all-groups", "--delete"])?;
        let expected =
            ["Deletion of requested consumer groups", "at-work-classic", "at-work-consumer"];
        self.checks.expect_contains("all are deleted", &expected, &said)?;
        let said = self.run(GROUPS, &["--list"])?;
        self.checks.expect_equal("none is left", "", said.trim())
    }

    fn verifiable(&mut self) -> TaskResult {
        let said =
            self.run(VERIFIABLE_PRODUCER, &["--topic", "verified", "--max-messages", "1000"])?;
        let expected = ["\"sent\":1000,\"acked\":1000"];
        self.checks.expect_contains("kafka-verifiable-producer", &expected, &said)?;
        for protocol in ["classic", "consumer"] {
            let group = format!("verified-{protocol}");
            let which = ["--topic", "verified", "--group-id", &group, "--max-messages", "1000"];
            let how = ["--group-protocol", protocol, "--reset-policy", "earliest"];
            let said = self.run(VERIFIABLE_CONSUMER, &[&which[..], &how].concat())?;
            let expected = ["\"count\":", "\"offset\":1000", "shutdown_complete"];
            let name = format!("kafka-verifiable-consumer in a {protocol} group");
            self.checks.expect_contains(&name, &expected, &said)?;
        }
        let which = ["--topic", "verified", "--num-records", "1000", "--timeout", "20000"];
        let said = self.run(CONSUMER_PERFORMANCE, &which)?;
        let columns =
            said.lines().map(collapse_whitespace).filter(|line| line.contains(", 1000, "));
        self.checks.expect_equal("kafka-consumer-perf-test", 1, columns.count())
    }

    /// Runs Kafka's tool that compares the replicas of a topic up to the high watermark. It runs
    /// until it is stopped.
    fn replicas(&mut self) -> TaskResult {
        let report = self.files.join("replicas");
        let keeping = || TaskError::context("cannot keep what kafka-replica-verification says");
        let file = File::create(&report).map_err(keeping())?;
        let _comparing = BackgroundProcess::start(
            self.tools
                .service(REPLICA_VERIFICATION)
                .args(["--broker-list", &self.address, "--topics-include", "verified"])
                .args(["--time", "-2", "--report-interval-ms", "200"])
                .stdout(file)
                .stderr(Stdio::null()),
        )?;
        let said = || fs::read_to_string(&report).map_err(keeping());
        let expected = "max lag is 0 for partition verified-0 at offset 1000 among 1 partitions";
        let found = poll_until(expected, TIMEOUT, || {
            let text = said()?;
            // The line starts with a timestamp.
            let last = text.lines().next_back().and_then(|line| line.split_once(": "));
            Ok(last.map(|(_, news)| news.to_owned()).unwrap_or_default())
        });
        let name = "kafka-replica-verification reads all replicas";
        self.checks.expect_equal(name, expected, found)?;
        // It reports offsets or checksums that do not match.
        self.checks.expect_equal("it finds no difference", false, said()?.contains("match"))
    }

    /// Runs the exactly-once copier from Kafka's system tests.
    fn copier(&mut self) -> TaskResult {
        let from =
            ["--input-topic", "verified", "--input-partition", "0", "--max-messages", "1000"];
        let to = ["--output-topic", "copied", "--transactional-id", "copier"];
        let how = ["--consumer-group", "copiers", "--transaction-size", "100"];
        let more = ["--use-group-metadata", "--enable-random-aborts"];
        let said = self
            .tools
            .tool(COPIER)
            .args(["--broker-list", &self.address])
            .args([&from[..], &to, &how, &more].concat())
            .run_for_stdout()?;
        self.checks.expect_contains("TransactionalMessageCopier", &["\"remaining\":0"], &said)?;
        let which = ["--topic", "copied", "--partition", "0", "--offset", "earliest"];
        let level = ["--isolation-level", "read_committed", "--timeout-ms", "5000"];
        let said = self.run(CONSUMER, &[&which[..], &level].concat())?;
        let numbers = said.lines().filter_map(|line| line.parse::<u32>().ok());
        let expected: Vec<u32> = (0..1000).collect();
        let found: Vec<u32> = numbers.collect();
        let name = "it copies every record once and in order";
        self.checks.expect_equal(name, true, found == expected)
    }
}
