//! The command line against a real broker process, as people and scripts use it.

use std::path::Path;

use milena_harness::command::{CommandLine, milena_line, stderr, stdout};
use milena_harness::group_client::{init_producer, write_in_open_transaction};
use milena_harness::process::broker::{Broker, batch, batch_with, now_ms, produce, until};
use milena_protocol::record::{BatchOptions, Compression};
use serde_json::{Value, json};

/// Starts a broker, and runs `topic create` with these arguments.
fn with_topic(arguments: &str) -> Broker {
    let shell = Broker::start(&[]);
    shell.run(&format!("topic create {arguments}"));
    shell
}

/// Returns a path in the broker's directory.
fn file(broker: &Broker, name: &str) -> String {
    broker.directory.path().join(name).display().to_string()
}

#[test]
fn topics_live_and_die() {
    let shell = Broker::start(&[]);
    assert!(shell.run("topic list").contains("there are no topics"));
    let made = shell.json("topic create a b -p 2 -c retention.ms=60000000");
    assert_eq!(made[0]["partitions"], 2);
    assert_eq!(made[1]["name"], "b");
    let could = "could be created: 1 partition, 1 replica each";
    assert_eq!(shell.run("topic create c --dry-run"), format!("c {could}\n"));
    let list = shell.run("topic list");
    assert_eq!(
        list,
        "TOPIC  PARTITIONS  REPLICAS\na               2         1\nb               2         1\n"
    );
    shell.run("topic alter a --set retention.ms=7200000 --set cleanup.policy=delete -p 3");
    let described = shell.json("topic describe a");
    assert_eq!(described[0]["partitions"].as_array().unwrap().len(), 3);
    let configs = described[0]["configs"].as_array().unwrap();
    assert!(configs.iter().any(|one| one["name"] == "retention.ms" && one["value"] == "7200000"));
    shell.run("topic alter a --unset retention.ms");
    assert!(!shell.run("topic describe a").contains("retention.ms"));
    assert_eq!(
        shell.run("topic alter a b --set retention.ms=7200000"),
        "a: 1 setting changed\nb: 1 setting changed\n"
    );
    let rejected = shell.output("topic alter nowhere b --unset retention.ms");
    assert!(!rejected.status.success());
    assert_eq!(stdout(&rejected), "b: 1 setting changed\n");
    assert_eq!(shell.run("topic create d --replicas 1 --dry-run"), format!("d {could}\n"));
    assert_eq!(shell.run("topic delete a"), "a deleted\n");
    assert_eq!(shell.run("topic delete a --if-exists"), "a did not exist\n");
    assert_eq!(shell.json("topic list").as_array().unwrap().len(), 1);
}

/// One oversized record must not fail the records after it, and the user must learn which were
/// written.
#[test]
fn a_record_that_is_rejected_stops_no_other() {
    let shell = with_topic("t -c max.message.bytes=1000");
    let lines: Vec<String> =
        (0..60).map(|number| "x".repeat(if number % 3 == 0 { 2000 } else { 5 })).collect();
    let endless = "y".repeat(3 << 20);
    let input = format!("{}\n{endless}\nlast\n", lines.join("\n"));
    let output = shell.output_with_input("topic produce t", &input);
    assert_eq!(output.status.code(), Some(1));
    let text = String::from_utf8(output.stderr).unwrap();
    assert!(text.contains("milena: record 1: "), "{text}");
    assert!(text.contains("41 written, 21 rejected"), "{text}");
    assert!(text.lines().count() < 20, "{text}");
    let read = shell.run("topic consume t -e");
    assert_eq!(read.lines().count(), 41);
    assert!(read.ends_with("last\n"));
}

/// A group's offsets are set to exactly the requested position.
#[test]
fn groups_are_moved_and_forgotten() {
    let shell = Broker::start(&[]);
    assert!(shell.run("group list").contains("there are no groups"));
    shell.run("topic create t -p 2");
    shell.run_with_input("topic produce t -p 0", "a\nb\nc\n");
    shell.run("group seek readers --topic t --to beginning");
    let group = shell.json("group describe readers");
    assert_eq!(group["state"], "Empty");
    assert_eq!(group["partitions"][0]["lag"], 3);
    assert_eq!(group["partitions"][1]["lag"], 0);
    assert_eq!(group["partitions"][1]["lag_seconds"], 0.0);
    let output = shell.run("group seek readers --topic t -p 0 --to 2 --dry-run");
    assert!(output.contains("nothing was changed"), "{output}");
    assert_eq!(shell.json("group describe readers")["partitions"][0]["lag"], 3);
    shell.run("group seek readers --topic t -p 0 --to 2");
    assert_eq!(shell.json("group describe readers")["partitions"][0]["lag"], 1);
    for (place, lag) in
        [("--by -1", 2), ("--by 9", 0), ("--ago 1h", 3), ("--to @2999-01-01T00:00:00Z", 0)]
    {
        shell.run(&format!("group seek readers --topic t {place}"));
        let group = shell.json("group describe readers");
        let lags = [0, 1].map(|index| group["partitions"][index]["lag"].clone());
        assert_eq!(lags, [json!(lag), json!(0)], "{place}");
    }
    shell.assert_fails("group seek others --topic t --by 1", &["the group has no offset in t-0"]);
    assert!(shell.run("group list").contains("readers"));
    assert_eq!(shell.run("group delete readers"), "readers deleted\n");
    assert_eq!(shell.json("group list").as_array().unwrap().len(), 0);
}

/// Ignoring options before `serve` would start a broker without its file, in its own cluster, or in
/// plaintext.
#[test]
fn options_count_before_the_command_too() {
    let shell = Broker::start(&[]);
    let (data, missing) = (file(&shell, "other"), file(&shell, "missing.properties"));
    let own = format!("--set log.dirs={data} --set listeners=PLAINTEXT://127.0.0.1:0");
    // A repeated option takes a different path through the parsers.
    for twice in ["", "--log-level off"] {
        let line = format!("{twice} --config {missing} serve {own} --set http.listeners= {twice}");
        assert!(shell.error(&line).contains("missing.properties"), "{line}");
    }
    shell.assert_prints("--set num.partitions=77 config explain num.partitions", &["77"]);
    let watch = shell.command("--secure watch -- true").env("MILENA_SECURE", "false").output();
    assert!(String::from_utf8_lossy(&watch.unwrap().stderr).contains("to its own command"));
}

/// A stuck group must not look as if it lagged only slightly, and a group with only transaction
/// markers left must not look stuck.
#[test]
fn consumer_lag_is_reported_in_time() {
    const HOUR_MS: i64 = 3_600_000;
    let shell = Broker::start(&[]);
    let mut connection = shell.process.connect();
    shell.run("topic create t");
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
        let lag = shell.json("group describe readers")["partitions"][0].take();
        (lag, before, now_ms())
    };
    for (offset, hours) in [(0, 5), (1, 4), (2, 3), (3, 2)] {
        shell.run(&format!("group seek readers --topic t --to {offset}"));
        let (lag, before, after) = behind();
        let bounds = [before, after].map(|at| (at - now + hours * HOUR_MS) as f64 / 1000.0);
        let seconds = lag["lag_seconds"].as_f64().expect("a number");
        assert!(bounds[0] <= seconds && seconds <= bounds[1], "{seconds} is not in {bounds:?}");
        assert_eq!(lag["lag"], 5 - offset);
        let output = shell.run("group describe readers");
        let displayed = format!("{hours} h");
        assert!(output.lines().next().is_some_and(|line| line.contains(&displayed)), "{output}");
    }
    shell.run("group seek readers --topic t --to 4");
    let (lag, ..) = behind();
    assert_eq!((&lag["lag"], &lag["lag_seconds"]), (&json!(0), &json!(0.0)));
    assert_eq!(shell.json("group list")[0]["lag"], 0);
    // Deleted records are not part of the lag.
    shell.run("group seek readers --topic t --to 0");
    shell.run("topic trim t -p 0 --before 2");
    assert_eq!(behind().0["lag"], 3);
}

#[test]
fn errors_say_what_to_do() {
    let shell = with_topic("t");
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
        shell.assert_fails(line, &[expected]);
    }
}

/// Scripts can distinguish an error in their own arguments from a cluster problem.
#[test]
fn exit_codes_indicate_what_failed() {
    let shell = with_topic("a b");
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
        assert_eq!(shell.output(line).status.code(), Some(code), "{line}");
    }
}

/// Piping into `head` must not cause a panic or an error.
#[test]
fn a_reader_that_wants_no_more_is_no_failure() {
    let shell = with_topic("t -p 2");
    shell.run_with_input("topic produce t", "a\nb\n");
    shell.run("group seek readers --topic t --to beginning");
    let segment = file(&shell, "t-0/00000000000000000000.log");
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
        let said = stderr(&output);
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
    let shell = Broker::start(&[]);
    let threads = "cluster config get log.cleaner.threads";
    assert!(shell.run(threads).contains("default"), "it is not set");
    assert_eq!(
        shell.run("cluster config set log.cleaner.threads=2 log.retention.ms=7200000"),
        "all brokers: 2 settings changed\n"
    );
    until("the broker has it", || {
        let output = shell.json(threads);
        output[0]["value"] == "2" && output[0]["source"] == "all brokers"
    });
    shell.run("cluster config set log.cleaner.threads=3 --broker 1");
    until("the broker has its own", || shell.json(threads)[0]["source"] == "broker");
    let output = shell.run("cluster config set log.cleaner.threads=4");
    assert!(output.contains("broker 1 keeps its override log.cleaner.threads = 3"), "{output}");
    shell.run("cluster config unset log.cleaner.threads --broker 1");
    until("the value for all brokers applies", || shell.json(threads)[0]["value"] == "4");
    shell.assert_prints("cluster config list", &["log.dirs", "at start"]);
    for (line, expected) in [
        ("cluster config set num.partitions=0", "milena config explain"),
        (
            "cluster config set log.cleaner.threads=2 --broker 9",
            "there is no broker 9; the brokers are 1",
        ),
        ("cluster config get no.such.key", "milena cluster config list --all"),
        ("cluster config set nonsense", "KEY=VALUE"),
    ] {
        shell.assert_fails(line, &[expected]);
    }
}

#[test]
fn levels_of_loggers_are_changed_while_a_broker_runs() {
    const REPLICAS: &str = "milena_broker::replicas";
    let shell = Broker::start(&[]);
    let level = || {
        let loggers = shell.json("cluster loggers");
        let loggers = loggers.as_array().unwrap();
        assert!(loggers.len() > 10, "{loggers:?}");
        loggers.iter().find(|one| one["name"] == REPLICAS).unwrap()["level"].clone()
    };
    let before = level();
    let reported = shell.run("cluster loggers set milena_broker::replicas=trace --broker 1");
    assert_eq!(
        reported,
        "LOGGER                   LEVEL  BROKERS\nmilena_broker::replicas  TRACE  1\n"
    );
    assert_eq!(level(), "TRACE");
    shell.run("cluster loggers unset milena_broker::replicas");
    assert_eq!(level(), before);
    for (line, expected) in [
        ("cluster loggers set replicas=debug", "milena cluster loggers"),
        ("cluster loggers set root=loud", "DEBUG, ERROR"),
        ("cluster loggers --broker 7", "there is no broker 7; the brokers are 1"),
    ] {
        shell.assert_fails(line, &[expected]);
    }
}

#[test]
fn feature_levels_go_up_and_down() {
    let shell = Broker::start(&[]);
    let level = |name: &str| {
        let reported = shell.json("cluster features");
        let found = reported.as_array().unwrap().iter().find(|one| one["name"] == name).cloned();
        found.expect("a feature")["finalized"].as_i64()
    };
    assert_eq!(level("transaction.version"), Some(2));
    let lower = "cluster features downgrade transaction.version=1";
    let could = shell.run(&format!("{lower} --dry-run"));
    assert_eq!(could, "transaction.version could be changed from level 2 to 1\n");
    assert_eq!(level("transaction.version"), Some(2));
    assert_eq!(shell.run(lower), "transaction.version changed from level 2 to 1\n");
    until("it holds", || level("transaction.version") == Some(1));
    let rejected = shell.error("cluster features upgrade transaction.version=9");
    assert!(rejected.contains("milena cluster features"), "{rejected}");
    assert!(shell.run("cluster features upgrade --all").contains("from level 1 to 2"));
    until("the level is back", || level("transaction.version") == Some(2));
}

#[test]
fn the_cluster_is_reported() {
    let shell = with_topic("t -p 3");
    let output = shell.json("cluster info");
    assert_eq!(output["brokers"][0]["leaders"], 3);
    assert_eq!(output["leaderless_partitions"], 0);
    assert_eq!(output["quorum"]["voters"].as_array().unwrap().len(), 1);
    let text = shell.run("cluster info");
    assert!(text.contains("metadata.version") && text.contains(&shell.process.address), "{text}");
}

#[test]
fn files_of_logs_are_displayed() {
    let shell = with_topic("t");
    shell.run_with_input("topic produce t -K =", "key=value\n");
    let segment = file(&shell, "t-0/00000000000000000000.log");
    let dumped = shell.run(&format!("log dump {segment} --records"));
    for expected in ["codec none", "producer_id ", "crc ok", "key key", "value value", "zeros"] {
        assert!(dumped.contains(expected), "{expected}: {dumped}");
    }
    let lines = shell.run(&format!("log dump {segment} --json"));
    let batch: Value = serde_json::from_str(lines.lines().next().unwrap()).unwrap();
    assert_eq!(batch["records"], 1);
    let metadata = file(&shell, "__cluster_metadata-0/00000000000000000000.log");
    let dumped = shell.run(&format!("log dump {metadata} --records"));
    assert!(dumped.contains("LeaderChange") && dumped.contains("TopicRecord"), "{dumped}");
    let epochs = file(&shell, "__cluster_metadata-0/quorum-state");
    assert!(shell.run(&format!("log dump {epochs}")).contains("leaderEpoch"));

    let damaged = file(&shell, "00000000000000000000.log");
    let mut bytes = std::fs::read(Path::new(&segment)).unwrap();
    bytes[70] ^= 1;
    std::fs::write(&damaged, bytes).unwrap();
    let output = shell.output(&format!("log dump {damaged}"));
    assert!(!output.status.success());
    assert!(stdout(&output).contains("WRONG"));
}

#[test]
fn benchmarks_count_what_they_do() {
    let shell = Broker::start(&[]);
    let id = shell.process.id();
    let rate = shell.json(&format!(
        "bench produce -t a --seconds 0.3 --rate 1000 --producers 2 -p 2 --pid {id}"
    ));
    let count = rate["count"].as_u64().unwrap();
    assert!((200..=310).contains(&count), "{count} at 1,000/s for 0.3 s");
    assert_eq!(rate["failed"], 0);
    assert!(rate["broker"]["rss_bytes"].as_u64().unwrap() > 0);
    let prepared = shell.json("bench produce -t b --seconds 0.2 --prepared 10");
    assert_eq!(prepared["counted"], "requests");
    let requests = prepared["count"].as_u64().unwrap();
    let read = shell.json("bench consume -t b --seconds 5 --once");
    assert_eq!(read["count"].as_u64().unwrap(), requests * 10);
    let paced = shell.json("bench produce -t d --seconds 0.5 --prepared 10 --rate 100");
    assert!((1..=5).contains(&paced["count"].as_u64().unwrap()), "{paced}");
    // At this rate all requests are due at the start, and the last one ends with the run.
    let late = shell.json("bench produce -t d --seconds 1 --prepared 1 --rate 1000000000");
    assert!(late["latency_us"]["max"].as_u64().unwrap() > 200_000, "{late}");
    let latency = shell.json("bench latency -t c --seconds 0.2 --rate 500");
    assert_eq!(latency["count"], 100);
    assert_eq!(latency["failed"], 0);
    assert!(latency["latency_us"]["p99"].as_u64().unwrap() > 0);
    assert!(shell.run("bench produce --seconds 0.1 --rate 100").contains("p99.9"));
}

#[test]
fn a_benchmark_with_several_producers_reports_the_first_failure() {
    let shell = with_topic("t --set max.message.bytes=100");
    let error = shell.error("bench produce -t t --size 1000 --producers 8 --rate 400 --seconds 1");
    assert!(error.contains("MESSAGE_TOO_LARGE") && !error.contains("panicked"), "{error}");
}

#[test]
fn the_latency_benchmark_fails_if_its_records_are_rejected() {
    let shell = with_topic("t --set max.message.bytes=100");
    shell.assert_fails("bench latency -t t --size 1000 --seconds 1", &["MESSAGE_TOO_LARGE"]);
}

#[test]
fn the_removal_of_an_unknown_setting_warns() {
    let shell = with_topic("t");
    for (line, known) in [
        ("topic alter t --unset", "retention.ms"),
        ("group config g --unset", "share.auto.offset.reset"),
        ("cluster config unset", "log.cleaner.threads"),
    ] {
        let warns = |key| stderr(&shell.output(&format!("{line} {key}"))).contains("not a known");
        assert_eq!([warns(known), warns("no.such.key")], [false, true], "{line}");
    }
}

#[test]
fn a_file_after_serve_gets_the_option_for_it() {
    let output = milena_line("serve server.properties").output().unwrap();
    assert!(stderr(&output).contains("use --config FILE"), "{}", stderr(&output));
}

/// An invalid number must not cause a panic or an endless run.
#[test]
fn numbers_that_make_no_sense_are_rejected() {
    let shell = Broker::start(&[]);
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
    shell.run("topic create narrow -p 2");
    let output = shell.json("bench produce -t narrow --seconds 0.1 --rate 200");
    assert_eq!(output["failed"], 0);
    // The second record is due long after the end.
    let output = shell.json("bench produce -t narrow --seconds 0.1 --rate 0.001");
    assert_eq!(output["count"], 1);
}
