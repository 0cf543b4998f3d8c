//! `milena cluster disks balance`: evens out disk usage within each broker.

use std::io::Write;

use clap::Args;
use milena_client::admin::{Admin, DirectoryMove, LogDirStatus, ReplicaSize};
use milena_cluster::placement::{DiskMove, DiskState, balance_disks};
use milena_protocol::ids::NodeId;
use milena_protocol::partition::TopicPartition;
use serde_json::json;

use super::super::arguments::SelectedBrokers;
use super::relocate::begin;
use crate::output::{CliResult, counted, ensure_complete, format_bytes, write_json};
use crate::table::Table;

/// The arguments of `milena cluster disks balance`.
#[derive(Args, Clone, Debug)]
pub struct Balance {
    /// Shows the planned moves without starting them.
    #[arg(long)]
    dry_run: bool,
}

impl Balance {
    pub async fn run(
        &self,
        admin: &Admin,
        brokers: &SelectedBrokers,
        json: bool,
        out: &mut impl Write,
    ) -> CliResult {
        let told = brokers.query(admin, async |id| admin.all_log_dirs(id).await).await?;
        let mut planned: Vec<(NodeId, DiskMove)> = Vec::new();
        for (broker, directories) in &told.responses {
            let disks: Vec<DiskState> = directories.iter().map(disk_state).collect();
            planned.extend(balance_disks(&disks).into_iter().map(|one| (*broker, one)));
        }
        if !self.dry_run {
            for (broker, _) in &told.responses {
                let own = planned.iter().filter(|(of, _)| of == broker);
                let moves: Vec<DirectoryMove> = own
                    .map(|(_, one)| DirectoryMove {
                        topic: one.id.topic.to_string(),
                        partition: one.id.partition,
                        path: one.to.clone(),
                    })
                    .collect();
                if !moves.is_empty() {
                    begin(admin, *broker, &moves).await?;
                }
            }
        }
        if json {
            let moves = planned.iter().map(|(broker, one)| {
                json!({
                    "broker": broker.0,
                    "topic": one.id.topic.as_str(),
                    "partition": one.id.partition.0,
                    "from": one.from,
                    "to": one.to,
                    "bytes": one.bytes,
                })
            });
            let moves: Vec<_> = moves.collect();
            write_json(&json!({ "begun": !self.dry_run, "moves": moves }), out)?;
        } else {
            self.notify(&planned, out)?;
        }
        ensure_complete(&told.failures, "its disks are missing")
    }

    fn notify(&self, planned: &[(NodeId, DiskMove)], out: &mut impl Write) -> CliResult {
        if planned.is_empty() {
            return Ok(writeln!(
                out,
                "nothing to move: the disks are as balanced as the replica sizes allow"
            )?);
        }
        let mut table = Table::new(&[">BROKER", "PARTITION", ">SIZE", "FROM", "TO"]);
        for (broker, one) in planned {
            table.row([
                broker.to_string(),
                one.id.to_string(),
                format_bytes(one.bytes),
                one.from.clone(),
                one.to.clone(),
            ]);
        }
        table.write("", out)?;
        let bytes = format_bytes(planned.iter().map(|(_, one)| one.bytes).sum());
        let count = counted(planned.len(), "replica");
        let next = match self.dry_run {
            true => ": omit --dry-run to move them",
            false => ", now moving; `milena cluster disks` shows the progress",
        };
        Ok(writeln!(out, "\n{count}, {bytes}{next}")?)
    }
}

fn disk_state(directory: &LogDirStatus) -> DiskState {
    let sized = |one: &ReplicaSize| (TopicPartition::new(&*one.topic, one.partition), one.bytes);
    DiskState {
        path: directory.path.clone(),
        is_offline: directory.is_offline,
        is_cordoned: directory.is_cordoned,
        total_bytes: directory.total_bytes,
        usable_bytes: directory.usable_bytes,
        replicas: directory.replicas.iter().map(sized).collect(),
        future_replicas: directory.future_replicas.iter().map(sized).collect(),
    }
}
