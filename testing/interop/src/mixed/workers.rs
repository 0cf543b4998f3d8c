//! Tests that a share group and a streams group keep working while leaders and coordinators fail
//! over between nodes of both kinds.

use std::io::{BufRead, BufReader, Lines, Write};
use std::process::{ChildStdin, ChildStdout, Stdio};

use milena_programs::check::{TaskError, TaskResult};
use milena_programs::environment::TestEnvironment;
use milena_programs::process::BackgroundProcess;

use super::cluster::{IDS, MixedCluster};
use super::partitions::expect_all_in_sync;
use crate::java;

/// The topic that both groups read.
const TOPIC: &str = "work";
/// The topics that a killed node must catch up on before another node is killed.
const REPLICATED: [&str; 4] = [TOPIC, "__consumer_offsets", "__share_group_state", "work-counts"];

/// Runs the test and leaves all nodes running.
pub fn run(cluster: &mut MixedCluster<'_>, place: &TestEnvironment) -> TaskResult {
    let stores = place.scratch("mixed-stores")?;
    let mut program = java::programs(place, "java")?.service("Workers");
    program.arg(cluster.addresses()).arg(stores.path()).args(IDS.map(|id| id.to_string()));
    let mut process = program
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(TaskError::context("cannot run java"))?;
    let (Some(input), Some(output)) = (process.stdin.take(), process.stdout.take()) else {
        return Err(TaskError::new("java has no pipes"));
    };
    let lines = BufReader::new(output).lines();
    let mut workers = Workers { _process: BackgroundProcess(process), input, lines };
    workers.check(cluster, None, "at first")?;
    for (leader, coordinator) in [(1, 2), (2, 1)] {
        let (leads, coordinates) = (cluster.kind(leader)?, cluster.kind(coordinator)?);
        let name = format!("{leads} leads and {coordinates} coordinates");
        workers.check(cluster, Some((leader, coordinator)), &name)?;
    }
    for (killed, other) in [(1, 2), (2, 1)] {
        let (old, new) = (cluster.kind(killed)?, cluster.kind(other)?);
        workers.check(cluster, Some((killed, killed)), &format!("{old} does everything"))?;
        cluster.kill(&[killed])?;
        let name = format!("{new} takes over the partition from {old}, which was killed");
        cluster.expect_cluster_state(&name, other, |cluster| {
            cluster.partition_field(other, TOPIC, "leader")
        })?;
        workers.check(cluster, None, &format!("{new} takes over"))?;
        cluster.start(&[killed])?;
        for topic in REPLICATED {
            expect_all_in_sync(cluster, topic, &format!("{old} has all of {topic} again"))?;
        }
    }
    Ok(())
}

/// The program with the members of both groups; killed when it is dropped.
struct Workers {
    _process: BackgroundProcess,
    input: ChildStdin,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Workers {
    /// Moves the partition to the first node and all coordinators to the second, and checks that
    /// the groups process every record.
    fn check(
        &mut self,
        cluster: &mut MixedCluster<'_>,
        leaders: Option<(i32, i32)>,
        name: &str,
    ) -> TaskResult {
        let (leader, coordinator) = leaders.unwrap_or_default();
        writeln!(self.input, "{leader} {coordinator} {name}")
            .map_err(TaskError::context("cannot talk to the workers"))?;
        for line in self.lines.by_ref().map_while(Result::ok) {
            if line == "done" {
                return Ok(());
            }
            cluster.checks.take_line(&line);
        }
        Err(TaskError::new(format!("the workers failed: {name}")))
    }
}
