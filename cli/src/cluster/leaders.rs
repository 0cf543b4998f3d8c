//! `milena cluster leaders`: shows how many partitions each broker leads, elects leaders and moves
//! leadership.

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::Arc;

use clap::{Args, Subcommand};
use milena_client::ClientError;
use milena_client::admin::{Admin, Election, Move, TopicPartition};
use milena_client::metadata::{Partition, Topic};
use milena_protocol::ids::{NodeId, PartitionIndex};
use milena_reports::format::node_ids::join_ids;
use serde_json::json;

use super::arguments::ClusterArguments;
use super::balancer_client::report_pin;
use super::elected::{SelectedTopic, report_elections, summarize_partitions, topic_partition_json};
use super::unclean::{self, Unclean};
use crate::outage::await_controller;
use crate::output::{CliError, CliResult, write_json};
use crate::table::Table;

/// The arguments of `milena cluster leaders`.
#[derive(Args, Clone, Debug)]
pub struct Leaders {
    #[command(subcommand)]
    change: Option<Change>,
    #[command(flatten)]
    shared: ClusterArguments,
}

#[derive(Clone, Debug, Subcommand)]
enum Change {
    /// Elect the preferred leaders; with --unclean, elect leaders for partitions that have none.
    #[command(after_help = "\
Examples:
  milena cluster leaders elect
  milena cluster leaders elect orders --partition 3 --unclean")]
    Elect(Elect),
    /// Make another broker the preferred leader of a topic's partitions, and elect it.
    #[command(after_help = "Example:\n  milena cluster leaders move orders --partition 3 --to 2")]
    Move(MoveLeaders),
}

/// The arguments of `milena cluster leaders elect`.
#[derive(Args, Clone, Debug)]
struct Elect {
    /// The topics; all topics by default.
    topics: Vec<String>,
    /// Elects leaders only for these partitions of the topic.
    #[arg(short, long, requires = "topics")]
    partition: Vec<i32>,
    #[command(flatten)]
    unclean: Unclean,
}

/// The arguments of `milena cluster leaders move`.
#[derive(Args, Clone, Debug)]
struct MoveLeaders {
    /// The topic whose leadership to move.
    topic: String,
    /// Moves only these partitions.
    #[arg(short, long)]
    partition: Vec<i32>,
    /// The new leader. It must already have a replica of each partition.
    #[arg(long, value_name = "BROKER")]
    to: i32,
}

pub fn run(arguments: &Leaders, out: &mut impl Write) -> CliResult {
    let json = arguments.shared.json;
    arguments.shared.connect.run(async |admin| match &arguments.change {
        None => show(&admin, json, out).await,
        Some(Change::Elect(elect)) => {
            let partitions =
                PartitionSelection { topics: &elect.topics, indexes: &elect.partition };
            if elect.unclean.is_wanted() {
                let topics = partitions.find(&admin).await?;
                return unclean::elect(&admin, &topics, &elect.unclean, json, out).await;
            }
            let named = match elect.topics.as_slice() {
                [] => None,
                _ => Some(places(&partitions.find(&admin).await?)),
            };
            let elected = admin.elect_leaders(Election::Preferred, named.as_deref());
            report_elections(
                &await_controller(&admin, elected).await?,
                "its preferred leader",
                json,
                out,
            )
        }
        Some(Change::Move(wanted)) => move_to(&admin, wanted, json, out).await,
    })
}

/// The topics and partitions selected by the arguments.
struct PartitionSelection<'a> {
    /// Empty for all topics.
    topics: &'a [String],
    /// Empty for all partitions.
    indexes: &'a [i32],
}

impl PartitionSelection<'_> {
    async fn find(&self, admin: &Admin) -> CliResult<Vec<SelectedTopic>> {
        if self.topics.len() > 1 && !self.indexes.is_empty() {
            let why = "--partition needs exactly one topic";
            return Err(CliError::Usage(why.to_owned()));
        }
        let mut topics = Vec::new();
        for name in self.topics {
            topics.push(admin.describe_topic(name).await?);
        }
        if self.topics.is_empty() {
            topics = admin.list_topics().await?;
        }
        topics.into_iter().map(|topic| self.of(topic)).collect()
    }

    fn of(&self, topic: Arc<Topic>) -> CliResult<SelectedTopic> {
        let count = topic.partitions.len();
        let is_there = |index: &i32| topic.partitions.iter().any(|one| one.index.0 == *index);
        if let Some(missing) = self.indexes.iter().find(|index| !is_there(index)) {
            let (topic, partition) = (topic.name.to_string(), PartitionIndex(*missing));
            return Err(ClientError::NoSuchPartition { topic, partition, count }.into());
        }
        let is_meant =
            |one: &&Partition| self.indexes.is_empty() || self.indexes.contains(&one.index.0);
        let partitions = topic.partitions.iter().filter(is_meant).cloned().collect();
        Ok((topic, partitions))
    }
}

/// Returns the selected partitions as pairs of topic and index.
pub fn places(selected: &[SelectedTopic]) -> Vec<TopicPartition> {
    let of_topic = |(topic, partitions): &SelectedTopic| {
        let name = topic.name.to_string();
        partitions.iter().map(move |one| (name.clone(), one.index)).collect::<Vec<_>>()
    };
    selected.iter().flat_map(of_topic).collect()
}

/// How many partitions a broker leads, and for how many it is the preferred leader.
#[derive(Default)]
struct LeadershipCounts {
    leads: usize,
    preferred: usize,
}

async fn show(admin: &Admin, json: bool, out: &mut impl Write) -> CliResult {
    let brokers = admin.describe_cluster().await?.brokers;
    let topics = admin.list_topics().await?;
    let mut shares: BTreeMap<NodeId, LeadershipCounts> = BTreeMap::new();
    shares.extend(brokers.iter().map(|broker| (broker.node_id, LeadershipCounts::default())));
    let (mut elsewhere, mut leaderless) = (Vec::new(), Vec::new());
    for topic in &topics {
        for partition in &topic.partitions {
            let (leader, preferred) = (partition.leader, partition.replicas.first().copied());
            leader.into_iter().for_each(|id| shares.entry(id).or_default().leads += 1);
            preferred.into_iter().for_each(|id| shares.entry(id).or_default().preferred += 1);
            let place = (topic.name.to_string(), partition.index);
            match leader {
                None => leaderless.push(place),
                Some(_) if leader != preferred => elsewhere.push(place),
                Some(_) => {}
            }
        }
    }
    if json {
        let broker = |(id, share): (&NodeId, &LeadershipCounts)| {
            let (leads, preferred) = (share.leads, share.preferred);
            json!({ "id": id.0, "leads": leads, "preferred": preferred })
        };
        let told = json!({
            "brokers": shares.iter().map(broker).collect::<Vec<_>>(),
            "led_by_others": elsewhere.iter().map(topic_partition_json).collect::<Vec<_>>(),
            "without_leader": leaderless.iter().map(topic_partition_json).collect::<Vec<_>>(),
        });
        return Ok(write_json(&told, out)?);
    }
    let mut table = Table::new(&[">BROKER", ">LEADS", ">PREFERRED"]);
    for (id, share) in &shares {
        table.row([id.to_string(), share.leads.to_string(), share.preferred.to_string()]);
    }
    table.write("", out)?;
    if let Some(shown) = summarize_partitions(&elsewhere) {
        writeln!(
            out,
            "\nnot led by the preferred broker: {shown}\n`milena cluster leaders elect` moves \
             leadership back immediately; the controller does so within 30 s"
        )?;
    }
    if let Some(shown) = summarize_partitions(&leaderless) {
        writeln!(
            out,
            "\nwithout a leader: {shown}\nstart a broker that has a replica; if all of them are \
             permanently lost, see `milena cluster leaders elect --help`"
        )?;
    }
    Ok(())
}

/// Makes a broker the first replica of the partitions and elects it as leader.
async fn move_to(
    admin: &Admin,
    wanted: &MoveLeaders,
    json: bool,
    out: &mut impl Write,
) -> CliResult {
    let to = NodeId(wanted.to);
    let topics = std::slice::from_ref(&wanted.topic);
    let selected = PartitionSelection { topics, indexes: &wanted.partition }.find(admin).await?;
    let partitions = || selected.iter().flat_map(|(_, partitions)| partitions);
    let moving = await_controller(admin, admin.reassignments()).await?;
    for one in partitions() {
        let name = format!("{}-{}", wanted.topic, one.index);
        if !one.replicas.contains(&to) {
            let replicas = join_ids(one.replicas.iter());
            return Err(CliError::Cannot(format!(
                "broker {to} cannot lead {name}: its replicas are on {replicas}. Add replicas with \
                 `milena topic alter {} --replicas COUNT`",
                wanted.topic
            )));
        }
        if !one.isr.contains(&to) {
            return Err(CliError::Cannot(format!(
                "broker {to} cannot lead {name} yet: it is not in sync. Start it if it is not \
                 running, and wait until `milena topic describe {}` shows it under ISR",
                wanted.topic
            )));
        }
        if moving.iter().any(|it| it.topic == wanted.topic && it.partition == one.index) {
            return Err(CliError::Cannot(format!(
                "{name} is being reassigned: wait until `milena cluster health` shows no more \
                 reassignments"
            )));
        }
    }
    let first = |one: &&Partition| one.replicas.first() != Some(&to);
    let moves: Vec<Move> = partitions()
        .filter(first)
        .map(|one| {
            let others = one.replicas.iter().copied().filter(|id| *id != to);
            let replicas = std::iter::once(to).chain(others).collect();
            Move { topic: wanted.topic.clone(), partition: one.index, replicas }
        })
        .collect();
    if !moves.is_empty() {
        for (topic, partition, outcome) in await_controller(admin, admin.reassign(&moves)).await? {
            outcome.map_err(|refused| refused.of(format!("{topic}-{partition}")))?;
        }
        report_pin(admin, &wanted.topic).await;
    }
    let places = places(&selected);
    let elected = admin.elect_leaders(Election::Preferred, Some(&places));
    report_elections(
        &await_controller(admin, elected).await?,
        &format!("broker {to} as its leader"),
        json,
        out,
    )
}
