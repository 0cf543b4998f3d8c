//! `milena restore`: prepares an empty data directory from a bucket.

use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use milena_cluster::backup::UndatedOffsets;
use milena_protocol::ids::Timestamp;
use milena_protocol::metadata_record::MetadataRecord;
use milena_reports::format::timestamp;
use milena_runtime::system::entropy::new_uuid;
use milena_runtime::system::private_file;
use milena_tier::backup::{
    RestoreMode, RestorePlan, RestoreReport, RestoredTopic, prepare_restore,
};
use serde_json::json;

use super::bucket::{Bucket, failure};
use super::restorable::describe_restorable;
use crate::confirmation;
use crate::connect::block_on;
use crate::output::{CliError, CliResult, counted, format_bytes, format_count, write_json};
use crate::table::{Table, printable};

const FENCE_ARGUMENT: &str = "--fence-old-cluster";
/// What no bucket has.
const NEVER_RESTORED: [&str; 13] = [
    "records that were not uploaded",
    "that jobs were finished or copied after the groups' saved offsets (they run again)",
    "the delivery counts of share groups",
    "transactions that were open at the last upload",
    "the state of transactional ids",
    "the members of groups",
    "ZooKeeper sessions with their ephemeral znodes",
    "replica assignments, drains and pins",
    "delegation tokens",
    "the cluster id",
    "the CA",
    "feature levels",
    "configuration files",
];

/// The arguments of `milena restore`.
#[derive(Args, Clone, Debug)]
pub struct Restore {
    #[command(flatten)]
    bucket: Bucket,
    /// The empty directory that will hold the first node's metadata log: its first log.dirs entry,
    /// or its metadata.log.dir.
    #[arg(long, value_name = "DIR", required_unless_present = "dry_run")]
    log_dir: Option<PathBuf>,
    /// Confirms, without prompting, that the old cluster can never write to the bucket again.
    #[arg(long)]
    fence_old_cluster: bool,
    /// What to do with group offsets that have no time, and so can be ahead of their output.
    #[arg(long, value_name = "CHOICE")]
    undated_offsets: Option<UndatedChoice>,
    /// Shows what would be restored, without changing anything.
    #[arg(long, conflicts_with = "fence_old_cluster")]
    dry_run: bool,
    /// Prints JSON. Cannot prompt for confirmation.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum UndatedChoice {
    /// Their groups may skip input whose output is lost.
    Keep,
    /// Their groups skip nothing, and may process all their input again.
    Rewind,
}

/// Runs `milena restore`.
pub fn run(arguments: &Restore, out: &mut impl Write) -> CliResult {
    let store = arguments.bucket.open()?;
    let undated = arguments.undated_offsets.map(|choice| match choice {
        UndatedChoice::Keep => UndatedOffsets::Keep,
        UndatedChoice::Rewind => UndatedOffsets::Rewind,
    });
    let prepare =
        |mode| block_on(async { prepare_restore(&store, mode, undated).await.map_err(failure) });
    let directory = arguments.log_dir.as_deref();
    directory.map(check_empty).transpose()?;
    let Some(directory) = directory.filter(|_| !arguments.dry_run) else {
        let (plan, report) = prepare(RestoreMode::DryRun)?;
        return write_report(&plan, &report, arguments.json, out);
    };
    if !arguments.fence_old_cluster {
        if arguments.json {
            let message = format!("--json cannot prompt for confirmation: add {FENCE_ARGUMENT}");
            return Err(CliError::Usage(message));
        }
        let (plan, report) = prepare(RestoreMode::DryRun)?;
        write_report(&plan, &report, false, out)?;
        report.require_choice(undated).map_err(failure)?;
        writeln!(out, "\nIf the old cluster still runs, it can never write to the bucket again.")?;
        let words = format!("fence {}", printable(plan.cluster.cluster_id.to_string()));
        confirmation::confirm(&words, FENCE_ARGUMENT, out)?;
    }
    // A directory that cannot be written must fail before the old cluster is fenced.
    let path = directory.join(RestorePlan::FILE_NAME);
    let save = |bytes: &[u8]| {
        private_file::replace_bytes(&path, bytes)
            .map_err(|error| CliError::Cannot(format!("cannot write {}: {error}", path.display())))
    };
    save(&[])?;
    let (plan, report) = prepare(RestoreMode::Fence(new_uuid()))
        .map_err(|error| error.with_next_step("the command can be repeated"))?;
    save(&plan.encode().map_err(failure)?)?;
    write_report(&plan, &report, arguments.json, out)?;
    if !arguments.json {
        let saved = &plan.cluster.metadata;
        let is_secure = saved.needs_authorizer() || saved.has_users();
        writeln!(
            out,
            "\nStart the first node, and then add the others with empty directories{}:\n  milena \
             serve{} --set log.dirs={} --set 'milena.tier.url={}'",
            if is_secure { "" } else { ", after its restart with --join" },
            if is_secure { " --secure" } else { "" },
            directory.display(),
            arguments.bucket.url
        )?;
        if is_secure {
            writeln!(
                out,
                "If the old nodes had security settings instead of --secure, use those."
            )?;
        }
    }
    Ok(())
}

/// The plan of an earlier attempt does not count.
fn check_empty(directory: &Path) -> CliResult {
    let shown = directory.display();
    let entries = match std::fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        entries => entries.map_err(|error| CliError::Cannot(format!("{shown}: {error}")))?,
    };
    for entry in entries {
        let name = entry?.file_name();
        if name != "lost+found" && !name.to_string_lossy().starts_with(RestorePlan::FILE_NAME) {
            let message = format!("{shown} is not empty: restore into a new directory");
            return Err(CliError::Cannot(message));
        }
    }
    Ok(())
}

fn write_report(
    plan: &RestorePlan,
    report: &RestoreReport,
    is_json: bool,
    out: &mut impl Write,
) -> CliResult {
    let cluster = &plan.cluster;
    let records = &cluster.metadata.records;
    let acls =
        records.iter().filter(|it| matches!(it, MetadataRecord::AccessControlEntry(_))).count();
    let user = |record: &MetadataRecord| match record {
        MetadataRecord::UserScramCredential(credential) => Some(credential.name.clone()),
        _ => None,
    };
    let mut users: Vec<_> = records.iter().filter_map(user).collect();
    users.dedup();
    let groups = plan.offsets.chunk_by(|left, right| left.group == right.group).count();
    let share_groups = plan.share_offsets.chunk_by(|left, right| left.group == right.group);
    let share_groups = share_groups.filter(|it| !it[0].is_letter_note()).count();
    let time = |at: Timestamp| timestamp::write(at).filter(|_| at.0 >= 0);
    let as_of_ms = report.restorable_as_of.map(|at| at.0);
    let restarted: Vec<&str> = report.restarted_groups.iter().map(|it| it.as_str()).collect();
    let overtaken: Vec<&str> = report.overtaken_groups.iter().map(|it| it.as_str()).collect();
    if is_json {
        let topic = |topic: &RestoredTopic| {
            json!({
                "name": topic.name.as_str(),
                "partitions": topic.partition_count,
                "tiered": topic.is_tiered,
                "offsets": topic.offset_count,
                "bytes": topic.records_bytes,
                "newest_record": time(topic.max_timestamp),
            })
        };
        let json = json!({
            "old_cluster_id": cluster.cluster_id.as_str(),
            "metadata_changed": time(cluster.saved_at),
            "restorable_as_of_ms": as_of_ms,
            "topics": report.topics.iter().map(topic).collect::<Vec<_>>(),
            "acls": acls,
            "users": users.len(),
            "groups": groups,
            "share_groups": share_groups,
            "znodes": report.znodes.map(|(count, _)| count),
            "lowered_group_offsets": report.lowered_offset_count,
            "offsets_as_of_ms": report.offsets_as_of.map(|at| at.0),
            "has_undated_offsets": report.has_undated_offsets,
            "restarted_groups": restarted,
            "overtaken_groups": overtaken,
            "missing": report.missing,
            "never_restored": NEVER_RESTORED,
        });
        return Ok(write_json(&json, out)?);
    }
    writeln!(out, "old cluster  {}", printable(cluster.cluster_id.to_string()))?;
    writeln!(out, "metadata     last changed {}", time(cluster.saved_at).unwrap_or_default())?;
    writeln!(out, "records      {}", describe_restorable(as_of_ms))?;
    writeln!(out, "access       {}, {}", counted(acls, "ACL"), counted(users.len(), "user"))?;
    if let Some((count, saved_at)) = report.znodes {
        let saved_at = time(saved_at).unwrap_or_default();
        writeln!(out, "ZooKeeper    {}, saved {saved_at}", counted(count as usize, "znode"))?;
    }
    let lowered = counted(report.lowered_offset_count, "offset");
    let groups = groups + share_groups;
    writeln!(out, "groups       {groups}; {lowered} lowered to the end of the restored records")?;
    if report.has_undated_offsets {
        writeln!(
            out,
            "             some offsets have no time, so they can be ahead of their output; \
             --undated-offsets decides whether they are kept"
        )?;
    }
    if !restarted.is_empty() {
        writeln!(
            out,
            "             these start at the beginning of partitions that they began to read too \
             recently: {}",
            printable(restarted.join(", "))
        )?;
    }
    if !overtaken.is_empty() {
        let names = printable(overtaken.join(", "));
        writeln!(out, "             these are behind records that have been removed: {names}")?;
    }
    writeln!(out)?;
    let mut table = Table::new(&["TOPIC", ">PARTITIONS", ">OFFSETS", ">SIZE", "NEWEST RECORD"]);
    for topic in &report.topics {
        table.row([
            topic.name.to_string(),
            topic.partition_count.to_string(),
            format_count(topic.offset_count),
            format_bytes(topic.records_bytes as i64),
            time(topic.max_timestamp).unwrap_or_else(|| "–".to_owned()),
        ]);
    }
    table.write("", out)?;
    if !report.missing.is_empty() {
        writeln!(out, "\nMissing:")?;
    }
    for missing in &report.missing {
        writeln!(out, "  {}", printable(missing.clone()))?;
    }
    writeln!(out, "\nNever restored: {}.", NEVER_RESTORED.join(", "))?;
    Ok(())
}
