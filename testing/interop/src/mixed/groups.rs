//! Tests groups whose coordinator moves between nodes of both kinds, including when one is killed.

use std::process::Stdio;

use milena_programs::check::{TaskError, TaskResult};
use milena_programs::process::BackgroundProcess;

use super::cluster::MixedCluster;
use super::partitions::{expect_all_in_sync, move_leadership};
use crate::classes::{CONSUMER, PRODUCER, TOPICS};

/// The topic that the groups read.
const TOPIC: &str = "grouped";
/// The topic whose leader coordinates all groups.
const OFFSETS: &str = "__consumer_offsets";
const PROTOCOLS: [&str; 2] = ["classic", "consumer"];
/// The number of records that are sent at once.
const COUNT: usize = 50;

/// Runs the test and leaves all nodes running.
pub fn run(cluster: &mut MixedCluster<'_>) -> TaskResult {
    cluster
        .run_kafka_tool(TOPICS, &["--create", "--topic", TOPIC, "--replica-assignment", "3:1:2"])?;
    let mut groups = GroupFailover { cluster, sent: 0 };
    groups.send()?;
    groups.cluster.run_milena(&format!("topic consume {TOPIC} --group first -e"))?;
    for (from, to) in [(1, 2), (2, 1)] {
        groups.move_coordinator(from, to)?;
    }
    Ok(())
}

struct GroupFailover<'g, 'c> {
    cluster: &'g mut MixedCluster<'c>,
    /// The number of records sent so far.
    sent: usize,
}

/// A member of a group; killed when it is dropped.
struct ConsoleGroupMember {
    group: String,
    _process: BackgroundProcess,
}

impl GroupFailover<'_, '_> {
    /// Moves the coordinator of active groups from one node to another, and then kills the new
    /// coordinator.
    fn move_coordinator(&mut self, from: i32, to: i32) -> TaskResult {
        let (old, new) = (self.cluster.kind(from)?, self.cluster.kind(to)?);
        move_leadership(self.cluster, OFFSETS, from)?;
        let members: Vec<ConsoleGroupMember> = PROTOCOLS
            .iter()
            .map(|protocol| self.member(&format!("{protocol}-{from}"), protocol))
            .collect::<TaskResult<_>>()?;
        self.expect_committed(&members, from, &format!("{old} coordinates"))?;
        move_leadership(self.cluster, OFFSETS, to)?;
        self.expect_committed(&members, to, &format!("{new} continues the groups of {old}"))?;
        self.cluster.kill(&[to])?;
        self.expect_committed(
            &members,
            from,
            &format!("{old} takes over from {new}, which was killed"),
        )?;
        self.cluster.start(&[to])?;
        expect_all_in_sync(
            self.cluster,
            OFFSETS,
            &format!("{new} has the offsets of groups again"),
        )?;
        let groups: Vec<String> = members.iter().map(|member| member.group.clone()).collect();
        drop(members);
        self.send()?;
        groups.iter().try_for_each(|group| self.check_abandoned_group(group))
    }

    fn member(&self, group: &str, protocol: &str) -> TaskResult<ConsoleGroupMember> {
        let process = self
            .cluster
            .tools
            .service(CONSUMER)
            .args(["--bootstrap-server", &self.cluster.addresses()])
            .args(["--topic", TOPIC, "--group", group, "--from-beginning"])
            .args(["--command-property", &format!("group.protocol={protocol}")])
            .args(["--command-property", "auto.commit.interval.ms=200"])
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .map_err(TaskError::context("cannot run java"))?;
        Ok(ConsoleGroupMember { group: group.to_owned(), _process: BackgroundProcess(process) })
    }

    /// Sends records, with Kafka's producer.
    fn send(&mut self) -> TaskResult {
        let lines: String = (0..COUNT).map(|number| format!("value {number}\n")).collect();
        self.cluster.run_kafka_tool_with_input(PRODUCER, &["--topic", TOPIC], &lines)?;
        self.sent += COUNT;
        Ok(())
    }

    /// Sends records and checks that every group reads them and commits at this coordinator.
    fn expect_committed(
        &mut self,
        members: &[ConsoleGroupMember],
        coordinator: i32,
        name: &str,
    ) -> TaskResult {
        self.send()?;
        for ConsoleGroupMember { group, .. } in members {
            let expected = format!("Stable at {coordinator}, {} committed", self.sent);
            let name = format!("{name} (a {group} group)");
            self.cluster.expect_cluster_state(&name, expected, |cluster| state(cluster, group))?;
        }
        Ok(())
    }

    /// Checks that Milena's client resumes from the offsets of a group whose member was killed.
    fn check_abandoned_group(&mut self, group: &str) -> TaskResult {
        let empty = |cluster: &MixedCluster<'_>| {
            let reported =
                cluster.query_json(&cluster.addresses(), &format!("group describe {group}"), "")?;
            Ok(reported["state"].as_str().unwrap_or("nothing").to_owned())
        };
        self.cluster.expect_cluster_state(
            &format!("a dead member leaves (a {group} group)"),
            "Empty",
            empty,
        )?;
        let read = self.cluster.run_milena(&format!("topic consume {TOPIC} --group {group} -e"))?;
        let name = format!("Milena's client continues at its offset (a {group} group)");
        self.cluster.checks.expect_equal(&name, COUNT, read.lines().count())
    }
}

fn state(cluster: &MixedCluster<'_>, group: &str) -> TaskResult<String> {
    let reported =
        cluster.query_json(&cluster.addresses(), &format!("group describe {group}"), "")?;
    let (state, coordinator) =
        (reported["state"].as_str().unwrap_or("nothing"), &reported["coordinator"]);
    Ok(format!("{state} at {coordinator}, {} committed", reported["partitions"][0]["committed"]))
}
