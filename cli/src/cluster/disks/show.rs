//! Shows the brokers' disks and the progress of replica moves between them.

use std::collections::BTreeMap;
use std::io::Write;
use std::time::Duration;

use milena_admin::brokers::query_each_broker;
use milena_client::admin::{Admin, LogDirStatus};
use milena_protocol::ids::{NodeId, PartitionIndex};
use milena_reports::format::duration::format_duration;
use milena_reports::health::{DirectoryReport, HealthQuery};
use milena_reports::status;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::super::arguments::SelectedBrokers;
use crate::output::{CliResult, counted, ensure_complete, format_bytes, write_json};
use crate::table::Table;

/// The interval over which the speed of moves is measured.
const MEASURED_OVER: Duration = Duration::from_secs(1);

type BrokerDirectories = Vec<(NodeId, Vec<LogDirStatus>)>;

/// What the brokers report about their directories beyond Kafka's protocol.
struct SpaceReports(Vec<(NodeId, Vec<DirectoryReport>)>);

impl SpaceReports {
    /// A broker that has no such report, like Apache Kafka, or withholds it, is left out.
    async fn query(admin: &Admin, brokers: &BrokerDirectories) -> CliResult<Self> {
        let reports = query_each_broker(brokers.iter().map(|(id, _)| *id), async |id| {
            let report = status::query(admin, id, &HealthQuery).await.ok().flatten();
            Ok(report.map(|report| report.directories).unwrap_or_default())
        });
        Ok(Self(reports.await?.responses))
    }

    fn find(&self, broker: NodeId, directory: &LogDirStatus) -> Option<&DirectoryReport> {
        let (_, reports) = self.0.iter().find(|(id, _)| *id == broker)?;
        reports.iter().find(|report| report.path == directory.path)
    }
}

/// A replica that is moving between directories.
struct MovingReplica {
    broker: NodeId,
    topic: String,
    partition: PartitionIndex,
    from: String,
    to: String,
    copied_bytes: i64,
    bytes: i64,
    /// The estimated remaining time, based on the copy's progress since the first sample.
    seconds_left: Option<u64>,
}

impl MovingReplica {
    fn key(&self) -> (NodeId, String, PartitionIndex) {
        (self.broker, self.topic.clone(), self.partition)
    }
}

/// Shows the disks and the moves.
pub async fn show(
    admin: &Admin,
    brokers: &SelectedBrokers,
    json: bool,
    out: &mut impl Write,
) -> CliResult {
    let mut told = brokers.query(admin, async |id| admin.all_log_dirs(id).await).await?;
    let mut moves = moving(&told.responses);
    if !moves.is_empty() {
        let before: BTreeMap<_, i64> =
            moves.iter().map(|one| (one.key(), one.copied_bytes)).collect();
        let began = Instant::now();
        tokio::time::sleep(MEASURED_OVER).await;
        told = brokers.query(admin, async |id| admin.all_log_dirs(id).await).await?;
        let seconds = began.elapsed().as_secs_f64();
        moves = moving(&told.responses);
        for one in &mut moves {
            let copied = before.get(&one.key()).map(|before| one.copied_bytes - before);
            let speed = copied.filter(|copied| *copied > 0).map(|copied| copied as f64 / seconds);
            let left = (one.bytes - one.copied_bytes).max(0) as f64;
            one.seconds_left = speed.map(|speed| (left / speed).ceil() as u64);
        }
    }
    let space = SpaceReports::query(admin, &told.responses).await?;
    if json {
        write_json(&as_json(&told.responses, &space, &moves), out)?;
    } else {
        write(&told.responses, &space, &moves, out)?;
    }
    ensure_complete(&told.failures, "its disks are missing")
}

fn moving(brokers: &BrokerDirectories) -> Vec<MovingReplica> {
    let mut moves = Vec::new();
    for (broker, directories) in brokers {
        for target in directories {
            for copy in &target.future_replicas {
                let current = directories.iter().find_map(|directory| {
                    let found = directory
                        .replicas
                        .iter()
                        .find(|one| (&one.topic, one.partition) == (&copy.topic, copy.partition));
                    Some((directory, found?))
                });
                let Some((directory, replica)) = current else { continue };
                moves.push(MovingReplica {
                    broker: *broker,
                    topic: copy.topic.clone(),
                    partition: copy.partition,
                    from: directory.path.clone(),
                    to: target.path.clone(),
                    copied_bytes: copy.bytes,
                    bytes: replica.bytes,
                    seconds_left: None,
                });
            }
        }
    }
    moves
}

fn state(directory: &LogDirStatus) -> &'static str {
    match (directory.is_offline, directory.is_cordoned) {
        (true, _) => "out of service",
        (false, true) => "cordoned",
        (false, false) => "in service",
    }
}

/// Names all that keeps a directory from taking records or replicas.
fn describe_state(directory: &LogDirStatus, report: Option<&DirectoryReport>) -> String {
    let mut facts = Vec::new();
    if let Some(report) = report.filter(|_| !directory.is_offline) {
        facts.extend(report.is_full().then(|| "full".to_owned()));
        facts.extend(report.is_low().then(|| "almost full".to_owned()));
        if report.paused_copies > 0 {
            facts.push(format!("{} waiting for space", counted(report.paused_copies, "replica")));
        }
    }
    if facts.is_empty() || directory.is_cordoned {
        facts.insert(0, state(directory).to_owned());
    }
    facts.join(", ")
}

fn own(directory: &LogDirStatus) -> (usize, i64) {
    (directory.replicas.len(), directory.replicas.iter().map(|one| one.bytes).sum())
}

fn write(
    brokers: &BrokerDirectories,
    space: &SpaceReports,
    moves: &[MovingReplica],
    out: &mut impl Write,
) -> CliResult {
    let mut table = Table::new(&[
        ">BROKER",
        "DIRECTORY",
        ">USED",
        ">FREE",
        ">SIZE",
        ">REPLICAS",
        ">THEIR SIZE",
        "STATE",
    ]);
    for (broker, directories) in brokers {
        for one in directories {
            let used = 100.0 - 100.0 * one.usable_bytes as f64 / one.total_bytes.max(1) as f64;
            let (count, bytes) = own(one);
            table.row([
                broker.to_string(),
                one.path.clone(),
                if one.total_bytes > 0 { format!("{used:.0} %") } else { "–".to_owned() },
                format_bytes(one.usable_bytes),
                format_bytes(one.total_bytes),
                count.to_string(),
                format_bytes(bytes),
                describe_state(one, space.find(*broker, one)),
            ]);
        }
    }
    table.write("", out)?;
    if moves.is_empty() {
        return Ok(());
    }
    writeln!(out, "\nmoving to another disk:")?;
    let titles = [">BROKER", "PARTITION", "FROM", "TO", ">COPIED", ">OF", ">TIME LEFT"];
    let mut table = Table::new(&titles);
    for one in moves {
        let left = one.seconds_left.map(|left| format_duration(Duration::from_secs(left)));
        table.row([
            one.broker.to_string(),
            format!("{}-{}", one.topic, one.partition),
            one.from.clone(),
            one.to.clone(),
            format_bytes(one.copied_bytes),
            format_bytes(one.bytes),
            left.unwrap_or_else(|| "–".to_owned()),
        ]);
    }
    Ok(table.write("", out)?)
}

fn as_json(brokers: &BrokerDirectories, space: &SpaceReports, moves: &[MovingReplica]) -> Value {
    let directory = |broker: NodeId, one: &LogDirStatus| {
        let report = space.find(broker, one);
        let (replicas, bytes) = own(one);
        let known = |bytes: i64| (bytes >= 0).then_some(bytes);
        json!({
            "path": one.path,
            "state": state(one),
            "space_state": report.and_then(|it| it.space_state.as_deref()),
            "paused_copies": report.map(|it| it.paused_copies),
            "total_bytes": known(one.total_bytes),
            "usable_bytes": known(one.usable_bytes),
            "replicas": replicas,
            "replica_bytes": bytes,
        })
    };
    let broker = |(id, directories): &(NodeId, Vec<LogDirStatus>)| {
        let directories: Vec<Value> = directories.iter().map(|one| directory(*id, one)).collect();
        json!({ "id": id.0, "directories": directories })
    };
    let one = |one: &MovingReplica| {
        json!({
            "broker": one.broker.0,
            "topic": one.topic,
            "partition": one.partition.0,
            "from": one.from,
            "to": one.to,
            "copied_bytes": one.copied_bytes,
            "bytes": one.bytes,
            "seconds_left": one.seconds_left,
        })
    };
    json!({
        "brokers": brokers.iter().map(broker).collect::<Vec<_>>(),
        "moves": moves.iter().map(one).collect::<Vec<_>>(),
    })
}
