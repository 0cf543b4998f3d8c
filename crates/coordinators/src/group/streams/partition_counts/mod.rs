//! How many partitions the topics of a topology have, and so how many tasks there are.
//!
//! A repartition topic without an explicit partition count gets the largest count among the sources
//! of the subtopologies that write to it. Co-partitioned topics must have the same count. A
//! changelog has one partition per task.
//!
//! Kafka takes only the sources whose counts it knows already. That rule applies to topologies with
//! loops, such as foreign-key joins, and to internal topics that Kafka has created by it.

use std::collections::{BTreeMap, BTreeSet};

use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::codec::Text;
use milena_protocol::coordinator_record::streams_group::{
    StreamsGroupTopologySubtopology, StreamsGroupTopologyTopicInfo, StreamsGroupTopologyValue,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::PartitionIndex;

use super::task::TaskId;
use super::topology;
use crate::group::decision::GroupError;

/// The most partitions that a topology may read, counted for each subtopology. It bounds the tasks,
/// which the coordinator builds and assigns one by one.
const MAX_INPUT_PARTITIONS: i64 = 200_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InternalTopicSpec {
    pub name: Text,
    pub partitions: i32,
    /// The replication factor, or −1 for the brokers' default.
    pub replication_factor: i16,
    pub configs: Vec<(Text, Text)>,
}

/// Why the members cannot process anything yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum TopologyProblem {
    /// Topics that the application reads do not exist.
    MissingSourceTopics(String),
    IncorrectlyPartitioned(String),
    MissingInternalTopics(Vec<InternalTopicSpec>),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ResolvedTopology {
    /// The number of partitions of internal topics, as far as it could be decided.
    pub internal_counts: BTreeMap<Text, i32>,
    /// The number of tasks by subtopology, and whether they have state; empty while there is a
    /// problem.
    pub tasks: BTreeMap<Text, (i32, bool)>,
    pub problem: Option<TopologyProblem>,
}

impl ResolvedTopology {
    /// Returns all tasks, interleaving the subtopologies, each with whether it is stateful.
    pub(super) fn each_task(&self) -> Vec<(TaskId, bool)> {
        let most = self.tasks.values().map(|(count, _)| *count).max().unwrap_or(0);
        let of_partition = |partition: i32| {
            let with_it = self.tasks.iter().filter(move |(_, (count, _))| partition < *count);
            with_it.map(move |(subtopology, (_, has_state))| {
                let subtopology = subtopology.clone();
                (TaskId { subtopology, partition: PartitionIndex(partition) }, *has_state)
            })
        };
        (0..most).flat_map(of_partition).collect()
    }
}

/// Which sources decide the partition count of a repartition topic.
#[derive(Clone, Copy)]
enum CountRule {
    /// All sources of all its writers.
    AllSources,
    /// The sources with a known count, of the first writer that has any.
    KnownSources,
}

/// Computes all partition counts.
///
/// # Errors
/// STREAMS_INVALID_TOPOLOGY (130) if no topic with a known count feeds a repartition topic, or the
/// topology reads too many partitions.
pub(super) fn resolve(
    topology: &StreamsGroupTopologyValue,
    topics: &MetadataImage,
) -> Result<ResolvedTopology, GroupError> {
    let fits = |it: &ResolvedTopology| {
        !matches!(it.problem, Some(TopologyProblem::IncorrectlyPartitioned(_)))
    };
    let as_kafka = || resolve_by(CountRule::KnownSources, topology, topics);
    match resolve_by(CountRule::AllSources, topology, topics) {
        Ok(resolved) if fits(&resolved) => Ok(resolved),
        Ok(resolved) => Ok(as_kafka().ok().filter(fits).unwrap_or(resolved)),
        Err(_) => as_kafka(),
    }
}

fn resolve_by(
    rule: CountRule,
    topology: &StreamsGroupTopologyValue,
    topics: &MetadataImage,
) -> Result<ResolvedTopology, GroupError> {
    let subtopologies = &topology.subtopologies;
    let count_of = |name: &Text| topics.topic(name).map(|topic| topic.partition_count());
    let external: BTreeSet<&Text> = subtopologies.iter().flat_map(|it| &it.source_topics).collect();
    let mut counts: BTreeMap<&Text, i32> = BTreeMap::new();
    let mut missing: Vec<&str> = Vec::new();
    for name in &external {
        match count_of(name) {
            Some(count) => _ = counts.insert(name, count),
            None => missing.push(name),
        }
    }
    if !missing.is_empty() {
        let detail = format!("Source topics {} are missing.", missing.join(", "));
        let problem = Some(TopologyProblem::MissingSourceTopics(detail));
        return Ok(ResolvedTopology { problem, ..Default::default() });
    }
    count_repartition_topics(rule, subtopologies, &mut counts)?;
    let mut resolved = ResolvedTopology::default();
    if let Err(detail) = join_counts(subtopologies, &mut counts) {
        resolved.problem = Some(TopologyProblem::IncorrectlyPartitioned(detail));
        return Ok(resolved);
    }
    check_input_partitions(subtopologies, &counts)?;
    let mut to_create: BTreeMap<&Text, InternalTopicSpec> = BTreeMap::new();
    let mut tasks = BTreeMap::new();
    for subtopology in subtopologies {
        let of_sources = topology::sources(subtopology).filter_map(|name| counts.get(name));
        let task_count = of_sources.max().copied().unwrap_or(0);
        let changelogs = subtopology.state_changelog_topics.iter();
        // A source topic can serve as the changelog of a table.
        let changelogs = changelogs.filter(|topic| !external.contains(&topic.name));
        let repartitioned = subtopology
            .repartition_source_topics
            .iter()
            .map(|topic| (topic, counts.get(&topic.name).copied().unwrap_or(task_count)));
        for (topic, count) in repartitioned.chain(changelogs.map(|topic| (topic, task_count))) {
            resolved.internal_counts.insert(topic.name.clone(), count);
            match count_of(&topic.name) {
                None => _ = to_create.insert(&topic.name, specify(topic, count)),
                Some(existing) if existing != count => {
                    let detail = format!(
                        "Internal topic {} has {existing} partitions instead of {count}. Reset the \
                         application, or delete the topic if its records are not needed.",
                        topic.name
                    );
                    resolved.problem = Some(TopologyProblem::IncorrectlyPartitioned(detail));
                    return Ok(resolved);
                }
                Some(_) => {}
            }
        }
        let has_state = !subtopology.state_changelog_topics.is_empty();
        tasks.insert(subtopology.subtopology_id.clone(), (task_count, has_state));
    }
    if to_create.is_empty() {
        resolved.tasks = tasks;
    } else {
        let missing = to_create.into_values().collect();
        resolved.problem = Some(TopologyProblem::MissingInternalTopics(missing));
    }
    Ok(resolved)
}

fn check_input_partitions(
    subtopologies: &[StreamsGroupTopologySubtopology],
    counts: &BTreeMap<&Text, i32>,
) -> Result<(), GroupError> {
    let inputs = subtopologies.iter().flat_map(topology::sources);
    let count: i64 = inputs.filter_map(|name| counts.get(name).copied()).map(i64::from).sum();
    if count <= MAX_INPUT_PARTITIONS {
        return Ok(());
    }
    let message = format!(
        "The subtopologies read {count} partitions together, and the limit is \
         {MAX_INPUT_PARTITIONS}. Split the application."
    );
    Err(GroupError::new(ErrorCode::STREAMS_INVALID_TOPOLOGY, message))
}

fn specify(topic: &StreamsGroupTopologyTopicInfo, partitions: i32) -> InternalTopicSpec {
    let configs = topic.topic_configs.iter().map(|it| (it.key.clone(), it.value.clone()));
    InternalTopicSpec {
        name: topic.name.clone(),
        partitions,
        replication_factor: if topic.replication_factor > 0 {
            topic.replication_factor
        } else {
            -1
        },
        configs: configs.collect(),
    }
}

/// Derives the partition counts of repartition topics from the topics that feed them.
fn count_repartition_topics<'a>(
    rule: CountRule,
    subtopologies: &'a [StreamsGroupTopologySubtopology],
    counts: &mut BTreeMap<&'a Text, i32>,
) -> Result<(), GroupError> {
    let invalid = |message| Err(GroupError::new(ErrorCode::STREAMS_INVALID_TOPOLOGY, message));
    let mut writers: BTreeMap<&Text, Vec<usize>> = BTreeMap::new();
    for (index, subtopology) in subtopologies.iter().enumerate() {
        for name in &subtopology.repartition_sink_topics {
            writers.entry(name).or_default().push(index);
        }
    }
    let mut open: BTreeSet<&Text> = BTreeSet::new();
    for topic in subtopologies.iter().flat_map(|it| &it.repartition_source_topics) {
        if topic.partitions.0 > 0 {
            counts.insert(&topic.name, topic.partitions.0);
        } else if writers.contains_key(&topic.name) {
            open.insert(&topic.name);
        } else {
            return invalid(format!(
                "No part of the topology writes the repartition topic {}.",
                topic.name
            ));
        }
    }
    while !open.is_empty() {
        let open_count = open.len();
        match rule {
            CountRule::AllSources => count_by_all(subtopologies, &writers, &mut open, counts),
            CountRule::KnownSources => count_by_known(subtopologies, &mut open, counts),
        }
        if open.len() == open_count {
            let names: Vec<&str> = open.iter().map(|name| &***name).collect();
            return invalid(format!(
                "The partition counts of the repartition topics {} depend only on each other. Set \
                 the count of one of them.",
                names.join(", ")
            ));
        }
    }
    Ok(())
}

/// One round of [`CountRule::AllSources`].
fn count_by_all<'a>(
    subtopologies: &'a [StreamsGroupTopologySubtopology],
    writers: &BTreeMap<&'a Text, Vec<usize>>,
    open: &mut BTreeSet<&'a Text>,
    counts: &mut BTreeMap<&'a Text, i32>,
) {
    // Once for each subtopology, not for each topic that it writes.
    let largest_input = |subtopology| {
        let mut inputs = topology::sources(subtopology);
        inputs.try_fold(None, |most: Option<i32>, name| Some(most.max(Some(*counts.get(name)?))))
    };
    let largest_inputs: Vec<_> = subtopologies.iter().map(largest_input).collect();
    let decided: Vec<(&Text, i32)> = open
        .iter()
        .filter_map(|name| {
            let feeds = writers.get(*name)?.iter().map(|index| *largest_inputs.get(*index)?);
            let known: Option<Vec<Option<i32>>> = feeds.collect();
            Some((*name, known?.into_iter().flatten().max()?))
        })
        .collect();
    for (name, count) in decided {
        open.remove(name);
        counts.insert(name, count);
    }
}

/// One round of [`CountRule::KnownSources`].
fn count_by_known<'a>(
    subtopologies: &'a [StreamsGroupTopologySubtopology],
    open: &mut BTreeSet<&'a Text>,
    counts: &mut BTreeMap<&'a Text, i32>,
) {
    for subtopology in subtopologies {
        let known = topology::sources(subtopology).filter_map(|name| counts.get(name).copied());
        let Some(count) = known.max() else { continue };
        for name in &subtopology.repartition_sink_topics {
            if open.remove(name) {
                counts.insert(name, count);
            }
        }
    }
}

/// Gives co-partitioned topics the same count, or returns why that is impossible.
fn join_counts<'a>(
    subtopologies: &'a [StreamsGroupTopologySubtopology],
    counts: &mut BTreeMap<&'a Text, i32>,
) -> Result<(), String> {
    for subtopology in subtopologies {
        for group in &subtopology.copartition_groups {
            let at = |index: &i16| usize::try_from(*index).ok();
            let external = group.source_topics.iter();
            let external = external.filter_map(|it| subtopology.source_topics.get(at(it)?));
            let repartitioned = group.repartition_source_topics.iter();
            let repartitioned: Vec<&StreamsGroupTopologyTopicInfo> = repartitioned
                .filter_map(|it| subtopology.repartition_source_topics.get(at(it)?))
                .collect();
            let fixed = repartitioned.iter().filter(|topic| topic.partitions.0 > 0);
            // The counts of existing topics, and declared counts, cannot change.
            let firm: Vec<&Text> = external.chain(fixed.map(|topic| &topic.name)).collect();
            let count = |name: &&Text| counts.get(*name).copied().unwrap_or(0);
            let wanted = match firm.split_first() {
                Some((first, rest)) => {
                    let wanted = count(first);
                    if let Some(other) = rest.iter().find(|name| count(name) != wanted) {
                        let found = count(other);
                        let is_internal = repartitioned.iter().any(|topic| topic.name == **other);
                        return Err(if is_internal && !group.source_topics.is_empty() {
                            format!(
                                "Number of partitions [{found}] of repartition topic [{other}] \
                                 doesn't match number of partitions [{wanted}] of the source \
                                 topic. Give it as many partitions as {first}."
                            )
                        } else {
                            format!(
                                "Following topics do not have the same number of partitions: \
                                 [{{{first}={wanted}, {other}={found}}}]. Repartition one of them \
                                 before the join."
                            )
                        });
                    }
                    wanted
                }
                None => repartitioned.iter().map(|topic| count(&&topic.name)).max().unwrap_or(0),
            };
            for topic in repartitioned {
                counts.insert(&topic.name, wanted);
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
