//! `milena group describe`: shows a group's members, offsets and consumer lag, in records and in
//! time.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::Duration;

use clap::Args;
use futures_util::stream::{self, StreamExt};
use milena_client::admin::{Admin, DescribedGroup, StreamsGroup, TopicPartition};
use milena_protocol::ids::{Offset, PartitionIndex, Timestamp};
use serde_json::json;

use super::age::format_age;
use super::tasks;
use crate::connect::{Connect, block_on};
use crate::observations::observations;
use crate::offsets::{OffsetRange, partition_ends};
use crate::output::{CliError, counted, format_count, write_json};
use crate::table::Table;
use milena_admin::health::HeldLetters;
use milena_broker::system::clock::WallClock;

/// The maximum number of concurrent fetches for the oldest unread records.
const FETCHES_AT_ONCE: usize = 16;

/// The group type of share groups.
pub const SHARE: &str = "share";
/// The group type of streams groups.
const STREAMS: &str = "streams";

/// The arguments of `milena group describe`.
#[derive(Args, Clone, Debug)]
pub struct Describe {
    /// The group id.
    group: String,
    /// Prints JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
}

/// A partition that a group has read or is assigned.
struct PartitionProgress {
    place: TopicPartition,
    committed: Option<Offset>,
    ends: Option<OffsetRange>,
    member: Option<String>,
    /// The age of the oldest unread record, if known.
    behind: Option<Duration>,
    /// The number of records that a share group has yet to process, if the broker knows it. Records
    /// after the next one may already be processed.
    open: Option<i64>,
}

impl PartitionProgress {
    /// Returns the next offset that the group will read: its committed offset, or the log start
    /// offset if that record was deleted. `None` without a committed offset, because the consumer
    /// then decides.
    fn next(&self) -> Option<Offset> {
        Some(self.committed?.max(self.ends?.first))
    }

    /// Returns the number of unread offsets.
    fn lag(&self) -> Option<i64> {
        self.open.or_else(|| Some((self.ends?.end.0 - self.next()?.0).max(0)))
    }

    fn end(&self) -> Option<i64> {
        self.ends.map(|ends| ends.end.0)
    }

    /// Looks up the age of the oldest unread record, if there is one.
    async fn with_lag_age(mut self, admin: &Admin, now: Timestamp) -> Self {
        let Some(next) = self.next() else { return self };
        if self.lag() == Some(0) {
            self.behind = Some(Duration::ZERO);
            return self;
        }
        let (topic, partition) = &self.place;
        // The caller may be allowed to describe the group but not to read the topic.
        let Ok(found) = admin.first_record(topic, *partition, next).await else { return self };
        self.behind = match found {
            None => Some(Duration::ZERO),
            Some(first) if first.timestamp == Timestamp::NONE => None,
            Some(first) => {
                let age_ms = now.0.saturating_sub(first.timestamp.0);
                Some(Duration::from_millis(u64::try_from(age_ms).unwrap_or(0)))
            }
        };
        self
    }
}

pub fn run(arguments: &Describe, out: &mut impl Write) -> Result<(), CliError> {
    let (group, progress, held, application) = block_on(async {
        let admin = Admin::new(arguments.connect.client().await?);
        let group = admin.describe_group(&arguments.group).await?;
        let offsets = offsets(&admin, &group).await?;
        let progress = progress(&admin, &group, &offsets).await?;
        let now = WallClock.now();
        let aged = progress.into_iter().map(|one| one.with_lag_age(&admin, now));
        let progress: Vec<_> = stream::iter(aged).buffered(FETCHES_AT_ONCE).collect().await;
        let held = held_letters(&admin, &group).await?;
        let application = match group.kind {
            STREAMS => Some(admin.describe_streams_group(&arguments.group).await?),
            _ => None,
        };
        Ok((group, progress, held, application))
    })?;
    if arguments.json {
        let shown = group_json(&group, &progress, &held, application.as_ref());
        return Ok(write_json(&shown, out)?);
    }
    let lag: i64 = progress.iter().filter_map(PartitionProgress::lag).sum();
    let behind = progress.iter().filter_map(|one| one.behind).max().filter(|age| !age.is_zero());
    writeln!(
        out,
        "{}: {}, {}, {}, coordinated by node {}, {} behind{}",
        group.group,
        group.state,
        group.kind,
        counted(group.members.len(), "member"),
        group.coordinator,
        counted(usize::try_from(lag).unwrap_or(0), "record"),
        behind.map(|age| format!(", the oldest {} old", format_age(age))).unwrap_or_default()
    )?;
    for HeldLetters { records, why } in &held {
        let records = counted(usize::try_from(*records).unwrap_or(0), "record");
        writeln!(out, "{records} without a dead letter: {why}")?;
    }
    if let Some(application) = &application {
        tasks::write(application, out)?;
    } else if !group.members.is_empty() {
        writeln!(out)?;
        let mut table = Table::new(&["MEMBER", "CLIENT", "HOST", ">PARTITIONS"]);
        for member in &group.members {
            let id = member.instance_id.as_ref().unwrap_or(&member.member_id);
            let count = member.assigned.len().to_string();
            table.row([id.clone(), member.client_id.clone(), member.host.clone(), count]);
        }
        table.write("", out)?;
    }
    if !progress.is_empty() {
        writeln!(out)?;
        let mut table =
            Table::new(&["TOPIC", ">PARTITION", ">NEXT", ">END", ">LAG", ">BEHIND", "READ BY"]);
        let shown = |count: Option<i64>| count.map_or("–".to_owned(), format_count);
        for one in &progress {
            table.row([
                one.place.0.clone(),
                one.place.1.to_string(),
                shown(one.committed.map(|offset| offset.0)),
                shown(one.end()),
                shown(one.lag()),
                one.behind.map_or("–".to_owned(), format_age),
                one.member.clone().unwrap_or_default(),
            ]);
        }
        table.write("", out)?;
    }
    Ok(())
}

/// Returns a share group's dead-letter records that the brokers cannot write.
async fn held_letters(admin: &Admin, group: &DescribedGroup) -> Result<Vec<HeldLetters>, CliError> {
    if group.kind != SHARE {
        return Ok(Vec::new());
    }
    let noticed = observations(admin, &admin.describe_cluster().await?).await;
    let held = noticed
        .into_iter()
        .filter_map(|(_, mut noticed)| noticed.held_letters.remove(&group.group));
    Ok(held.collect())
}

/// Returns the next offset in each partition and, for a share group, the number of unprocessed
/// records.
async fn offsets(
    admin: &Admin,
    group: &DescribedGroup,
) -> Result<BTreeMap<TopicPartition, (Offset, Option<i64>)>, CliError> {
    if group.kind == SHARE {
        let known = admin.share_group_offsets(&group.group).await?;
        return Ok(known.into_iter().map(|(place, it)| (place, (it.start, it.lag))).collect());
    }
    let known = admin.group_offsets(&group.group).await?;
    Ok(known.into_iter().map(|(place, offset)| (place, (offset, None))).collect())
}

async fn progress(
    admin: &Admin,
    group: &DescribedGroup,
    offsets: &BTreeMap<TopicPartition, (Offset, Option<i64>)>,
) -> Result<Vec<PartitionProgress>, CliError> {
    // Several members of a share group may read a partition.
    let mut readers: BTreeMap<&TopicPartition, String> = BTreeMap::new();
    for member in &group.members {
        let name = member.instance_id.as_deref().unwrap_or(&member.client_id);
        for place in &member.assigned {
            let names = readers.entry(place).or_default();
            if !names.is_empty() {
                names.push_str(", ");
            }
            names.push_str(name);
        }
    }
    let places: BTreeSet<&TopicPartition> = offsets.keys().chain(readers.keys().copied()).collect();
    let mut topics: BTreeMap<&str, Vec<PartitionIndex>> = BTreeMap::new();
    for (topic, partition) in &places {
        topics.entry(topic).or_default().push(*partition);
    }
    let (mut known, mut sizes) = (BTreeMap::new(), BTreeMap::new());
    for (name, partitions) in topics {
        // A deleted topic has no offsets.
        let Ok(topic) = admin.describe_topic(name).await else { continue };
        sizes.insert(name.to_owned(), topic.partitions.len());
        for (index, ends) in partition_ends(admin, &topic, &partitions).await? {
            known.extend(ends.ok().map(|ends| ((name.to_owned(), index), ends)));
        }
    }
    // A task may refer to a partition number that only some of its topics have.
    let exists = |(topic, partition): &TopicPartition| {
        let size = sizes.get(topic).copied().unwrap_or(usize::MAX);
        usize::try_from(partition.0).is_ok_and(|index| index < size)
    };
    let places = places.into_iter().filter(|place| offsets.contains_key(*place) || exists(place));
    let progress = places.map(|place| PartitionProgress {
        place: place.clone(),
        committed: offsets.get(place).map(|(next, _)| *next),
        open: offsets.get(place).and_then(|(_, open)| *open),
        ends: known.get(place).copied(),
        behind: None,
        member: readers.get(place).cloned(),
    });
    Ok(progress.collect())
}

fn group_json(
    group: &DescribedGroup,
    progress: &[PartitionProgress],
    held_letters: &[HeldLetters],
    application: Option<&StreamsGroup>,
) -> serde_json::Value {
    let members = group.members.iter().map(|member| {
        json!({
            "member_id": member.member_id,
            "instance_id": member.instance_id,
            "client_id": member.client_id,
            "host": member.host,
            "partitions": member.assigned.len(),
        })
    });
    let partitions = progress.iter().map(|one| {
        json!({
            "topic": one.place.0,
            "partition": one.place.1.0,
            "committed": one.committed.map(|offset| offset.0),
            "end": one.end(),
            "lag": one.lag(),
            "lag_seconds": one.behind.map(|age| age.as_secs_f64()),
            "member": one.member,
        })
    });
    let mut shown = json!({
        "group": group.group,
        "state": group.state,
        "kind": group.kind,
        "assignor": group.assignor,
        "coordinator": group.coordinator.0,
        "members": members.collect::<Vec<_>>(),
        "partitions": partitions.collect::<Vec<_>>(),
        "held_letters": held_letters,
    });
    if let (Some(application), Some(fields)) = (application, shown.as_object_mut()) {
        fields.extend(tasks::to_json(application));
    }
    shown
}
