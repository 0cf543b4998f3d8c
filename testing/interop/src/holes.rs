//! Suite `holes`: six clients read logs with holes.
//!
//! They read from offset 0 and from offsets inside the holes. A hole is a range of offsets without
//! a record for the consumer. Compaction, aborted transactions and transaction markers leave holes,
//! as does a log that starts in the middle of a batch. Clients must get past them, even if a
//! response contains no records. `testing/interop/java/Holes.java` creates the logs; all clients
//! read them at the same time.

use std::thread;
use std::time::Duration;

use milena_programs::check::{CheckReporter, TaskError, TaskResult};
use milena_programs::packages;
use milena_programs::program::ExternalProgram;

use super::java;
use super::server::TestTarget;

/// How long the creation of the logs may take, and how long all clients may read.
const LIMIT: Duration = Duration::from_secs(120);
/// Makes the log cleaner run often, and groups start immediately.
const SETTINGS: [&str; 2] = ["log.cleaner.backoff.ms=200", "group.initial.rebalance.delay.ms=0"];

/// Creates the logs and lets every client read them.
pub fn run(target: TestTarget<'_>, checks: &mut CheckReporter) -> TaskResult {
    let programs = java::programs(target.place, "java")?;
    let python = packages::python(target.place)?;
    let go = packages::go_program(target.place, "holes")?;
    let node = packages::node(target.place, "node")?;
    let server = target.start_with("holes", &SETTINGS)?;
    let scratch = target.place.scratch("holes-readings")?;
    let readings = scratch.path().join("readings");
    programs.program("Holes", LIMIT).arg(server.address()).arg(&readings).run_checks(checks)?;

    let clients = [
        programs.program("Readings", LIMIT),
        ExternalProgram::new(python, LIMIT)
            .arg(target.place.sources("python").join("holes.py"))
            .display_name("holes.py"),
        ExternalProgram::new(go, LIMIT),
        ExternalProgram::new("node", LIMIT).arg(node.join("holes.js")).display_name("holes.js"),
    ];
    let read = |client: ExternalProgram| client.arg(server.address()).arg(&readings).output();
    let outcomes: Vec<_> = thread::scope(|scope| {
        let running = clients.map(|client| scope.spawn(|| read(client)));
        running.into_iter().map(thread::ScopedJoinHandle::join).collect()
    });
    let mut failures = Vec::new();
    for outcome in outcomes {
        let words = outcome.map_err(|_| TaskError::new("a client's thread ended early"))?;
        match words {
            Ok(words) => {
                words.stdout.lines().for_each(|line| checks.take_line(line));
                failures.extend((!words.is_success).then_some(words.stderr));
            }
            Err(failure) => failures.push(failure.to_string()),
        }
    }
    if failures.is_empty() { Ok(()) } else { Err(TaskError::new(failures.join("\n"))) }
}
