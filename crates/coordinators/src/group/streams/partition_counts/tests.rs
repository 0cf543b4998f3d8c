use milena_protocol::coordinator_record::streams_group::StreamsGroupTopologyCopartitionGroup;

use super::*;
use crate::group::streams::fixture::{internal, names, subtopology, topics};

fn topology(subtopologies: Vec<StreamsGroupTopologySubtopology>) -> StreamsGroupTopologyValue {
    StreamsGroupTopologyValue { epoch: 0, subtopologies }
}

fn missing(resolved: &ResolvedTopology) -> Vec<(&str, i32)> {
    match &resolved.problem {
        Some(TopologyProblem::MissingInternalTopics(missing)) => {
            missing.iter().map(|topic| (&*topic.name, topic.partitions)).collect()
        }
        other => panic!("{other:?}"),
    }
}

/// Two subtopologies: the first re-keys `in`, the second counts by the new key.
fn counting() -> StreamsGroupTopologyValue {
    topology(vec![
        StreamsGroupTopologySubtopology {
            repartition_sink_topics: names(&["by-key"]),
            ..subtopology("0", &["in"])
        },
        StreamsGroupTopologySubtopology {
            repartition_source_topics: vec![internal("by-key", 0)],
            state_changelog_topics: vec![internal("counts", 0)],
            ..subtopology("1", &[])
        },
    ])
}

/// Internal topics must get the partition counts that Kafka Streams would choose itself.
#[test]
fn internal_topics_follow_their_sources() {
    let resolved = resolve(&counting(), &topics(&[("in", 4)])).unwrap();
    assert_eq!(missing(&resolved), [("by-key", 4), ("counts", 4)]);
    assert_eq!(resolved.each_task(), []);
    let all = topics(&[("in", 4), ("by-key", 4), ("counts", 4)]);
    let resolved = resolve(&counting(), &all).unwrap();
    assert_eq!(resolved.problem, None);
    let tasks = resolved.each_task();
    assert_eq!(tasks.len(), 8);
    assert!(tasks.iter().all(|(task, has_state)| *has_state == (*task.subtopology == *"1")));
}

#[test]
fn what_is_missing_or_does_not_fit_is_said() {
    let problem = |existing: &[(&str, i32)]| {
        resolve(&counting(), &topics(existing)).unwrap().problem.expect("a problem")
    };
    assert!(
        matches!(problem(&[]), TopologyProblem::MissingSourceTopics(why) if why.contains("in"))
    );
    let other = problem(&[("in", 4), ("by-key", 3), ("counts", 4)]);
    assert!(
        matches!(other, TopologyProblem::IncorrectlyPartitioned(why) if why.contains("by-key"))
    );
}

/// Otherwise equal keys would land in different tasks, and a join would miss records.
#[test]
fn joined_topics_have_the_same_count() {
    let join = |external: &[&str], repartitioned: Vec<StreamsGroupTopologyTopicInfo>| {
        let all = |count: usize| (0..i16::try_from(count).unwrap()).collect();
        let group = StreamsGroupTopologyCopartitionGroup {
            source_topics: all(external.len()),
            repartition_source_topics: all(repartitioned.len()),
            ..Default::default()
        };
        let sinks = names(&["r", "s"]);
        let writer = StreamsGroupTopologySubtopology {
            repartition_sink_topics: sinks,
            ..subtopology("0", &["wide"])
        };
        let joining = StreamsGroupTopologySubtopology {
            repartition_source_topics: repartitioned,
            copartition_groups: vec![group],
            ..subtopology("1", external)
        };
        let existing = topics(&[("wide", 8), ("a", 3), ("b", 3), ("c", 5)]);
        resolve(&topology(vec![writer, joining]), &existing).unwrap()
    };
    // External topics set the count, then fixed ones, then the largest.
    assert_eq!(missing(&join(&["a", "b"], vec![internal("r", 0)])), [("r", 3)]);
    assert_eq!(missing(&join(&[], vec![internal("r", 0), internal("s", 6)])), [("r", 6), ("s", 6)]);
    assert_eq!(missing(&join(&[], vec![internal("r", 0), internal("s", 0)])), [("r", 8), ("s", 8)]);
    for (external, repartitioned, words) in [
        (&["a", "c"][..], vec![], "the same number of partitions: [{a=3, c=5}]"),
        (&["a"], vec![internal("r", 4)], "[4] of repartition topic [r] doesn't match"),
    ] {
        let problem = join(external, repartitioned).problem;
        let Some(TopologyProblem::IncorrectlyPartitioned(why)) = &problem else {
            panic!("{problem:?}");
        };
        assert!(why.contains(words), "{why}");
    }
}

/// Resolution must terminate for such topologies.
#[test]
fn loops_without_a_source_and_topics_without_a_writer_are_rejected() {
    let part = |id: &str, reads: &str, writes: &str| StreamsGroupTopologySubtopology {
        repartition_source_topics: vec![internal(reads, 0)],
        repartition_sink_topics: names(&[writes]),
        ..subtopology(id, &[])
    };
    for parts in [vec![part("0", "r", "s"), part("1", "s", "r")], vec![part("0", "r", "s")]] {
        let error = resolve(&topology(parts), &topics(&[])).unwrap_err();
        assert_eq!(error.code, ErrorCode::STREAMS_INVALID_TOPOLOGY);
    }
}

fn feeding(id: &str, source: &str, reads: &str, writes: &str) -> StreamsGroupTopologySubtopology {
    StreamsGroupTopologySubtopology {
        repartition_source_topics: vec![internal(reads, 0)],
        repartition_sink_topics: names(&[writes]),
        copartition_groups: vec![StreamsGroupTopologyCopartitionGroup {
            source_topics: vec![0],
            repartition_source_topics: vec![0],
            ..Default::default()
        }],
        ..subtopology(id, &[source])
    }
}

#[test]
fn each_topic_of_a_foreign_key_join_follows_its_table() {
    let join = topology(vec![
        feeding("0", "left", "responses", "subscriptions"),
        feeding("1", "right", "subscriptions", "responses"),
    ]);
    let resolved = resolve(&join, &topics(&[("left", 3), ("right", 5)])).unwrap();
    assert_eq!(missing(&resolved), [("responses", 3), ("subscriptions", 5)]);
}

#[test]
fn a_subtopology_may_feed_itself() {
    let rekeying = topology(vec![feeding("0", "table", "by-key", "by-key")]);
    let resolved = resolve(&rekeying, &topics(&[("table", 4)])).unwrap();
    assert_eq!(missing(&resolved), [("by-key", 4)]);
}

#[test]
fn a_topic_with_two_writers_may_have_the_count_that_kafka_gave_it() {
    let mut merging = counting();
    merging.subtopologies.push(StreamsGroupTopologySubtopology {
        repartition_sink_topics: names(&["by-key"]),
        ..subtopology("2", &["wide"])
    });
    for (count, fits) in [(2, true), (5, false), (8, true)] {
        let existing = topics(&[("in", 2), ("wide", 8), ("by-key", count), ("counts", count)]);
        assert_eq!(resolve(&merging, &existing).unwrap().problem.is_none(), fits, "{count}");
    }
}
