//! The command line against a real broker process, as people and scripts use it.

use std::io::{Read as _, Write};
use std::path::Path;
use std::process::{Command, Output, Stdio};

use milena_harness::group_client::{init_producer, write_in_open_transaction};
use milena_harness::milena;
use milena_harness::process::Process;
use milena_harness::process::broker::{batch, batch_with, now_ms, produce, until};
use milena_protocol::record::{BatchOptions, Compression};
use serde_json::{Value, json};

struct CliFixture {
    directory: tempfile::TempDir,
    broker: Process,
}

impl CliFixture {
    fn start() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let broker = Process::start(directory.path(), &[]);
        Self { directory, broker }
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(milena());
        command.args(line.split_whitespace()).env("MILENA_BOOTSTRAP", &self.broker.address);
        command.stdin(Stdio::null());
        command
    }

    fn run(&self, line: &str) -> Output {
        self.command(line).output().expect("the binary runs")
    }

    /// Runs a command that must succeed, and returns its stdout.
    fn out(&self, line: &str) -> String {
        reported(self.run(line), line)
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.out(line)).expect("JSON")
    }

    /// Runs a command that must fail, and returns its stderr.
    fn error(&self, line: &str) -> String {
        let output = self.run(line);
        assert!(!output.status.success(), "{line} worked");
        String::from_utf8(output.stderr).unwrap()
    }

    /// Runs a command that must succeed with this input, and returns its stdout.
    fn fed(&self, line: &str, input: &str) -> String {
        reported(self.run_fed(line, input), line)
    }

    fn run_fed(&self, line: &str, input: &str) -> Output {
        let mut command = self.command(line);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("the binary runs");
        child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        child.wait_with_output().unwrap()
    }

    fn file(&self, path: &str) -> String {
        self.directory.path().join(path).display().to_string()
    }
}

fn reported(output: Output, line: &str) -> String {
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{line}: {error}");
    String::from_utf8(output.stdout).unwrap()
}

/// Creates, changes and deletes topics, as from a terminal or a script.
#[test]
fn topics_live_and_die() {
    let shell = CliFixture::start();
    assert!(shell.out("topic list").contains("there are no topics"));
    let made = shell.json("topic create a b -p 2 -c retention.ms=60000000 --json");
    assert_eq!(made[0]["partitions"], 2);
    assert_eq!(made[1]["name"], "b");
    assert_eq!(shell.out("topic create a --if-not-exists"), "a already exists\n");
    assert_eq!(
        shell.out("topic create c --dry-run"),
        "c could be created: 1 partition, 1 replica each\n"
    );
    let list = shell.out("topic list");
    assert_eq!(
        list,
        "TOPIC  PARTITIONS  REPLICAS\na               2         1\nb               2         1\n"
    );
    shell.out("topic alter a --set retention.ms=7200000 --set cleanup.policy=delete -p 3");
    let described = shell.json("topic describe a --json");
    assert_eq!(described[0]["partitions"].as_array().unwrap().len(), 3);
    let configs = described[0]["configs"].as_array().unwrap();
    assert!(configs.iter().any(|one| one["name"] == "retention.ms" && one["value"] == "7200000"));
    shell.out("topic alter a --unset retention.ms");
    assert!(!shell.out("topic describe a").contains("retention.ms"));
    assert_eq!(
        shell.out("topic alter a b --set retention.ms=7200000"),
        "a: 1 setting changed\nb: 1 setting changed\n"
    );
    let rejected = shell.run("topic alter nowhere b --unset retention.ms");
    assert!(!rejected.status.success());
    assert_eq!(String::from_utf8_lossy(&rejected.stdout), "b: 1 setting changed\n");
    assert_eq!(
        shell.out("topic create d --replicas 1 --dry-run"),
        "d could be created: 1 partition, 1 replica each\n"
    );
    assert_eq!(shell.out("topic delete a"), "a deleted\n");
    assert_eq!(shell.out("topic delete a --if-exists"), "a did not exist\n");
    assert_eq!(shell.json("topic list --json").as_array().unwrap().len(), 1);
}

#[test]
fn records_go_in_and_come_out() {
    let shell = CliFixture::start();
    shell.out("topic create t -p 1");
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
        shell.fed(&format!("topic produce t -K : -H from={codec} -z {codec}"), "k:v\nplain\n");
    }
    assert_eq!(shell.fed("topic produce t -Z -K : -v", ":\n"), "partition 0 offset 10\n");
    let all = shell.out("topic consume t -e -Z -f %o|%k|%s|%h|%p|%t\\n");
    let lines: Vec<&str> = all.lines().collect();
    assert_eq!(lines.len(), 11);
    assert_eq!(lines[0], "0|k|v|from=none|0|t");
    assert_eq!(lines[9], "9|NULL|plain|from=zstd|0|t");
    assert_eq!(lines[10], "10|NULL|NULL||0|t");
    assert_eq!(shell.out("topic consume t -c 2"), "v\nplain\n");
    assert_eq!(shell.out("topic consume t -o -1 -e -Z"), "NULL\n");
    assert_eq!(shell.out("topic consume t -o 8 -e -f %o,"), "8,9,10,");
    let record: Value = serde_json::from_str(&shell.out("topic consume t -c 1 --json")).unwrap();
    assert_eq!(record["payload"], "v");
    assert_eq!(record["headers"], serde_json::json!(["from", "none"]));
    // A time in the far future: no record is that young, and all are older.
    assert_eq!(shell.out("topic consume t -o s@99999999999999 -e"), "");
    assert_eq!(shell.out("topic consume t -o e@1 -o beginning"), "");
    assert!(shell.error("topic trim t -p 1 --all").contains("there is no partition 1"));
    let first = &shell.json("topic trim t --before-time 1 --json")["partitions"][0]["first_offset"];
    assert_eq!(first, 0, "no record is that old");
    shell.out("topic trim t --before 9");
    assert_eq!(shell.out("topic consume t -e -f %o,"), "9,10,");
    let late = shell.json("topic trim t --before-time 99999999999999 --json");
    assert_eq!(late["partitions"][0]["first_offset"], 11);
    shell.fed("topic produce t", "one more\n");
    assert_eq!(shell.json("topic trim t --all --json")["partitions"][0]["first_offset"], 12);
}

/// One oversized record must not fail the records after it, and the user must learn which were
/// written.
#[test]
fn a_record_that_is_rejected_stops_no_other() {
    let shell = CliFixture::start();
    shell.out("topic create t -c max.message.bytes=1000");
    let lines: Vec<String> =
        (0..60).map(|number| "x".repeat(if number % 3 == 0 { 2000 } else { 5 })).collect();
    let endless = "y".repeat(3 << 20);
    let input = format!("{}\n{endless}\nlast\n", lines.join("\n"));
    let output = shell.run_fed("topic produce t", &input);
    assert_eq!(output.status.code(), Some(1));
    let text = String::from_utf8(output.stderr).unwrap();
    assert!(text.contains("milena: record 1: "), "{text}");
    assert!(text.contains("41 written, 21 rejected"), "{text}");
    assert!(text.lines().count() < 20, "{text}");
    let read = shell.out("topic consume t -e");
    assert_eq!(read.lines().count(), 41);
    assert!(read.ends_with("last\n"));
}

/// A group's offsets are set to exactly the requested position.
#[test]
fn groups_are_moved_and_forgotten() {
    let shell = CliFixture::start();
    assert!(shell.out("group list").contains("there are no groups"));
    shell.out("topic create t -p 2");
    shell.fed("topic produce t -p 0", "a\nb\nc\n");
    shell.out("group seek readers --topic t --to beginning");
    let group = shell.json("group describe readers --json");
    assert_eq!(group["state"], "Empty");
    assert_eq!(group["partitions"][0]["lag"], 3);
    assert_eq!(group["partitions"][1]["lag"], 0);
    assert_eq!(group["partitions"][1]["lag_seconds"], 0.0);
    let output = shell.out("group seek readers --topic t -p 0 --to 2 --dry-run");
    assert!(output.contains("nothing was changed"), "{output}");
    assert_eq!(shell.json("group describe readers --json")["partitions"][0]["lag"], 3);
    shell.out("group seek readers --topic t -p 0 --to 2");
    assert_eq!(shell.json("group describe readers --json")["partitions"][0]["lag"], 1);
    for (place, lag) in
        [("--by -1", 2), ("--by 9", 0), ("--ago 1h", 3), ("--to @2999-01-01T00:00:00Z", 0)]
    {
        shell.out(&format!("group seek readers --topic t {place}"));
        let group = shell.json("group describe readers --json");
        let lags = [0, 1].map(|index| group["partitions"][index]["lag"].clone());
        assert_eq!(lags, [json!(lag), json!(0)], "{place}");
    }
    let rejected = shell.error("group seek others --topic t --by 1");
    assert!(rejected.contains("the group has no offset in t-0"), "{rejected}");
    assert!(shell.out("group list").contains("readers"));
    assert_eq!(shell.out("group delete readers"), "readers deleted\n");
    assert_eq!(shell.json("group list --json").as_array().unwrap().len(), 0);
}

/// A queue can be set up before its first member joins, without Apache Kafka's tools.
#[test]
fn a_share_group_is_prepared() {
    let shell = CliFixture::start();
    shell.out("topic create t");
    shell.fed("topic produce t", "a\nb\n");
    shell.out("group seek workers --share --topic t --to 1");
    assert_eq!(shell.out("topic consume t --share workers -c 1"), "b\n");
    let limit = || {
        let all = shell.json("group config workers --json");
        let is_limit = |it: &&Value| it["name"] == "share.delivery.count.limit";
        let found = all.as_array().unwrap().iter().find(is_limit).unwrap().clone();
        (found["value"].clone(), found["source"].clone())
    };
    shell.out("group config workers --set share.delivery.count.limit=3");
    assert_eq!(limit(), (json!("3"), json!("group")));
    shell.out("group config workers --unset share.delivery.count.limit");
    assert_eq!(limit().0, "5");
    assert!(shell.error("group config workers --set share.delivery=3").contains("share.delivery"));
}

/// Ignoring options before `serve` would start a broker without its file, in its own cluster, or in
/// plaintext.
#[test]
fn options_count_before_the_command_too() {
    let shell = CliFixture::start();
    let (data, missing) = (shell.file("other"), shell.file("missing.properties"));
    let own = format!("--set log.dirs={data} --set listeners=PLAINTEXT://127.0.0.1:0");
    // A repeated option takes a different path through the parsers.
    for twice in ["", "--log-level off"] {
        let line = format!("{twice} --config {missing} serve {own} --set http.listeners= {twice}");
        assert!(shell.error(&line).contains("missing.properties"), "{line}");
    }
    let explained = shell.out("--set num.partitions=77 config explain num.partitions");
    assert!(explained.contains("77"), "{explained}");
    let watch = shell.command("--secure watch -- true").env("MILENA_SECURE", "false").output();
    assert!(String::from_utf8_lossy(&watch.unwrap().stderr).contains("to its own command"));
}

/// A stuck group must not look as if it lagged only slightly, and a group with only transaction
/// markers left must not look stuck.
#[test]
fn consumer_lag_is_reported_in_time() {
    const HOUR_MS: i64 = 3_600_000;
    let shell = CliFixture::start();
    let mut connection = shell.broker.connect();
    shell.out("topic create t");
    let now = now_ms();
    let times = [5, 4, 3].map(|hours| now - hours * HOUR_MS);
    let zstd = BatchOptions { compression: Compression::Zstd, ..Default::default() };
    produce(&mut connection, "t", batch(&times[..1]), -1);
    produce(&mut connection, "t", batch_with(zstd, &times[1..]), -1);
    write_in_open_transaction(&mut connection, "transaction", "t", now - 2 * HOUR_MS);
    // The returning producer aborts its open transaction, so a marker is the last entry of the log.
    init_producer(&mut connection, "transaction");
    let behind = || {
        let before = now_ms();
        let lag = shell.json("group describe readers --json")["partitions"][0].take();
        (lag, before, now_ms())
    };
    for (offset, hours) in [(0, 5), (1, 4), (2, 3), (3, 2)] {
        shell.out(&format!("group seek readers --topic t --to {offset}"));
        let (lag, before, after) = behind();
        let bounds = [before, after].map(|at| (at - now + hours * HOUR_MS) as f64 / 1000.0);
        let seconds = lag["lag_seconds"].as_f64().expect("a number");
        assert!(bounds[0] <= seconds && seconds <= bounds[1], "{seconds} is not in {bounds:?}");
        assert_eq!(lag["lag"], 5 - offset);
        let output = shell.out("group describe readers");
        let displayed = format!("{hours} h");
        assert!(output.lines().next().is_some_and(|line| line.contains(&displayed)), "{output}");
    }
    shell.out("group seek readers --topic t --to 4");
    let (lag, ..) = behind();
    assert_eq!((&lag["lag"], &lag["lag_seconds"]), (&json!(0), &json!(0.0)));
    assert_eq!(shell.json("group list --json")[0]["lag"], 0);
    // Deleted records are not part of the lag.
    shell.out("group seek readers --topic t --to 0");
    shell.out("topic trim t -p 0 --before 2");
    assert_eq!(behind().0["lag"], 3);
}

#[test]
fn errors_say_what_to_do() {
    let shell = CliFixture::start();
    shell.out("topic create t");
    for (line, expected) in [
        ("topic create t", "--if-not-exists"),
        ("topic create x -c no.such.key=1", "milena config explain"),
        ("topic describe nowhere", "milena topic list"),
        ("topic consume nowhere", "milena topic list"),
        ("topic consume t -p 7", "there is no partition 7"),
        ("topic consume t -o soon", "beginning, end, OFFSET"),
        ("topic consume t -f %z", "unknown placeholder %z"),
        ("topic consume t -o 100 -e", "milena topic describe"),
        ("topic produce t -z brotli", "none, gzip, snappy, lz4 or zstd"),
        ("topic alter t --set nonsense", "KEY=VALUE"),
        ("topic list -b 127.0.0.1:1 --timeout 1", "run `milena` to start one"),
        ("topic list -b nowhere:port", "HOST:PORT"),
        ("log dump photo.jpg", ".timeindex"),
    ] {
        let error = shell.error(line);
        assert!(error.contains(expected), "{line}: {error}");
    }
}

/// Returns every command whose name starts with these words, as listed by `--help`.
fn commands(shell: &CliFixture, words: &str) -> Vec<String> {
    let help = shell.out(&format!("{words} --help"));
    let listed = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    let named = listed.take_while(|line| !line.is_empty()).filter_map(|line| {
        // Continuation lines are indented further.
        let line = line.strip_prefix("  ").filter(|line| !line.starts_with(' '))?;
        line.split_whitespace().next().filter(|name| *name != "help")
    });
    let below = named.flat_map(|name| commands(shell, format!("{words} {name}").trim()));
    std::iter::once(words.to_owned()).chain(below).collect()
}

#[test]
fn every_command_has_an_example_and_fits_the_terminal() {
    let shell = CliFixture::start();
    let all = commands(&shell, "");
    assert!(all.len() > 40 && all.contains(&"cluster leaders move".to_owned()), "{all:?}");
    for words in &all {
        let line = format!("{words} --help");
        let output = shell.command(&line).env("COLUMNS", "70").output().expect("the binary runs");
        let help = reported(output, &line);
        let is_family = help.contains("\nCommands:") && !words.is_empty();
        assert!(is_family || help.contains("\nExample"), "{words} has no example: {help}");
        let prose = help.lines().filter(|line| !line.contains("milena "));
        let widest = prose.map(|line| line.chars().count()).max().unwrap_or(0);
        assert!(widest <= 70, "{words}: a line of {widest}: {help}");
    }
}

/// Scripts can distinguish an error in their own arguments from a cluster problem.
#[test]
fn exit_codes_indicate_what_failed() {
    let shell = CliFixture::start();
    shell.out("topic create a b");
    for (line, code) in [
        ("topic list", 0),
        ("topic describe nowhere", 1),
        ("topic list -b 127.0.0.1:1", 1),
        ("cluster health --brokers 2", 1),
        ("cluster leaders elect a b -p 0", 2),
        ("topic consume a --group g -o 7", 2),
        ("topic list -b a:b", 2),
        ("topic create", 2),
        ("no-such-command", 2),
    ] {
        assert_eq!(shell.run(line).status.code(), Some(code), "{line}");
    }
}

/// Piping into `head` must not cause a panic or an error.
#[test]
fn a_reader_that_wants_no_more_is_no_failure() {
    let shell = CliFixture::start();
    shell.out("topic create t -p 2");
    shell.fed("topic produce t", "a\nb\n");
    shell.out("group seek readers --topic t --to beginning");
    let segment = shell.file("t-0/00000000000000000000.log");
    let closed = || std::io::pipe().expect("a pipe").1;
    for line in [
        "--help",
        "topic list",
        "topic list --json",
        "topic describe t",
        "topic consume t -e",
        "topic consume t -e --group readers",
        "topic trim t --before 0",
        "topic create more",
        "topic alter more --replicas 1",
        "topic delete more",
        "group list",
        "group describe readers",
        "group delete readers",
        "txn list",
        "cluster info",
        "cluster health",
        "cluster leaders",
        "cluster features",
        "cluster config list",
        "cluster voters",
        "config explain",
        "config explain num.partitions",
        "bench produce --seconds 0.1",
        &format!("log dump --records {segment}"),
    ] {
        let output = shell.command(line).stdout(closed()).output().expect("the binary runs");
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!((output.status.code(), &*said), (Some(0), ""), "{line}");
        let both = shell.command(line).stdout(closed()).stderr(closed()).status();
        let code = both.expect("the binary runs").code();
        assert!(matches!(code, Some(0 | 1)), "{line} ended with {code:?}");
    }
    let failing = shell.command("topic describe nowhere").stderr(closed()).status();
    assert_eq!(failing.expect("the binary runs").code(), Some(1));
}

/// Also checks that the operator sees when one broker keeps its own value.
#[test]
fn settings_of_brokers_are_changed_while_they_run() {
    let shell = CliFixture::start();
    let threads = "cluster config get log.cleaner.threads";
    assert!(shell.out(threads).contains("default"), "it is not set");
    assert_eq!(
        shell.out("cluster config set log.cleaner.threads=2 log.retention.ms=7200000"),
        "all brokers: 2 settings changed\n"
    );
    until("the broker has it", || {
        let output = shell.json(&format!("{threads} --json"));
        output[0]["value"] == "2" && output[0]["source"] == "all brokers"
    });
    shell.out("cluster config set log.cleaner.threads=3 --broker 1");
    until("the broker has its own", || {
        shell.json(&format!("{threads} --json"))[0]["source"] == "broker"
    });
    let output = shell.out("cluster config set log.cleaner.threads=4");
    assert!(output.contains("broker 1 keeps its override log.cleaner.threads = 3"), "{output}");
    shell.out("cluster config unset log.cleaner.threads --broker 1");
    until("the value for all brokers applies", || {
        shell.json(&format!("{threads} --json"))[0]["value"] == "4"
    });
    let listed = shell.out("cluster config list");
    assert!(listed.contains("log.dirs") && listed.contains("at start"), "{listed}");
    for (line, expected) in [
        ("cluster config set num.partitions=0", "milena config explain"),
        (
            "cluster config set log.cleaner.threads=2 --broker 9",
            "there is no broker 9; the brokers are 1",
        ),
        ("cluster config get no.such.key", "milena cluster config list --all"),
        ("cluster config set nonsense", "KEY=VALUE"),
    ] {
        let error = shell.error(line);
        assert!(error.contains(expected), "{line}: {error}");
    }
}

#[test]
fn levels_of_loggers_are_changed_while_a_broker_runs() {
    const REPLICAS: &str = "milena_broker::replicas";
    let shell = CliFixture::start();
    let level = || {
        let loggers = shell.json("cluster loggers --json");
        let loggers = loggers.as_array().unwrap();
        assert!(loggers.len() > 10, "{loggers:?}");
        loggers.iter().find(|one| one["name"] == REPLICAS).unwrap()["level"].clone()
    };
    let before = level();
    let reported = shell.out("cluster loggers set milena_broker::replicas=trace --broker 1");
    assert_eq!(
        reported,
        "LOGGER                   LEVEL  BROKERS\nmilena_broker::replicas  TRACE  1\n"
    );
    assert_eq!(level(), "TRACE");
    shell.out("cluster loggers unset milena_broker::replicas");
    assert_eq!(level(), before);
    for (line, expected) in [
        ("cluster loggers set replicas=debug", "milena cluster loggers"),
        ("cluster loggers set root=loud", "DEBUG, ERROR"),
        ("cluster loggers --broker 7", "there is no broker 7; the brokers are 1"),
    ] {
        let error = shell.error(line);
        assert!(error.contains(expected), "{line}: {error}");
    }
}

#[test]
fn feature_levels_go_up_and_down() {
    let shell = CliFixture::start();
    let level = |name: &str| {
        let reported = shell.json("cluster features --json");
        let found = reported.as_array().unwrap().iter().find(|one| one["name"] == name).cloned();
        found.expect("a feature")["finalized"].as_i64()
    };
    assert_eq!(level("transaction.version"), Some(2));
    let lower = "cluster features downgrade transaction.version=1";
    let could = shell.out(&format!("{lower} --dry-run"));
    assert_eq!(could, "transaction.version could be changed from level 2 to 1\n");
    assert_eq!(level("transaction.version"), Some(2));
    assert_eq!(shell.out(lower), "transaction.version changed from level 2 to 1\n");
    until("it holds", || level("transaction.version") == Some(1));
    let rejected = shell.error("cluster features upgrade transaction.version=9");
    assert!(rejected.contains("milena cluster features"), "{rejected}");
    assert!(shell.out("cluster features upgrade --all").contains("from level 1 to 2"));
    until("the level is back", || level("transaction.version") == Some(2));
}

/// The output lists the brokers and the leaders.
#[test]
fn the_cluster_is_reported() {
    let shell = CliFixture::start();
    shell.out("topic create t -p 3");
    let output = shell.json("cluster info --json");
    assert_eq!(output["brokers"][0]["leaders"], 3);
    assert_eq!(output["leaderless_partitions"], 0);
    assert_eq!(output["quorum"]["voters"].as_array().unwrap().len(), 1);
    let text = shell.out("cluster info");
    assert!(text.contains("metadata.version") && text.contains(&shell.broker.address), "{text}");
}

/// Log files can be inspected without a broker, and damage is reported.
#[test]
fn files_of_logs_are_displayed() {
    let shell = CliFixture::start();
    shell.out("topic create t");
    shell.fed("topic produce t -K =", "key=value\n");
    let segment = shell.file("t-0/00000000000000000000.log");
    let dumped = shell.out(&format!("log dump {segment} --records"));
    for expected in ["codec none", "producer_id ", "crc ok", "key key", "value value", "zeros"] {
        assert!(dumped.contains(expected), "{expected}: {dumped}");
    }
    let lines = shell.out(&format!("log dump {segment} --json"));
    let batch: Value = serde_json::from_str(lines.lines().next().unwrap()).unwrap();
    assert_eq!(batch["records"], 1);
    let metadata = shell.file("__cluster_metadata-0/00000000000000000000.log");
    let dumped = shell.out(&format!("log dump {metadata} --records"));
    assert!(dumped.contains("LeaderChange") && dumped.contains("TopicRecord"), "{dumped}");
    let epochs = shell.file("__cluster_metadata-0/quorum-state");
    assert!(shell.out(&format!("log dump {epochs}")).contains("leaderEpoch"));

    let damaged = shell.file("00000000000000000000.log");
    let mut bytes = std::fs::read(Path::new(&segment)).unwrap();
    bytes[70] ^= 1;
    std::fs::write(&damaged, bytes).unwrap();
    let output = shell.run(&format!("log dump {damaged}"));
    assert!(!output.status.success());
    assert!(String::from_utf8_lossy(&output.stdout).contains("WRONG"));
}

/// A comparison succeeds, measures the right process, and deletes its topics.
#[test]
fn two_brokers_are_compared() {
    let (shell, other) = (CliFixture::start(), CliFixture::start());
    let (one, two) = (&shell.broker.address, &other.broker.address);
    let options =
        "--only single,steady-100,records-1k,transactions --rounds 1 --seconds 0.2 --warm-up 0";
    let reported = shell.json(&format!("bench compare {one} {two} {options} --json"));
    let loads = reported.as_array().unwrap();
    let names: Vec<_> = loads.iter().map(|load| load["load"].as_str().unwrap()).collect();
    assert_eq!(names, ["steady-100", "single", "records-1k", "transactions"]);
    for broker in loads.iter().flat_map(|load| load["brokers"].as_array().unwrap()) {
        let round = &broker["rounds"][0];
        let speed = round["MB/s"].as_f64().or(round["1/s"].as_f64());
        assert!(speed > Some(0.0) && round["p99.9 ms"].is_number(), "{broker}");
        let has_cpu_time = ["CPU s/GiB", "CPU µs each"].iter().any(|key| round[*key].is_number());
        assert!(has_cpu_time, "{broker}");
    }
    assert!(!shell.out("topic list").contains("milena-bench"));
    let brief = "--only single --rounds 1 --seconds 0.1 --warm-up 0";
    let table = shell.out(&format!("bench compare {one} {two} {brief}"));
    assert!(table.contains("×") && table.contains("BETTER"), "{table}");
    let rejected = shell.error(&format!("bench compare {one} {one}"));
    assert!(rejected.contains("belong to one cluster"), "{rejected}");
}

#[test]
fn a_failing_workload_does_not_lose_the_results_of_a_comparison() {
    let (shell, other) = (CliFixture::start(), CliFixture::start());
    let (one, two) = (&shell.broker.address, &other.broker.address);
    let (table, chart) = (shell.file("table.md"), shell.file("chart.svg"));
    let output = shell.run(&format!(
        "bench compare {one} {two} --names a|b,<c> --only single,java --java-producer /bin/false \
         --rounds 2 --warm-up 1 --seconds 0.05 --markdown {table} --chart {chart} --json"
    ));
    assert_eq!(output.status.code(), Some(1));
    let loads: Value = serde_json::from_slice(&output.stdout).unwrap();
    let (single, java) = (&loads[0]["brokers"][1], &loads[1]["brokers"][1]);
    assert_eq!(single["warm_up"].as_array().unwrap().len(), 1, "{single}");
    assert_eq!(single["rounds"].as_array().unwrap().len(), 2, "{single}");
    assert!(single["summary"]["1/s"]["max"].is_number(), "{single}");
    assert!(java["error"].as_str().unwrap().contains("/bin/false has ended"), "{java}");
    let table = std::fs::read_to_string(table).unwrap();
    assert!(table.starts_with(r"| Workload | Metric | a\|b | \<c\> | Ratio |"), "{table}");
    assert!(table.contains("| one record per request | 1/s |") && table.contains("java failed"));
    let chart = std::fs::read_to_string(chart).unwrap();
    assert!(chart.contains(">&lt;c&gt;<") && chart.contains(">one record per request<"), "{chart}");
    let error = shell.error(&format!("bench compare {one} {two} --only java"));
    assert!(error.contains("need --java-producer"), "{error}");
}

#[test]
fn a_pipeline_measures_producers_a_group_and_a_consumer_that_catches_up() {
    let shell = CliFixture::start();
    let (goals, table, chart) = (shell.file("goals"), shell.file("table"), shell.file("chart"));
    let cells = "pipeline-100,end-to-end p99 ms,≥ 5×\npipeline-100,CPU µs each,1.5\n";
    std::fs::write(&goals, cells).unwrap();
    let compare = format!("bench compare {} --only pipeline-100", shell.broker.address);
    let loads = shell.json(&format!(
        "{compare} --rate 1000 --rounds 2 --warm-up 0 --seconds 100ms --time-limit 5m \
         --column Goal={goals} --markdown {table} --chart {chart} --json"
    ));
    let rounds = loads[0]["brokers"][0]["rounds"].as_array().unwrap();
    assert_eq!(rounds.len(), 2);
    for metric in [
        "machine CPU µs each",
        "end-to-end p99 ms",
        "produce max ms",
        "produce p99 ms with catch-up",
    ] {
        assert!(rounds.iter().all(|round| round[metric].is_number()), "{metric}: {rounds:?}");
    }
    let table = std::fs::read_to_string(table).unwrap();
    let row = table.lines().find(|row| row.contains("end-to-end p99 ms"));
    assert!(row.is_some_and(|row| row.ends_with("| ≥ 5× |")), "{table}");
    let chart = std::fs::read_to_string(chart).unwrap();
    assert!(chart.contains(">Goal ≥ 5×<") && chart.contains(">1.50 Goal<"), "{chart}");
    assert!(!shell.out("topic list").contains("milena-bench"));

    let output = shell.run(&format!("{compare} --rounds 1 --warm-up 0 --setup-limit 1ms"));
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(errors.contains("--setup-limit"), "{errors}");
}

#[test]
fn benchmarks_count_what_they_do() {
    let shell = CliFixture::start();
    let id = shell.broker.id();
    let rate = shell.json(&format!(
        "bench produce -t a --seconds 0.3 --rate 1000 --producers 2 -p 2 --json --pid {id}"
    ));
    let count = rate["count"].as_u64().unwrap();
    assert!((200..=310).contains(&count), "{count} at 1,000/s for 0.3 s");
    assert_eq!(rate["failed"], 0);
    assert!(rate["broker"]["rss_bytes"].as_u64().unwrap() > 0);
    let prepared = shell.json("bench produce -t b --seconds 0.2 --prepared 10 --json");
    assert_eq!(prepared["counted"], "requests");
    let requests = prepared["count"].as_u64().unwrap();
    let read = shell.json("bench consume -t b --seconds 5 --once --json");
    assert_eq!(read["count"].as_u64().unwrap(), requests * 10);
    let paced = shell.json("bench produce -t d --seconds 0.5 --prepared 10 --rate 100 --json");
    assert!((1..=5).contains(&paced["count"].as_u64().unwrap()), "{paced}");
    // At this rate all requests are due at the start, and the last one ends with the run.
    let late = shell.json("bench produce -t d --seconds 1 --prepared 1 --rate 1000000000 --json");
    assert!(late["latency_us"]["max"].as_u64().unwrap() > 200_000, "{late}");
    let latency = shell.json("bench latency -t c --seconds 0.2 --rate 500 --json");
    assert_eq!(latency["count"], 100);
    assert_eq!(latency["failed"], 0);
    assert!(latency["latency_us"]["p99"].as_u64().unwrap() > 0);
    assert!(shell.out("bench produce --seconds 0.1 --rate 100").contains("p99.9"));
}

/// An invalid number must not cause a panic or an endless run. An existing topic can be measured
/// without a matching `--partitions`.
#[test]
fn numbers_that_make_no_sense_are_rejected() {
    let shell = CliFixture::start();
    for (line, expected) in [
        ("bench produce --rate 0", "from 0.001 to 1000000000"),
        ("bench produce --rate=-5", "from 0.001 to 1000000000"),
        ("bench produce --rate 1e-300", "from 0.001 to 1000000000"),
        ("bench latency --rate nan", "from 0.001 to 1000000000"),
        ("bench latency --rate inf", "from 0.001 to 1000000000"),
        ("bench produce --size 99999999999999999", "from 0 to 104857600"),
        ("bench produce --prepared 1000000 --size 1000", "more than 104857600 bytes"),
        ("bench consume -p 0", "1..=100000"),
        ("topic produce t --timeout 18446744073709551615", "1..=86400"),
        ("topic list --timeout 0", "1..=86400"),
    ] {
        let error = shell.error(line);
        assert!(error.contains(expected) && !error.contains("panicked"), "{line}: {error}");
    }
    shell.out("topic create narrow -p 2");
    let output = shell.json("bench produce -t narrow -p 8 --seconds 0.1 --rate 200 --json");
    assert_eq!(output["failed"], 0);
    // The second record is due long after the end.
    let output = shell.json("bench produce -t narrow --seconds 0.1 --rate 0.001 --json");
    assert_eq!(output["count"], 1);
}

/// A group consumed from a terminal resumes from its offsets, and skips no record that was not
/// printed.
#[test]
fn a_group_goes_on_where_it_stands() {
    let shell = CliFixture::start();
    shell.out("topic create t -p 1");
    shell.fed("topic produce t", "1\n2\n3\n4\n");
    assert_eq!(shell.out("topic consume t --group g -c 2"), "1\n2\n");
    assert_eq!(shell.out("topic consume t --group g -e"), "3\n4\n");
    assert_eq!(shell.out("topic consume t --group g -e"), "");
    let described = shell.json("group describe g --json");
    assert_eq!(described["partitions"][0]["committed"], 4);
    assert_eq!(described["state"], "Empty");
    assert_eq!(shell.out("topic consume t --group late -o end -e"), "");
    assert!(shell.error("topic consume t --group g -o 2").contains("milena group seek"));
    assert!(shell.error("topic consume nowhere --group g").contains("milena topic list"));
    // The offsets of a group with members cannot be set, and consuming works again afterwards.
    shell.out("group seek g --topic t --to 1");
    assert_eq!(shell.out("topic consume t --group g -e"), "2\n3\n4\n");
}

/// No record of a queue consumed from a terminal is duplicated or skipped.
#[test]
fn a_share_group_gives_each_record_once() {
    let shell = CliFixture::start();
    shell.out("topic create t -p 1");
    shell.fed("topic produce t", "old\n");
    assert_eq!(shell.out("topic consume t --share g -e"), "", "it begins with new records");
    shell.fed("topic produce t", "1\n2\n3\n");
    assert_eq!(shell.out("topic consume t --share g -c 2"), "1\n2\n");
    assert_eq!(shell.out("topic consume t --share g -e"), "3\n");
    let described = shell.json("group describe g --json");
    assert_eq!(described["kind"], "share");
    assert_eq!(described["partitions"][0]["lag"], 0);
    shell.out("group seek g --topic t --to beginning");
    assert_eq!(shell.out("topic consume t --share g -e"), "old\n1\n2\n3\n");
    assert!(shell.error("topic consume t --share g --group h").contains("--group"));
    assert_eq!(shell.out("group delete g"), "g deleted\n");
}

/// `timeout`, service managers and containers send SIGTERM. The next member must not have to wait
/// for the stopped one's session to expire.
#[test]
fn a_group_is_left_at_each_signal_to_stop() {
    let shell = CliFixture::start();
    shell.out("topic create t -p 1");
    shell.fed("topic produce t", "1\n");
    for signal in ["-INT", "-TERM"] {
        let group = format!("g{signal}");
        let mut command = shell.command(&format!("topic consume t --group {group}"));
        let mut reader = command.stdout(Stdio::piped()).spawn().expect("the binary runs");
        let mut first = [0u8];
        reader.stdout.as_mut().unwrap().read_exact(&mut first).expect("a record");
        let sent = Command::new("kill").args([signal, &reader.id().to_string()]).status();
        assert!(sent.is_ok_and(|status| status.success()), "the process is ours");
        assert!(reader.wait().expect("it ends").success(), "{signal}");
        let described = shell.json(&format!("group describe {group} --json"));
        assert_eq!(described["state"], "Empty", "{signal}");
        assert_eq!(described["partitions"][0]["committed"], 1, "{signal}");
    }
}
