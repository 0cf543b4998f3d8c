//! `milena cluster disks balance`: evens out disk usage within each broker.

use std::io::Write;

use clap::Args;
use milena_client::admin::{Admin, DirectoryMove};
use milena_protocol::ids::NodeId;
use serde_json::json;

use super::super::arguments::SelectedBrokers;
use super::plan::{PlannedMove, plan};
use super::relocate::begin;
use crate::output::{CliError, counted, ensure_complete, format_bytes, write_json};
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
    ) -> Result<(), CliError> {
        let told = brokers.ask(admin, async |id| admin.all_log_dirs(id).await).await?;
        let mut planned: Vec<(NodeId, PlannedMove)> = Vec::new();
        for (broker, directories) in &told.responses {
            planned.extend(plan(directories).into_iter().map(|one| (*broker, one)));
        }
        if !self.dry_run {
            for (broker, _) in &told.responses {
                let own = planned.iter().filter(|(of, _)| of == broker);
                let moves: Vec<DirectoryMove> = own.map(|(_, one)| one.wanted.clone()).collect();
                if !moves.is_empty() {
                    begin(admin, *broker, &moves).await?;
                }
            }
        }
        if json {
            let moves = planned.iter().map(|(broker, one)| {
                json!({
                    "broker": broker.0,
                    "topic": one.wanted.topic,
                    "partition": one.wanted.partition.0,
                    "from": one.from,
                    "to": one.wanted.path,
                    "bytes": one.bytes,
                })
            });
            let moves: Vec<_> = moves.collect();
            write_json(&json!({ "begun": !self.dry_run, "moves": moves }), out)?;
        } else {
            self.tell(&planned, out)?;
        }
        ensure_complete(&told.failures, "its disks are missing")
    }

    fn tell(
        &self,
        planned: &[(NodeId, PlannedMove)],
        out: &mut impl Write,
    ) -> Result<(), CliError> {
        if planned.is_empty() {
            return Ok(writeln!(
                out,
                "nothing to move: the disks are as balanced as the replica sizes allow"
            )?);
        }
        let mut table = Table::new(&[">BROKER", "PARTITION", ">SIZE", "FROM", "TO"]);
        for (broker, one) in planned {
            let DirectoryMove { topic, partition, path } = &one.wanted;
            table.row([
                broker.to_string(),
                format!("{topic}-{partition}"),
                format_bytes(one.bytes),
                one.from.clone(),
                path.clone(),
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
