//! Suites `java-copies` and `java-copies-kill9`: exactly-once copies by programs that are killed.
//!
//! In the second suite the broker is killed too.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use milena_programs::check::{CheckReporter, TaskError, TaskResult};
use milena_programs::environment::TestEnvironment;
use milena_programs::milena::MilenaNode;
use milena_programs::ports::free_port;

use super::java;
use super::server::TestTarget;

/// How long the copies may take.
const LIMIT: Duration = Duration::from_secs(600);
/// The number of records that are copied with each group protocol.
const RECORDS: &str = "10000";
/// The number of records while the broker is killed: enough for several kills.
const RECORDS_WITH_KILLS: &str = "400000";
/// The session timeout of a classic group in milliseconds, as short as brokers allow by default.
const SESSION: &str = "6000";
/// How long a broker serves before it is killed. As in Apache Kafka, a group's timeouts restart
/// with the broker. They must all be shorter than this, or the groups would never make progress.
const LIFE: Duration = Duration::from_secs(3);
/// The session timeout while the broker is killed, in milliseconds.
const SESSION_WITH_KILLS: &str = "1500";
/// Settings that make all group timeouts shorter than a broker's uptime.
const SHORT_WAITS: [&str; 6] = [
    "group.initial.rebalance.delay.ms=0",
    "group.min.session.timeout.ms=1500",
    "group.consumer.min.session.timeout.ms=1500",
    "group.consumer.session.timeout.ms=1500",
    "group.consumer.min.heartbeat.interval.ms=200",
    "group.consumer.heartbeat.interval.ms=200",
];

/// Suite `java-copies`.
pub fn run(target: TestTarget<'_>, checks: &mut CheckReporter) -> TaskResult {
    let programs = java::programs(target.place, "java")?;
    let server = target.start("copies")?;
    programs
        .program("Copies", LIMIT)
        .args([server.address(), RECORDS, SESSION, "classic", "consumer"])
        .run_checks(checks)
}

/// Suite `java-copies-kill9`.
pub fn run_with_kills(place: &TestEnvironment, checks: &mut CheckReporter) -> TaskResult {
    let programs = java::programs(place, "java")?;
    let scratch = place.scratch("copies-kill9")?;
    let data = scratch.path().join("data");
    let port = free_port()?;
    let broker = MilenaNode::start(place, &data, port, &SHORT_WAITS)?;
    let address = broker.address.clone();
    let (done, is_done) = mpsc::channel::<()>();
    let (copied, kills) = std::thread::scope(|scope| {
        let killer = scope.spawn(move || {
            let mut broker = broker;
            let mut kills = 0;
            while is_done.recv_timeout(LIFE) == Err(RecvTimeoutError::Timeout) {
                broker.kill()?;
                broker = MilenaNode::start(place, &data, port, &SHORT_WAITS)?;
                kills += 1;
            }
            Ok(kills)
        });
        let copied = programs
            .program("Copies", LIMIT)
            .args([&address, RECORDS_WITH_KILLS, SESSION_WITH_KILLS, "classic", "consumer"])
            .run_checks(checks);
        drop(done);
        let kills = killer.join().unwrap_or_else(|_| Err(TaskError::new("the killer panicked")));
        (copied, kills)
    });
    copied?;
    checks.pass(&format!("through {} kills of the broker", kills?));
    Ok(())
}
