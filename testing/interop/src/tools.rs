//! Suite `tools`: Apache Kafka's command-line tools against the broker.

use std::path::Path;
use std::time::Duration;

use milena_programs::check::{CheckReporter, TaskError, TaskResult, poll_until};

use super::classes::{
    API_VERSIONS, CLUSTER, CONFIGS, CONSUMER, DELETE_RECORDS, ELECTION, FEATURES, GROUPS, LOG_DIRS,
    OFFSETS, PERFORMANCE, PRODUCER, QUORUM, REASSIGNMENT, SHARE_CONSUMER, SHARE_GROUPS, TOPICS,
    TRANSACTIONS,
};
use super::java;
use super::kafka::KafkaTools;
use super::server::TestTarget;

/// How long replicas may take to move.
const TIMEOUT: Duration = Duration::from_secs(30);

pub fn run(target: TestTarget<'_>, checks: &mut CheckReporter) -> TaskResult {
    let tools = java::tools(target.place)?;
    let server = target.start("tools")?;
    let scratch = target.place.scratch("tools-files")?;
    let mut session = KafkaToolSession::new(tools, server.address(), scratch.path(), checks);
    session.topics()?;
    session.configs()?;
    session.users()?;
    session.client_metrics()?;
    session.console()?;
    session.offsets()?;
    session.records_and_dirs()?;
    session.groups()?;
    session.share_groups()?;
    session.moved_offsets()?;
    session.transactions()?;
    session.cluster()?;
    session.elections()?;
    session.deletion()
}

/// Kafka's tools with the broker that they use, and the checks of their output.
pub(super) struct KafkaToolSession<'s> {
    pub(super) tools: KafkaTools,
    pub(super) address: String,
    /// The default replication factor, which is also the number of brokers.
    replication_factor: usize,
    /// The directory for files that the tools read.
    pub(super) files: &'s Path,
    pub(super) checks: &'s mut CheckReporter,
}

impl<'s> KafkaToolSession<'s> {
    /// Creates a session with the addresses of all brokers.
    pub(super) fn new(
        tools: KafkaTools,
        addresses: &str,
        files: &'s Path,
        checks: &'s mut CheckReporter,
    ) -> Self {
        let replication_factor = addresses.split(',').count();
        Self { tools, address: addresses.to_owned(), replication_factor, files, checks }
    }

    /// Runs a tool that must succeed, and returns its stdout and stderr.
    pub(super) fn run(&self, class: &str, arguments: &[&str]) -> TaskResult<String> {
        self.run_with_input(class, arguments, "")
    }

    /// Runs a tool that must succeed, with input on stdin.
    pub(super) fn run_with_input(
        &self,
        class: &str,
        arguments: &[&str],
        input: &str,
    ) -> TaskResult<String> {
        let words =
            self.tools.tool_at(class, &self.address).args(arguments).output_with_input(input)?;
        Ok(words.succeeded(&format!("{class} {arguments:?}"))?.text())
    }

    /// Runs a tool that must fail, and returns its stdout and stderr.
    pub(super) fn run_expecting_failure(
        &self,
        class: &str,
        arguments: &[&str],
    ) -> TaskResult<String> {
        let words = self.tools.tool_at(class, &self.address).args(arguments).output()?;
        Ok(words.failed(&format!("{class} {arguments:?}"))?.text())
    }

    /// Runs `kafka-cluster`, whose first argument is its command.
    pub(super) fn cluster_tool(&self, command: &str, arguments: &[&str]) -> TaskResult<String> {
        self.tools
            .tool(CLUSTER)
            .args([command, "--bootstrap-server", &self.address])
            .args(arguments)
            .run_for_stdout()
    }

    /// Writes a file with this text; returns its path.
    pub(super) fn file(&self, name: &str, text: &str) -> TaskResult<String> {
        write_file(self.files, name, text)
    }

    fn topics(&mut self) -> TaskResult {
        let new = ["--create", "--topic", "events", "--partitions", "3", "--config"];
        let said = self.run(TOPICS, &[&new[..], &["retention.ms=600000"]].concat())?;
        self.checks.expect_contains("kafka-topics creates", &["Created topic events."], &said)?;
        let said = self.run(TOPICS, &["--list"])?;
        self.checks.expect_equal("kafka-topics lists", "events", said.trim())?;
        let said = self.run(TOPICS, &["--describe", "--topic", "events"])?;
        let counts =
            format!("PartitionCount: 3\tReplicationFactor: {}\tConfigs: ", self.replication_factor);
        let expected = [&counts, "retention.ms=600000", "\tElr: \tLastKnownElr: "];
        self.checks.expect_contains("kafka-topics describes", &expected, &said)?;
        let led = said
            .lines()
            .filter_map(replica_and_isr_counts)
            .filter(|of| of == &vec![self.replication_factor; 2]);
        self.checks.expect_equal("every replica is in sync", 3, led.count())?;
        self.run(TOPICS, &["--alter", "--topic", "events", "--partitions", "5"])?;
        let said = self.run(TOPICS, &["--describe", "--topic", "events"])?;
        let expected = ["PartitionCount: 5"];
        self.checks.expect_contains("kafka-topics adds partitions", &expected, &said)?;
        let said = self.run_expecting_failure(TOPICS, &["--create", "--topic", "events"])?;
        let expected = ["Error while executing topic command", "exists"];
        self.checks.expect_contains("a topic exists", &expected, &said)?;
        let said = self.run(TOPICS, &["--describe", "--under-replicated-partitions"])?;
        self.checks.expect_equal("no partition is under-replicated", "", said.trim())
    }

    fn configs(&mut self) -> TaskResult {
        let topic = ["--entity-type", "topics", "--entity-name", "events"];
        let alter =
            ["--alter", "--add-config", "max.message.bytes=70000,cleanup.policy=[compact,delete]"];
        let said = self.run(CONFIGS, &[&topic[..], &alter].concat())?;
        let expected = ["Completed updating config for topic"];
        self.checks.expect_contains("kafka-configs alters", &expected, &said)?;
        let said = self.run(CONFIGS, &[&topic[..], &["--describe"]].concat())?;
        let expected = [
            "max.message.bytes=70000 sensitive=false synonyms={\
             DYNAMIC_TOPIC_CONFIG:max.message.bytes=70000, \
             DEFAULT_CONFIG:message.max.bytes=1048588}",
            "cleanup.policy=compact,delete",
        ];
        self.checks.expect_contains("kafka-configs describes", &expected, &said)?;
        let delete = ["--alter", "--delete-config", "max.message.bytes,cleanup.policy"];
        self.run(CONFIGS, &[&topic[..], &delete].concat())?;
        let said = self.run(CONFIGS, &[&topic[..], &["--describe", "--all"]].concat())?;
        let expected =
            ["max.message.bytes=1048588", "retention.ms=600000", "cleanup.policy=delete"];
        self.checks.expect_contains("kafka-configs deletes", &expected, &said)?;
        let brokers = ["--entity-type", "brokers", "--entity-default"];
        let alter = ["--alter", "--add-config", "log.retention.ms=86400000"];
        self.run(CONFIGS, &[&brokers[..], &alter].concat())?;
        let said = self.run(CONFIGS, &[&brokers[..], &["--describe"]].concat())?;
        let expected = ["log.retention.ms=86400000 sensitive=false synonyms={\
             DYNAMIC_DEFAULT_BROKER_CONFIG:log.retention.ms=86400000}"];
        self.checks.expect_contains(
            "kafka-configs sets a default for all brokers",
            &expected,
            &said,
        )?;
        let said = self.run(
            CONFIGS,
            &["--entity-type", "brokers", "--entity-name", "1", "--describe", "--all"],
        )?;
        let expected = ["log.retention.ms=86400000", "node.id=1", "num.partitions=1"];
        self.checks.expect_contains("kafka-configs shows a broker", &expected, &said)?;
        self.throttle_rates()?;
        for (name, wrong) in [
            ("a wrong value is refused", "retention.ms=soon"),
            ("and a wrong replica", "leader.replication.throttled.replicas=[0:1,1-2]"),
        ] {
            let alter = ["--alter", "--add-config", wrong];
            let said = self.run_expecting_failure(CONFIGS, &[&topic[..], &alter].concat())?;
            self.checks.expect_contains(name, &["InvalidConfigurationException"], &said)?;
        }
        Ok(())
    }

    /// Checks that the replication throttle rates are listed only while they are set.
    fn throttle_rates(&mut self) -> TaskResult {
        let broker = ["--entity-type", "brokers", "--entity-name", "1"];
        let displayed = || self.run(CONFIGS, &[&broker[..], &["--describe", "--all"]].concat());
        let before = displayed()?;
        let rate = "leader.replication.throttled.rate";
        let add = format!("{rate}=5000000");
        self.run(CONFIGS, &[&broker[..], &["--alter", "--add-config", &add]].concat())?;
        let set = displayed()?;
        self.run(CONFIGS, &[&broker[..], &["--alter", "--delete-config", rate]].concat())?;
        let after = displayed()?;
        let all = [before, after].concat();
        self.checks.expect_equal("throttle rates are hidden", false, all.contains("throttled"))?;
        let expected = format!("{add} sensitive=false synonyms={{DYNAMIC_BROKER_CONFIG:{add}}}");
        self.checks.expect_contains("they are shown once they are set", &[&expected], &set)
    }

    fn console(&mut self) -> TaskResult {
        let properties =
            ["--reader-property", "parse.key=true", "--reader-property", "key.separator=:"];
        self.run_with_input(
            PRODUCER,
            &[&["--topic", "events"], &properties[..]].concat(),
            "a:one\nb:two\na:three\n",
        )?;
        let mut said = String::new();
        for partition in ["0", "1", "2", "3", "4"] {
            let read = ["--topic", "events", "--partition", partition, "--offset", "earliest"];
            let until = ["--timeout-ms", "5000", "--formatter-property", "print.key=true"];
            said += &self.run(CONSUMER, &[&read[..], &until].concat())?;
        }
        let name = "the console consumer reads what the console producer wrote";
        self.checks.expect_contains(name, &["a\tone\na\tthree\n", "b\ttwo\n"], &said)?;
        let load = ["--topic", "perf", "--num-records", "50000", "--record-size", "200"];
        let rate = ["--throughput", "-1", "--command-property", "linger.ms=5"];
        let said = self.run(PERFORMANCE, &[&load[..], &rate].concat())?;
        self.checks.expect_contains("kafka-producer-perf-test", &["50000 records sent"], &said)
    }

    fn offsets(&mut self) -> TaskResult {
        for (time, expected) in [
            ("latest", "perf:0:50000"),
            ("earliest", "perf:0:0"),
            ("earliest-local", "perf:0:0"),
            ("latest-tiered", ""),
            ("-1", "perf:0:50000"),
            ("-2", "perf:0:0"),
            ("0", "perf:0:0"),
        ] {
            let said = self.run(OFFSETS, &["--topic", "perf", "--time", time])?;
            let name = format!("kafka-get-offsets --time {time}");
            self.checks.expect_equal(&name, expected, said.trim())?;
        }
        let said = self.run(OFFSETS, &["--topic", "perf", "--time", "max-timestamp"])?;
        self.checks.expect_contains("kafka-get-offsets --time max-timestamp", &["perf:0:"], &said)
    }

    fn records_and_dirs(&mut self) -> TaskResult {
        let json = r#"{"version":1,"partitions":[{"topic":"perf","partition":0,"offset":49000}]}"#;
        let file = self.file("delete.json", json)?;
        let said = self.run(DELETE_RECORDS, &["--offset-json-file", &file])?;
        let expected = ["partition: perf-0\tlow_watermark: 49000"];
        self.checks.expect_contains("kafka-delete-records", &expected, &said)?;
        let said = self.run(LOG_DIRS, &["--describe", "--topic-list", "perf"])?;
        let expected =
            ["\"partition\":\"perf-0\"", "\"offsetLag\":0,\"isFuture\":false", "\"error\":null"];
        self.checks.expect_contains("kafka-log-dirs", &expected, &said)?;
        self.reassign()?;
        let said = self.run(REASSIGNMENT, &["--list"])?;
        let expected = ["No partition reassignments found."];
        self.checks.expect_contains("kafka-reassign-partitions lists", &expected, &said)
    }

    /// Changes the order of a partition's replicas. With a single replica this changes nothing.
    fn reassign(&mut self) -> TaskResult {
        let replicas: Vec<String> =
            (1..=self.replication_factor).rev().map(|id| id.to_string()).collect();
        let json = format!(
            r#"{{"version":1,"partitions":[{{"topic":"perf","partition":0,"replicas":[{}]}}]}}"#,
            replicas.join(",")
        );
        let file = self.file("reassign.json", &json)?;
        let which = ["--reassignment-json-file", &file];
        if self.replication_factor > 1 {
            let said = self.run(REASSIGNMENT, &[&["--execute"], &which[..]].concat())?;
            let expected = ["Successfully started partition reassignment for perf-0"];
            self.checks.expect_contains("kafka-reassign-partitions executes", &expected, &said)?;
        }
        let expected = "Reassignment of partition perf-0 is completed.";
        let found = poll_until(expected, TIMEOUT, || {
            let said = self.run(REASSIGNMENT, &[&["--verify"], &which[..]].concat())?;
            Ok(said.lines().find(|line| line.contains("perf-0")).unwrap_or_default().to_owned())
        });
        self.checks.expect_equal("kafka-reassign-partitions verifies", expected, found.trim())?;
        match self.replication_factor {
            3 => self.throttled_move(),
            _ => Ok(()),
        }
    }

    /// Reassigns a replica with a throttle, which the tool removes once it has verified the
    /// reassignment.
    fn throttled_move(&mut self) -> TaskResult {
        self.run(TOPICS, &["--create", "--topic", "moved", "--replica-assignment", "1:2"])?;
        let load = ["--topic", "moved", "--num-records", "20000", "--record-size", "200"];
        self.run(PERFORMANCE, &[&load[..], &["--throughput", "-1"]].concat())?;
        let json =
            r#"{"version":1,"partitions":[{"topic":"moved","partition":0,"replicas":[3,2]}]}"#;
        let file = self.file("move.json", json)?;
        let which = ["--reassignment-json-file", &file];
        let execute = ["--execute", "--throttle", "2000000"];
        let said = self.run(REASSIGNMENT, &[&execute[..], &which].concat())?;
        let expected = [
            "Warning: You must run --verify periodically, until the reassignment completes, to \
             ensure the throttle is removed.",
            "The inter-broker throttle limit was set to 2000000 B/s",
            "Successfully started partition reassignment for moved-0",
        ];
        self.checks.expect_contains("kafka-reassign-partitions --throttle", &expected, &said)?;
        let topic = ["--entity-type", "topics", "--entity-name", "moved", "--describe"];
        let said = self.run(CONFIGS, &topic)?;
        let expected = [
            "leader.replication.throttled.replicas=0:1,0:2 sensitive",
            "follower.replication.throttled.replicas=0:3 sensitive",
        ];
        let name = "the old and the new replica are throttled";
        self.checks.expect_contains(name, &expected, &said)?;
        let broker = ["--entity-type", "brokers", "--entity-name", "3", "--describe"];
        let said = self.run(CONFIGS, &broker)?;
        let expected = [
            "leader.replication.throttled.rate=2000000 sensitive",
            "follower.replication.throttled.rate=2000000 sensitive",
        ];
        self.checks.expect_contains("every broker has the rate", &expected, &said)?;
        let expected = "Status of partition reassignment: \
             Reassignment of partition moved-0 is completed. \
             Clearing broker-level throttles on brokers 1,2,3 \
             Clearing topic-level throttles on topic moved";
        let found = poll_until(expected, TIMEOUT, || {
            let said = self.run(REASSIGNMENT, &[&["--verify"], &which[..]].concat())?;
            Ok(collapse_whitespace(&said))
        });
        let name = "the throttle stays until the move is verified";
        self.checks.expect_equal(name, expected, found)?;
        let said = [self.run(CONFIGS, &topic)?, self.run(CONFIGS, &broker)?].concat();
        self.checks.expect_equal("then it is removed", false, said.contains("throttled"))?;
        let said = self.run(TOPICS, &["--describe", "--topic", "moved"])?;
        let expected = ["Replicas: 3,2\tIsr: "];
        self.checks.expect_contains("the replica has moved", &expected, &said)?;
        self.run(TOPICS, &["--delete", "--topic", "moved"])?;
        Ok(())
    }

    fn groups(&mut self) -> TaskResult {
        for protocol in ["classic", "consumer"] {
            let group = format!("console-{protocol}");
            let property = format!("group.protocol={protocol}");
            let read = ["--topic", "perf", "--group", &group, "--from-beginning"];
            let how = ["--max-messages", "600", "--timeout-ms", "30000"];
            let settings = ["--command-property", &property];
            let said = self.run(CONSUMER, &[&read[..], &how, &settings].concat())?;
            let expected = ["Processed a total of 600 messages"];
            let name = format!("a console consumer in a {protocol} group");
            self.checks.expect_contains(&name, &expected, &said)?;
            let said = self.run(GROUPS, &["--describe", "--group", &group])?;
            let row = find_row(&said, &group);
            let name = format!("kafka-consumer-groups describes an empty {protocol} group");
            self.checks.expect_equal(
                &name,
                format!("{group} perf 0 49600 50000 400 - - -"),
                row,
            )?;
            let said = self.run(GROUPS, &["--describe", "--group", &group, "--state"])?;
            let expected = ["Empty"];
            let name = format!("the state of a {protocol} group");
            self.checks.expect_contains(&name, &expected, &said)?;
            let said = self.run(GROUPS, &["--describe", "--group", &group, "--members"])?;
            let expected = ["has no active members"];
            let name = format!("a {protocol} group has no members");
            self.checks.expect_contains(&name, &expected, &said)?;
        }
        let said = self.run(GROUPS, &["--list"])?;
        let expected = ["console-classic", "console-consumer"];
        self.checks.expect_contains("kafka-consumer-groups lists", &expected, &said)?;
        let said = self.run(GROUPS, &["--list", "--state", "Empty", "--type", "consumer"])?;
        self.checks.expect_equal(
            "groups are listed by state and type",
            "console-consumer Consumer Empty",
            said.lines()
                .map(collapse_whitespace)
                .find(|row| row.starts_with("console"))
                .unwrap_or_default(),
        )?;
        let said = self.run(GROUPS, &["--list", "--state", "stable"])?;
        let name = "a group of another state is not listed";
        self.checks.expect_equal(name, false, said.contains("console"))?;
        let said = self.run(GROUPS, &["--describe", "--group", "nobody"])?;
        self.checks.expect_contains("an unknown group", &["GroupIdNotFoundException"], &said)
    }

    fn share_groups(&mut self) -> TaskResult {
        let group = "console-share";
        let setting = ["--add-config", "share.auto.offset.reset=earliest"];
        let changed = ["--alter", "--entity-type", "groups", "--entity-name", group];
        self.run(CONFIGS, &[&changed[..], &setting].concat())?;
        let read = ["--topic", "perf", "--group", group];
        let how = ["--max-messages", "600", "--timeout-ms", "30000"];
        let said = self.run(SHARE_CONSUMER, &[&read[..], &how].concat())?;
        let expected = ["Processed a total of 600 messages"];
        self.checks.expect_contains("a console share consumer", &expected, &said)?;
        let said = self.run(SHARE_GROUPS, &["--describe", "--group", group])?;
        let row = find_row(&said, group);
        let name = "kafka-share-groups tells what is left to do";
        self.checks.expect_equal(name, "400", row.split(' ').next_back().unwrap_or_default())?;
        let said = self.run(SHARE_GROUPS, &["--delete", "--group", group])?;
        self.checks.expect_contains("a share group is deleted", &["successful"], &said)
    }

    fn moved_offsets(&mut self) -> TaskResult {
        for group in ["console-classic", "console-consumer"] {
            let reset = ["--reset-offsets", "--group", group, "--topic", "perf"];
            for (how, expected) in [
                (&["--to-offset", "49700", "--dry-run"][..], "49700"),
                (&["--to-earliest", "--execute"], "49000"),
                (&["--shift-by", "10", "--execute"], "49010"),
                (&["--to-latest", "--execute"], "50000"),
                (&["--to-datetime", "2000-01-01T00:00:00.000", "--execute"], "49000"),
                (&["--to-offset", "1", "--execute"], "49000"),
                (&["--to-current", "--execute"], "49000"),
            ] {
                let said = self.run(GROUPS, &[&reset[..], how].concat())?;
                let name = format!("{group} is reset {}", how.join(" "));
                self.checks.expect_equal(
                    &name,
                    format!("{group} perf 0 {expected}"),
                    find_row(&said, group),
                )?;
            }
            let said = self.run(GROUPS, &["--describe", "--group", group, "--offsets"])?;
            let expected = format!("{group} perf 0 49000 50000 1000 - - -");
            let found = find_row(&said, group);
            self.checks.expect_equal("and described", expected, found)?;
            let delete = ["--delete-offsets", "--group", group, "--topic", "perf"];
            let said = self.run(GROUPS, &delete)?;
            let expected = ["Request succeeded for deleting offsets"];
            let name = format!("offsets of {group} are deleted");
            self.checks.expect_contains(&name, &expected, &said)?;
            let said = self.run(GROUPS, &["--delete", "--group", group])?;
            let expected = ["Deletion of requested consumer groups"];
            self.checks.expect_contains(&format!("{group} is deleted"), &expected, &said)?;
        }
        let said = self.run(GROUPS, &["--list"])?;
        self.checks.expect_equal("no group is left", "", said.trim())
    }

    fn transactions(&mut self) -> TaskResult {
        let load = ["--topic", "perf", "--num-records", "2000", "--record-size", "10"];
        let how = ["--throughput", "-1", "--transactional-id", "perf", "--transaction-duration-ms"];
        let said = self.run(PERFORMANCE, &[&load[..], &how, &["50"]].concat())?;
        let expected = ["2000 records"];
        self.checks.expect_contains(
            "kafka-producer-perf-test in transactions",
            &expected,
            &said,
        )?;
        let said = self.run(TRANSACTIONS, &["list"])?;
        let row = said
            .lines()
            .map(collapse_whitespace)
            .find(|row| row.starts_with("perf"))
            .unwrap_or_default();
        let state = row.split(' ').next_back().unwrap_or_default().to_owned();
        self.checks.expect_equal("kafka-transactions lists", "CompleteCommit", state)?;
        let said = self.run(TRANSACTIONS, &["describe", "--transactional-id", "perf"])?;
        let expected = ["CompleteCommit", "60000"];
        self.checks.expect_contains("kafka-transactions describes", &expected, &said)?;
        let which = ["--topic", "perf", "--partition", "0"];
        let said = self.run(TRANSACTIONS, &[&["describe-producers"][..], &which].concat())?;
        let expected = ["ProducerId", "CurrentTransactionStartOffset", "None"];
        self.checks.expect_contains("kafka-transactions describes producers", &expected, &said)?;
        let said = self.run(TRANSACTIONS, &["find-hanging", "--broker-id", "1"])?;
        let name = "kafka-transactions finds no hanging one";
        self.checks.expect_equal(name, 1, said.lines().count())?;
        let until = ["--timeout-ms", "3000", "--offset", "earliest"];
        let level = ["--isolation-level", "read_committed"];
        let said = self.run(CONSUMER, &[&which[..], &until, &level].concat())?;
        let expected = ["Processed a total of 3000 messages"];
        self.checks.expect_contains("a console consumer reads what is committed", &expected, &said)
    }

    fn cluster(&mut self) -> TaskResult {
        let said = self.run(QUORUM, &["describe", "--status"])?;
        let expected = ["LeaderId:  ", "MaxFollowerLag:  ", "CurrentObservers:       []"];
        self.checks.expect_contains("kafka-metadata-quorum shows the state", &expected, &said)?;
        let said = self.run(QUORUM, &["describe", "--replication"])?;
        let count =
            |role| said.lines().filter(|line| collapse_whitespace(line).ends_with(role)).count();
        let found = format!("{} and {}", count("Leader"), count("Follower"));
        let expected = format!("1 and {}", self.replication_factor - 1);
        self.checks.expect_equal("kafka-metadata-quorum shows voters", expected, found)?;
        let said = self.run(FEATURES, &["describe"])?;
        let expected = ["Feature: metadata.version", "FinalizedVersionLevel: 4.4-IV2"];
        self.checks.expect_contains("kafka-features describes", &expected, &said)?;
        let eligible =
            said.lines().map(collapse_whitespace).find(|line| line.contains("eligible.leader"));
        let eligible = eligible.unwrap_or_default();
        let expected = ["FinalizedVersionLevel: 1 "];
        let name = "leaders are eligible in a new cluster";
        self.checks.expect_contains(name, &expected, &eligible)?;
        let brokers = ["--entity-type", "brokers", "--entity-default", "--describe"];
        let said = self.run(CONFIGS, &brokers)?;
        // Only the files of the three nodes have the setting.
        if self.replication_factor > 1 {
            let expected = ["DYNAMIC_DEFAULT_BROKER_CONFIG:min.insync.replicas="];
            let name = "the default of min.insync.replicas is set";
            self.checks.expect_contains(name, &expected, &said)?;
        }
        let said =
            self.run_expecting_failure(FEATURES, &["upgrade", "--feature", "metadata.version=99"])?;
        self.checks.expect_contains("kafka-features refuses", &["Could not upgrade"], &said)?;
        let said = self.run(FEATURES, &["downgrade", "--feature", "group.version=0"])?;
        let expected = ["group.version was downgraded to 0."];
        self.checks.expect_contains("kafka-features downgrades", &expected, &said)?;
        let said = self.run(FEATURES, &["upgrade", "--feature", "group.version=1"])?;
        let expected = ["group.version was upgraded to 1."];
        self.checks.expect_contains("kafka-features upgrades", &expected, &said)?;
        let said = self.cluster_tool("cluster-id", &[])?;
        self.checks.expect_contains("kafka-cluster knows the id", &["Cluster ID: "], &said)?;
        let said = self.cluster_tool("list-endpoints", &[])?;
        let listed =
            said.lines().map(collapse_whitespace).filter(|line| line.ends_with(" unfenced broker"));
        let name = "kafka-cluster lists all endpoints";
        self.checks.expect_equal(name, self.replication_factor, listed.count())?;
        let said = self.run(API_VERSIONS, &[])?;
        // The nodes of a cluster have racks (see `cluster`); a single node has none.
        let rack = if self.replication_factor == 1 { "null" } else { "RACK1" };
        let first = format!("(id: 1 rack: {rack} isFenced: false)");
        let expected =
            [first.as_str(), "Produce(0): 0 to 13 [usable: 13]", "Fetch(1): 4 to 18 [usable: 18]"];
        self.checks.expect_contains("kafka-broker-api-versions", &expected, &said)
    }

    fn elections(&mut self) -> TaskResult {
        let said = self.run(
            ELECTION,
            &["--election-type", "preferred", "--topic", "perf", "--partition", "0"],
        )?;
        // With several replicas, their new order has changed the preferred leader.
        let expected = match self.replication_factor {
            1 => "Valid replica already elected for partitions perf-0",
            _ => "perf-0",
        };
        self.checks.expect_contains("kafka-leader-election", &[expected], &said)?;
        let said = self.run(TOPICS, &["--describe", "--topic", "perf"])?;
        let leader = format!("Leader: {}\t", self.replication_factor);
        self.checks.expect_contains("the preferred replica leads", &[&leader], &said)?;
        self.run(ELECTION, &["--election-type", "preferred", "--all-topic-partitions"])?;
        self.checks.pass("kafka-leader-election of every partition");
        Ok(())
    }

    fn deletion(&mut self) -> TaskResult {
        self.run(TOPICS, &["--delete", "--topic", "events"])?;
        let said = self.run(TOPICS, &["--list"])?;
        self.checks.expect_equal("kafka-topics deletes", false, said.contains("events"))?;
        let said = self.run_expecting_failure(TOPICS, &["--delete", "--topic", "events"])?;
        self.checks.expect_contains("an unknown topic", &["Topic 'events' does not exist"], &said)
    }
}

/// Parses the replica count and the ISR size from a partition's line.
fn replica_and_isr_counts(line: &str) -> Option<Vec<usize>> {
    let count = |name: &str| {
        let list = line.split_once(name)?.1.split('\t').next()?;
        Some(list.split(',').count())
    };
    ["Replicas: ", "Isr: "].map(count).into_iter().collect()
}

/// Writes a file that a tool reads, and returns its path.
pub(super) fn write_file(directory: &Path, name: &str, text: &str) -> TaskResult<String> {
    let path = directory.join(name).display().to_string();
    std::fs::write(&path, text).map_err(TaskError::context(format!("cannot write {path}")))?;
    Ok(path)
}

/// Joins the words of a line with single spaces.
pub(super) fn collapse_whitespace(line: &str) -> String {
    line.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Returns the first row of a table for this group.
pub(super) fn find_row(table: &str, group: &str) -> String {
    table
        .lines()
        .map(collapse_whitespace)
        .find(|row| row.split(' ').next() == Some(group))
        .unwrap_or_default()
}
