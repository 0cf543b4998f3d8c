//! `milena cluster disks move`: moves replicas to another directory of their broker.

use std::io::Write;

use clap::Args;
use milena_client::admin::{Admin, DirectoryMove, ReplicaSize};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use serde_json::json;

use super::super::arguments::SelectedBrokers;
use crate::near_names;
use crate::output::{CliError, CliResult, counted, format_bytes, write_json};

/// The arguments of `milena cluster disks move`.
#[derive(Args, Clone, Debug)]
pub struct MoveReplicas {
    /// The topic whose replicas to move.
    topic: String,
    /// Moves only these partitions.
    #[arg(short, long)]
    partition: Vec<i32>,
    /// The destination directory, as shown by `milena cluster disks`.
    #[arg(long, value_name = "DIRECTORY")]
    to: String,
}

impl MoveReplicas {
    pub async fn run(
        &self,
        admin: &Admin,
        brokers: &SelectedBrokers,
        json: bool,
        out: &mut impl Write,
    ) -> CliResult {
        let Some(broker) = brokers.one() else {
            let why = "specify the directory's broker with --broker ID".to_owned();
            return Err(CliError::Usage(why));
        };
        let directories = admin.all_log_dirs(broker).await?;
        let is_meant = |one: &&ReplicaSize| {
            one.topic == self.topic
                && (self.partition.is_empty() || self.partition.contains(&one.partition.0))
        };
        let bytes = |replicas: &[ReplicaSize]| -> i64 {
            replicas.iter().filter(is_meant).map(|one| one.bytes).sum()
        };
        if let Some(target) = directories.iter().find(|one| one.path == self.to) {
            let all: i64 = directories.iter().map(|one| bytes(&one.replicas)).sum();
            let needed = all - bytes(&target.replicas) - bytes(&target.future_replicas);
            if (0..needed).contains(&target.usable_bytes) {
                return Err(CliError::Cannot(format!(
                    "the replicas need {}, but {} has {} free: move fewer with --partition",
                    format_bytes(needed),
                    self.to,
                    format_bytes(target.usable_bytes)
                )));
            }
        }
        let replicas = directories.iter().flat_map(|directory| &directory.replicas);
        let moves: Vec<DirectoryMove> = replicas
            .filter(is_meant)
            .map(|one| DirectoryMove {
                topic: one.topic.clone(),
                partition: one.partition,
                path: self.to.clone(),
            })
            .collect();
        if moves.is_empty() {
            near_names::require_topic(admin.client(), &self.topic).await?;
            return Err(CliError::Cannot(format!(
                "broker {broker} has no such replicas of {}; `milena topic describe {0}` shows \
                 where they are",
                self.topic
            )));
        }
        begin(admin, broker, &moves).await?;
        if json {
            return Ok(write_json(&json!({ "broker": broker.0, "begun": moves.len() }), out)?);
        }
        let count = counted(moves.len(), "replica");
        writeln!(out, "moving {count} of {} to {}", self.topic, self.to)?;
        Ok(writeln!(out, "`milena cluster disks` shows the progress")?)
    }
}

/// Starts the moves on a broker.
///
/// # Errors
/// The first rejection. Moves that were not rejected have started.
pub async fn begin(admin: &Admin, broker: NodeId, moves: &[DirectoryMove]) -> CliResult {
    for ((topic, partition), outcome) in admin.move_between_log_dirs(broker, moves).await? {
        let Err(refused) = outcome else { continue };
        return Err(match refused.code {
            ErrorCode::LOG_DIR_NOT_FOUND => CliError::Cannot(format!(
                "broker {broker} has no such directory; `milena cluster disks` lists its \
                 directories"
            )),
            ErrorCode::INVALID_REPLICA_ASSIGNMENT => CliError::Cannot(format!(
                "the directory is cordoned on broker {broker}, so it accepts no new replicas"
            )),
            _ => refused.of(format!("{topic}-{partition}")).into(),
        });
    }
    Ok(())
}
