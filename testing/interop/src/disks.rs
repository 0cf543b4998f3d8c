//! Suite `disks`: Apache Kafka's tools move a replica between the directories of a broker.

use std::time::Duration;

use milena_programs::check::{CheckReporter, TaskResult, poll_until};

use super::classes::{LOG_DIRS, OFFSETS, PERFORMANCE, REASSIGNMENT, TOPICS};
use super::java;
use super::server::{TestTarget, TestedBroker};
use super::tools::KafkaToolSession;

/// How long a move may take.
const TIMEOUT: Duration = Duration::from_secs(60);

pub fn run(target: TestTarget<'_>, checks: &mut CheckReporter) -> TaskResult {
    let tools = java::tools(target.place)?;
    let scratch = target.place.scratch("disks-directories")?;
    let paths = ["first", "second"].map(|name| scratch.path().join(name).display().to_string());
    let directories = format!("log.dirs={}", paths.join(","));
    // The nodes of a cluster cannot share directories.
    let broker = match target.broker {
        TestedBroker::Cluster => TestedBroker::Milena,
        single => single,
    };
    let server = TestTarget { broker, ..target }.start_with("disks", &[&directories])?;
    let session = KafkaToolSession::new(tools, server.address(), scratch.path(), checks);

    session.run(TOPICS, &["--create", "--topic", "moved", "--partitions", "1"])?;
    let load = ["--topic", "moved", "--num-records", "20000", "--record-size", "500"];
    session.run(PERFORMANCE, &[&load[..], &["--throughput", "-1"]].concat())?;
    let describe = ["--describe", "--topic-list", "moved"];
    for path in [&paths[1], &paths[0]] {
        let replica = format!(r#""partition":0,"replicas":[1],"log_dirs":["{path}"]"#);
        let json = format!(r#"{{"version":1,"partitions":[{{"topic":"moved",{replica}}}]}}"#);
        let file = session.file("disks.json", &json)?;
        let which = ["--reassignment-json-file", &file];
        let execute = ["--execute", "--replica-alter-log-dirs-throttle", "50000000"];
        session.run(REASSIGNMENT, &[&execute[..], &which].concat())?;
        let expected = "Reassignment of replica moved-0-1 completed successfully.";
        let found = poll_until(expected, TIMEOUT, || {
            let said = session.run(REASSIGNMENT, &[&["--verify"], &which[..]].concat())?;
            Ok(said.lines().find(|line| line.contains("moved-0-1")).unwrap_or_default().to_owned())
        });
        session.checks.expect_equal("a replica moves to another disk", expected, found.trim())?;
        let said = session.run(LOG_DIRS, &describe)?;
        let place = format!("\"isFuture\":false}}],\"error\":null,\"logDir\":\"{path}\"");
        session.checks.expect_contains("kafka-log-dirs finds it there", &[&place], &said)?;
    }
    let said = session.run(OFFSETS, &["--topic", "moved", "--time", "latest"])?;
    session.checks.expect_equal("it has every record", "moved:0:20000", said.trim())
}
