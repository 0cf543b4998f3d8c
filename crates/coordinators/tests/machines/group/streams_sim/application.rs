//! The applications that the simulated processes run, and how many tasks and partitions follow from
//! their topics.

use std::collections::BTreeMap;

use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::api::streams_group_heartbeat::{
    StreamsGroupHeartbeatCopartitionGroup, StreamsGroupHeartbeatSubtopology,
    StreamsGroupHeartbeatTopicInfo, StreamsGroupHeartbeatTopology,
};
use milena_protocol::ids::PartitionIndex;

/// The topics that applications read. The others are created for them.
pub const SOURCES: [&str; 2] = ["in", "other"];

/// The number of tasks of a subtopology, and of partitions of its internal topics.
enum TaskCount {
    Of(&'static str),
    Most(&'static str, &'static str),
    Fixed(i32),
}

/// A subtopology. No two applications use the same id.
struct Subtopology {
    id: &'static str,
    sources: &'static [&'static str],
    writes: &'static [&'static str],
    /// A repartition topic with its own number of partitions, or 0.
    reads: Option<(&'static str, i32)>,
    changelog: Option<&'static str>,
    /// Whether it joins its source with the repartition topic.
    joins: bool,
    tasks: TaskCount,
}

const BASIC: Subtopology = Subtopology {
    id: "copy",
    sources: &["in"],
    writes: &[],
    reads: None,
    changelog: None,
    joins: false,
    tasks: TaskCount::Of("in"),
};

const APPLICATIONS: [&[Subtopology]; 4] = [
    &[BASIC],
    &[
        Subtopology { id: "split", writes: &["by-word"], ..BASIC },
        Subtopology {
            id: "count",
            sources: &[],
            reads: Some(("by-word", 0)),
            changelog: Some("counts"),
            ..BASIC
        },
    ],
    &[
        Subtopology {
            id: "rekey",
            sources: &["other"],
            writes: &["rekeyed"],
            tasks: TaskCount::Of("other"),
            ..BASIC
        },
        Subtopology {
            id: "join",
            reads: Some(("rekeyed", 0)),
            changelog: Some("joined"),
            joins: true,
            ..BASIC
        },
    ],
    &[
        Subtopology {
            id: "merge",
            sources: &["in", "other"],
            writes: &["narrow"],
            changelog: Some("seen"),
            tasks: TaskCount::Most("in", "other"),
            ..BASIC
        },
        Subtopology {
            id: "sum",
            sources: &[],
            reads: Some(("narrow", 2)),
            changelog: Some("sums"),
            tasks: TaskCount::Fixed(2),
            ..BASIC
        },
    ],
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReleasedApplication {
    pub epoch: i32,
    index: usize,
}

impl ReleasedApplication {
    pub fn new(epoch: i32, choice: u64) -> Self {
        Self { epoch, index: choice as usize % APPLICATIONS.len() }
    }

    pub fn with(subtopology: &str) -> Option<Self> {
        let has_it = |parts: &&[Subtopology]| parts.iter().any(|it| it.id == subtopology);
        let index = APPLICATIONS.iter().position(has_it)?;
        Some(Self { epoch: 0, index })
    }

    fn subtopologies(&self) -> &'static [Subtopology] {
        APPLICATIONS[self.index]
    }

    pub fn has(&self, subtopology: &str) -> bool {
        self.subtopologies().iter().any(|it| it.id == subtopology)
    }

    pub fn reads(subtopology: &str, topic: &str) -> bool {
        let mut all = APPLICATIONS.iter().copied().flatten();
        all.any(|it| it.id == subtopology && it.sources.contains(&topic))
    }

    /// Returns each subtopology's task count and whether its tasks are stateful, or `None` if a
    /// source topic does not exist.
    pub fn tasks(&self, topics: &MetadataImage) -> Option<BTreeMap<&'static str, (i32, bool)>> {
        let each = self.subtopologies().iter();
        each.map(|it| Some((it.id, (it.tasks.in_image(topics)?, it.changelog.is_some())))).collect()
    }

    /// Returns the expected partition count of each internal topic.
    pub fn internal_topics(&self, topics: &MetadataImage) -> Option<BTreeMap<&'static str, i32>> {
        let mut found = BTreeMap::new();
        for it in self.subtopologies() {
            let count = it.tasks.in_image(topics)?;
            let names = it.reads.map(|(name, _)| name).into_iter().chain(it.changelog);
            found.extend(names.map(|name| (name, count)));
        }
        Some(found)
    }

    pub fn topology(&self) -> StreamsGroupHeartbeatTopology {
        let topic = |name: &str, count: i32| StreamsGroupHeartbeatTopicInfo {
            name: name.into(),
            partitions: PartitionIndex(count),
            ..Default::default()
        };
        let names = |names: &[&str]| names.iter().map(|name| (*name).into()).collect();
        let joined = StreamsGroupHeartbeatCopartitionGroup {
            source_topics: vec![0],
            source_topic_regex: Vec::new(),
            repartition_source_topics: vec![0],
        };
        let subtopologies =
            self.subtopologies().iter().map(|it| StreamsGroupHeartbeatSubtopology {
                subtopology_id: it.id.into(),
                source_topics: names(it.sources),
                source_topic_regex: Vec::new(),
                state_changelog_topics: it.changelog.iter().map(|name| topic(name, 0)).collect(),
                repartition_sink_topics: names(it.writes),
                repartition_source_topics: it.reads.iter().map(|it| topic(it.0, it.1)).collect(),
                copartition_groups: if it.joins { vec![joined.clone()] } else { Vec::new() },
            });
        StreamsGroupHeartbeatTopology { epoch: self.epoch, subtopologies: subtopologies.collect() }
    }
}

impl TaskCount {
    fn in_image(&self, topics: &MetadataImage) -> Option<i32> {
        let count = |name: &str| Some(topics.topic(name)?.partition_count());
        match self {
            Self::Of(source) => count(source),
            Self::Most(one, other) => Some(count(one)?.max(count(other)?)),
            Self::Fixed(count) => Some(*count),
        }
    }
}
