//! `milena group seek`.

use std::collections::BTreeMap;
use std::io::Write;
use std::time::{Duration, Instant};

use clap::Args;
use milena_client::ClientError;
use milena_client::admin::{Admin, OffsetSpec, TopicPartition};
use milena_client::error::Refused;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex};
use serde_json::json;

use super::describe::SHARE;
use super::place::{KnownOffsets, Place, SeekTarget};
use crate::connect::{Connect, block_on};
use crate::offsets::{find_offsets, take_offset};
use crate::output::{CliError, next_step_of, print_failure, print_stderr, write_json};
use crate::table::Table;
use milena_broker::system::clock::WallClock;

/// The delay before retrying a coordinator that is not ready.
const BACKOFF: Duration = Duration::from_millis(200);

/// The arguments of `milena group seek`.
#[derive(Args, Clone, Debug)]
pub struct Seek {
    /// The group id. The group must have no members.
    group: String,
    /// The topic whose offsets to reset.
    #[arg(long)]
    topic: String,
    /// Resets only this partition.
    #[arg(short, long)]
    partition: Option<i32>,
    #[command(flatten)]
    place: Place,
    /// If the group does not exist, creates it as a share group instead of a consumer group.
    #[arg(long)]
    share: bool,
    /// Shows the new offsets without committing them.
    #[arg(long)]
    dry_run: bool,
    /// Prints JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
}

/// The result for each partition.
type CommitResults = Vec<(TopicPartition, Result<(), Refused>)>;

pub fn run(arguments: &Seek, out: &mut impl Write) -> Result<(), CliError> {
    let (wanted, each) = block_on(async {
        let admin = Admin::new(arguments.connect.client().await?);
        let kind = match arguments.share {
            true => SHARE,
            false => admin.describe_group(&arguments.group).await.map_or("", |group| group.kind),
        };
        let wanted = wanted(&admin, arguments, kind).await?;
        let each = match arguments.dry_run {
            true => Vec::new(),
            false => commit(&admin, arguments, kind, &wanted).await?,
        };
        Ok((wanted, each))
    })?;
    let refused: Vec<_> =
        each.iter().filter_map(|(place, result)| Some((place, result.as_ref().err()?))).collect();
    for ((topic, partition), why) in &refused {
        print_failure(format_args!("group {}, {topic} {partition}: {why}", arguments.group));
    }
    if refused.iter().any(|(_, why)| why.code == ErrorCode::UNKNOWN_MEMBER_ID) {
        print_stderr(
            "        offsets can be set while a group has no members: stop its consumers first",
        );
    }
    if let Some((_, why)) = refused.first() {
        next_step_of(why.code)
            .into_iter()
            .for_each(|step| print_stderr(format_args!("        {step}")));
        return Err(CliError::PartialFailure);
    }
    if arguments.json {
        let told: Vec<_> = wanted
            .iter()
            .map(|((topic, partition), offset)| {
                json!({ "topic": topic, "partition": partition.0, "offset": offset.0 })
            })
            .collect();
        return Ok(write_json(&told, out)?);
    }
    let mut table = Table::new(&["TOPIC", ">PARTITION", ">NEXT"]);
    for ((topic, partition), offset) in wanted {
        table.row([topic, partition.to_string(), offset.to_string()]);
    }
    table.write("", out)?;
    if arguments.dry_run {
        writeln!(out, "nothing was changed")?;
    }
    Ok(())
}

/// Commits the offsets, retrying while the coordinator is not ready. In a new cluster, its internal
/// topic has only just been created.
async fn commit(
    admin: &Admin,
    arguments: &Seek,
    kind: &str,
    wanted: &BTreeMap<TopicPartition, Offset>,
) -> Result<CommitResults, CliError> {
    let deadline = Instant::now() + admin.client().options().patience;
    loop {
        let asked_at = Instant::now();
        let each = match set(admin, &arguments.group, kind, wanted).await {
            // The coordinator is down; another broker will take over shortly.
            Err(ClientError::Unreachable { .. }) if Instant::now() < deadline => {
                tokio::time::sleep(BACKOFF).await;
                continue;
            }
            each => each?,
        };
        let passes = |result: &Result<(), Refused>| {
            result.as_ref().is_err_and(|refused| refused.code.is_retriable())
        };
        // Give up if another attempt as slow as this one would miss the deadline.
        let is_late = Instant::now() + asked_at.elapsed() >= deadline;
        if is_late || !each.iter().any(|(_, result)| passes(result)) {
            return Ok(each);
        }
        tokio::time::sleep(BACKOFF).await;
    }
}

async fn set(
    admin: &Admin,
    group: &str,
    kind: &str,
    wanted: &BTreeMap<TopicPartition, Offset>,
) -> Result<CommitResults, ClientError> {
    match kind {
        SHARE => admin.set_share_group_offsets(group, wanted).await,
        _ => admin.set_group_offsets(group, wanted).await,
    }
}

async fn committed(
    admin: &Admin,
    group: &str,
    kind: &str,
) -> Result<BTreeMap<TopicPartition, Offset>, ClientError> {
    if kind != SHARE {
        return admin.group_offsets(group).await;
    }
    let known = admin.share_group_offsets(group).await?;
    Ok(known.into_iter().map(|(place, position)| (place, position.start)).collect())
}

async fn wanted(
    admin: &Admin,
    arguments: &Seek,
    kind: &str,
) -> Result<BTreeMap<TopicPartition, Offset>, CliError> {
    let (name, target) = (&arguments.topic, arguments.place.target(WallClock.now()));
    let topic = admin.describe_topic(name).await?;
    let partitions = topic.partitions.iter().map(|partition| partition.index);
    let is_wanted = |index: &PartitionIndex| arguments.partition.is_none_or(|one| one == index.0);
    let partitions: Vec<PartitionIndex> = partitions.filter(is_wanted).collect();
    if partitions.is_empty() {
        return Err(CliError::Cannot(format!("topic {name} has no such partition")));
    }
    // The start of the log is looked up first, so that it is never after the other offsets.
    let mut first = find_offsets(admin, &topic, &partitions, OffsetSpec::Earliest).await?;
    let mut since = find_offsets(admin, &topic, &partitions, target.spec()).await?;
    let mut end = find_offsets(admin, &topic, &partitions, OffsetSpec::Latest).await?;
    let committed = match target {
        SeekTarget::By(_) => committed(admin, &arguments.group, kind).await?,
        _ => BTreeMap::new(),
    };
    let mut wanted = BTreeMap::new();
    for index in partitions {
        let place = (name.clone(), index);
        let known = KnownOffsets {
            earliest: take_offset(&mut first, index)?,
            latest: take_offset(&mut end, index)?,
            committed: committed.get(&place).copied(),
            since: take_offset(&mut since, index)?,
        };
        let offset = target.offset(known).ok_or_else(|| {
            let group = &arguments.group;
            CliError::Cannot(format!("group {group} has no offset in {name} {index}; use --to"))
        })?;
        wanted.insert(place, offset);
    }
    Ok(wanted)
}
