//! Suites `client` and `client-groups`: Milena's own client and command line.
//!
//! They run against Milena and Apache Kafka.

use std::time::Duration;

use milena_programs::check::{CheckReporter, TaskResult};
use milena_programs::environment::TestEnvironment;
use milena_programs::program::{ExternalProgram, ProgramOutput};

use super::records::CODECS;
use super::server::TestTarget;

/// How long a command may take.
const LIMIT: Duration = Duration::from_secs(60);
/// How long the program for groups and transactions may take. Rebalances wait for heartbeats.
const GROUPS_LIMIT: Duration = Duration::from_secs(400);
/// How long its build may take.
const BUILD_LIMIT: Duration = Duration::from_secs(600);

pub fn run(target: TestTarget<'_>, checks: &mut CheckReporter) -> TaskResult {
    let server = target.start("client")?;
    let mut session = CliSession { place: target.place, address: server.address(), checks };
    session.topics()?;
    session.records()?;
    session.positions()?;
    session.rejections()?;
    session.groups()?;
    session.transactions()?;
    session.cluster()?;
    session.measurements()?;
    session.deletion()
}

/// Runs groups and transactions of the client through a program, since no command covers them.
pub fn groups(target: TestTarget<'_>, checks: &mut CheckReporter) -> TaskResult {
    let cargo = || ExternalProgram::new("cargo", BUILD_LIMIT).current_dir(&target.place.root);
    let example = ["--quiet", "--workspace", "--example", "groups_and_transactions"];
    cargo().arg("build").args(example).run_for_stdout()?;
    let server = target.start("client-groups")?;
    let program = target.place.root.join("target/debug/examples/groups_and_transactions");
    ExternalProgram::new(program, GROUPS_LIMIT).arg(server.address()).run_checks(checks)
}

struct CliSession<'s> {
    place: &'s TestEnvironment,
    address: &'s str,
    checks: &'s mut CheckReporter,
}

impl CliSession<'_> {
    fn run_command(&self, line: &str, input: &str) -> TaskResult<ProgramOutput> {
        ExternalProgram::new(&self.place.binary, LIMIT)
            .args(line.split_whitespace())
            .env("MILENA_BOOTSTRAP", self.address)
            .output_with_input(input)
    }

    /// Runs a command that must succeed; returns its output.
    fn run_ok(&self, line: &str) -> TaskResult<String> {
        self.run_ok_with_input(line, "")
    }

    fn run_ok_with_input(&self, line: &str, input: &str) -> TaskResult<String> {
        let words = self.run_command(line, input)?;
        Ok(words.succeeded(&format!("milena {line}"))?.stdout)
    }

    /// Runs a command that must fail; returns its error message.
    fn run_expecting_error(&self, line: &str, input: &str) -> TaskResult<String> {
        let words = self.run_command(line, input)?;
        Ok(words.failed(&format!("milena {line}"))?.stderr)
    }

    fn topics(&mut self) -> TaskResult {
        let said = self.run_ok("topic create events -p 3 -c retention.ms=600000")?;
        self.checks.expect_contains("a topic is created", &["events", "3 partitions"], &said)?;
        let said = self.run_ok("topic list")?;
        self.checks.expect_contains("topics are listed", &["events"], &said)?;
        let said = self.run_ok("topic describe events")?;
        self.checks.expect_contains("a topic is described", &["retention.ms", "600000"], &said)?;
        self.run_ok("topic alter events -p 5 --set max.message.bytes=70000 --unset retention.ms")?;
        let said = self.run_ok("topic describe events")?;
        let expected = ["max.message.bytes", "70000"];
        self.checks.expect_contains("a topic is altered", &expected, &said)?;
        self.checks.expect_equal("a setting is removed", false, said.contains("600000"))?;
        let said = self.run_ok("topic describe events --json")?;
        let name = "it has more partitions";
        self.checks.expect_equal(name, 5, said.matches("\"leader\"").count())?;
        let said = self.run_expecting_error("topic create events", "")?;
        self.checks.expect_contains("a topic exists", &["--if-not-exists"], &said)
    }

    fn records(&mut self) -> TaskResult {
        self.run_ok("topic create records")?;
        for codec in CODECS {
            let line = format!("topic produce records -K : -H codec={codec} -z {codec}");
            self.run_ok_with_input(&line, "k:v\nplain\n")?;
        }
        self.run_ok_with_input("topic produce records -K : -Z --acks leader", ":\n")?;
        let said = self.run_ok("topic consume records -e -Z -f %o|%k|%s|%h\\n")?;
        let mut expected = String::new();
        for (at, codec) in CODECS.iter().enumerate() {
            let first = 2 * at;
            expected += &format!("{first}|k|v|codec={codec}\n");
            expected += &format!("{}|NULL|plain|codec={codec}\n", first + 1);
        }
        expected += "10|NULL|NULL|\n";
        self.checks.expect_equal("records come back through every codec", expected, said)?;
        let many: String = (0..20_000).map(|number| format!("{number}\n")).collect();
        for codec in CODECS {
            let name = format!("many-{codec}");
            self.run_ok_with_input(&format!("topic produce {name} -z {codec}"), &many)?;
            let said = self.run_ok(&format!("topic consume {name} -e"))?;
            let name = format!("20,000 records through {codec}");
            self.checks.expect_equal(&name, true, said == many)?;
        }
        Ok(())
    }

    fn positions(&mut self) -> TaskResult {
        for (position, expected) in [
            ("-o beginning -c 2", "0,1,"),
            ("-o 8 -e", "8,9,10,"),
            ("-o -1 -e", "10,"),
            ("-o s@1 -c 1", "0,"),
            ("-o s@99999999999999 -e", ""),
            ("-o e@1 -o beginning", ""),
        ] {
            let said = self.run_ok(&format!("topic consume records {position} -f %o,"))?;
            self.checks.expect_equal(&format!("consume {position}"), expected, said)?;
        }
        let said = self.run_ok("topic trim records --before-time 1 --json")?;
        let expected = ["\"first_offset\": 0"];
        self.checks.expect_contains("no record is older than the time", &expected, &said)?;
        self.run_ok("topic trim records --before 9")?;
        let said = self.run_ok("topic consume records -e -f %o,")?;
        self.checks.expect_equal("trim removes records before an offset", "9,10,", said)?;
        let said = self.run_expecting_error("topic consume records -o 3 -e", "")?;
        let expected = ["milena topic describe"];
        self.checks.expect_contains("an offset that was trimmed is refused", &expected, &said)?;
        let said = self.run_ok("topic trim records --before-time 0s --json")?;
        let expected = ["\"first_offset\": 11"];
        self.checks.expect_contains("all records are older than the time", &expected, &said)?;
        self.run_ok_with_input("topic produce records", "one more\n")?;
        let said = self.run_ok("topic trim records --all --json")?;
        self.checks.expect_contains("trim removes all records", &["\"first_offset\": 12"], &said)
    }

    fn rejections(&mut self) -> TaskResult {
        self.run_ok("topic create narrow -c max.message.bytes=1000")?;
        let records = (0..60).map(|number| "x".repeat(if number % 3 == 0 { 2000 } else { 5 }));
        let input: String = records.map(|record| record + "\n").collect();
        let said = self.run_expecting_error("topic produce narrow", &input)?;
        let expected = ["milena: record 1: ", "40 written, 20 rejected"];
        self.checks.expect_contains("only the record that is too large fails", &expected, &said)?;
        let said = self.run_ok("topic consume narrow -e")?;
        self.checks.expect_equal("all others were written", 40, said.lines().count())?;
        let said = self.run_expecting_error("topic consume nowhere", "")?;
        self.checks.expect_contains("a topic is missing", &["milena topic list"], &said)
    }

    fn groups(&mut self) -> TaskResult {
        self.run_ok("topic create grouped")?;
        self.run_ok_with_input("topic produce grouped", "1\n2\n3\n")?;
        let said = self.run_ok("topic consume grouped --group readers -c 2")?;
        self.checks.expect_equal("a group reads as many records as asked for", "1\n2\n", said)?;
        let said = self.run_ok("topic consume grouped --group readers -e")?;
        self.checks.expect_equal("it continues at its offset", "3\n", said)?;
        let said = self.run_ok("group describe readers")?;
        let expected = ["readers: Empty", "lag 0 records"];
        self.checks.expect_contains("it is described", &expected, &said)?;
        self.run_ok("group seek readers --topic grouped --to 1")?;
        let said = self.run_ok("topic consume grouped --group readers -e")?;
        self.checks.expect_equal("it continues at the offset that was set", "2\n3\n", said)?;
        let said = self.run_ok("group delete readers")?;
        self.checks.expect_contains("it is deleted", &["readers deleted"], &said)
    }

    fn transactions(&mut self) -> TaskResult {
        let said = self.run_ok("txn list")?;
        self.checks.expect_contains("there are no transactions", &["`transactional.id`"], &said)?;
        let said = self.run_expecting_error("txn describe copier", "")?;
        let expected = ["milena txn list"];
        self.checks.expect_contains("a transactional id is missing", &expected, &said)?;
        let said = self.run_ok("txn list --hanging --open-for 0")?;
        self.checks.expect_contains("no transaction hangs", &["no hanging transactions"], &said)
    }

    fn cluster(&mut self) -> TaskResult {
        let said = self.run_ok("cluster info")?;
        let addresses: Vec<&str> = self.address.split(',').collect();
        self.checks.expect_contains("all brokers are listed", &addresses, &said)?;
        let expected = ["metadata.version"];
        self.checks.expect_contains("with the features of the cluster", &expected, &said)?;
        let said = self.run_ok("cluster info --json")?;
        let expected = ["\"leaderless_partitions\": 0"];
        self.checks.expect_contains("every partition has a leader", &expected, &said)?;
        let said = self.run_ok("cluster leaders elect")?;
        let expected = ["preferred leader"];
        self.checks.expect_contains(
            "every partition has its preferred leader",
            &expected,
            &said,
        )?;
        self.run_ok("cluster config set log.cleaner.threads=2")?;
        let said = self.run_ok("cluster config get log.cleaner.threads")?;
        self.checks.expect_contains("brokers are configured", &["2", "for all brokers"], &said)?;
        self.run_ok("cluster config unset log.cleaner.threads")?;
        let said = self.run_ok("cluster features downgrade transaction.version=1 --dry-run")?;
        self.checks.expect_contains("feature levels could change", &["from level 2 to 1"], &said)
    }

    fn measurements(&mut self) -> TaskResult {
        let said = self.run_ok("bench produce -t load --seconds 0.5 --rate 1000 -p 3 --json")?;
        self.checks.expect_contains("bench produce", &["\"failed\": 0"], &said)?;
        let said = self.run_ok("bench produce -t load --seconds 0.2 --prepared 10 --json")?;
        self.checks.expect_contains("bench produce --prepared", &["\"failed\": 0"], &said)?;
        let said = self.run_ok("bench consume -t load --seconds 10 --once --json")?;
        self.checks.expect_contains("bench consume", &["\"failed\": 0"], &said)?;
        let said = self.run_ok("bench latency -t load --seconds 0.5 --rate 200 --json")?;
        self.checks.expect_contains("bench latency", &["\"count\": 100", "\"failed\": 0"], &said)
    }

    fn deletion(&mut self) -> TaskResult {
        let said = self.run_ok("topic delete events records")?;
        let expected = ["events deleted", "records deleted"];
        self.checks.expect_contains("topics are deleted", &expected, &said)
    }
}
