use std::collections::BTreeMap;

use milena_protocol::ids::{NodeId, Offset, PartitionIndex, Uuid};
use milena_protocol::metadata_record::{FeatureLevelRecord, RemoveTopicRecord, TopicRecord};

use super::*;
use crate::controller::Controller;
use crate::controller::fixture::{broker_record, healthy_partition};
use crate::metadata::image::{MILENA_VERSION, NEWEST_LEVEL};
use crate::tier::{DeletedTopic, Manifest, SavedTopic, TierObject, failure_record};

const LIVE: Uuid = Uuid::from_u128(9 << 64);
const DELETED: Uuid = Uuid::from_u128(8 << 64);
const OTHER: Uuid = Uuid::from_u128(7 << 64);
const GOAL: PurgeGoal = PurgeGoal { start: 15, end: 25 };

/// Brokers 1 and 2, with the topics `t` and `other` on broker 1.
fn controller() -> Controller {
    let mut controller = Controller::bootstrapped();
    let level = FeatureLevelRecord { name: MILENA_VERSION.into(), feature_level: NEWEST_LEVEL };
    controller.replay_next(&[level.into()]);
    controller.replay_next(&[broker_record(1, 1, false), broker_record(2, 2, false)]);
    for (name, topic_id) in [("t", LIVE), ("other", OTHER)] {
        let topic = TopicRecord { name: name.into(), topic_id };
        controller.replay_next(&[topic.into(), healthy_partition(topic_id, &[NodeId(1)]).into()]);
    }
    controller
}

fn request() -> PurgeRequest {
    PurgeRequest { topic: "t".to_owned(), topic_id: Some(LIVE.to_string()), goals: vec![GOAL] }
}

fn begin(controller: &mut Controller) -> PendingPurge {
    let decision = controller.begin_purge(request());
    controller.replay_next(&decision.records);
    let purge = PendingPurge::of(controller.image(), "t").unwrap();
    assert_eq!(purge.number, decision.response.unwrap());
    purge
}

fn note_deleted(controller: &mut Controller, name: &str, id: Uuid) {
    let topic = SavedTopic {
        id,
        name: name.into(),
        partition_count: 1,
        replication_factor: 1,
        ..Default::default()
    };
    controller.replay_next(&[DeletedTopic::new(topic, false).record()]);
}

/// What is left if these brokers have found nothing.
fn left(controller: &Controller, purge: &PendingPurge, brokers: &[i32]) -> Vec<Remnant> {
    let assignment_epoch = assignment_epoch(controller.image(), purge);
    let clean = BrokerRemnants { number: purge.number, assignment_epoch, ..Default::default() };
    let reports = brokers.iter().map(|id| (NodeId(*id), clean.clone())).collect();
    cluster_remnants(controller.image(), purge, &reports)
}

fn blocked(remnants: &[Remnant]) -> Vec<bool> {
    remnants.iter().map(|remnant| remnant.is_blocked).collect()
}

#[test]
fn every_registered_broker_must_report_also_without_a_replica() {
    let mut controller = controller();
    let purge = begin(&mut controller);
    assert_eq!(left(&controller, &purge, &[1, 2]), []);
    assert_eq!(blocked(&left(&controller, &purge, &[1])), [false]);
    controller.replay_next(&[broker_record(3, 3, true)]);
    assert_eq!(blocked(&left(&controller, &purge, &[1, 2])), [true]);
}

#[test]
fn a_report_for_another_purge_or_assignment_does_not_count() {
    let mut controller = controller();
    let purge = begin(&mut controller);
    let (number, epoch) = (purge.number, assignment_epoch(controller.image(), &purge));
    for (number, assignment_epoch) in [(number - 1, epoch), (number, epoch - 1)] {
        let report = BrokerRemnants { number, assignment_epoch, ..Default::default() };
        let reports = BTreeMap::from([1, 2].map(|id| (NodeId(id), report.clone())));
        assert_eq!(cluster_remnants(controller.image(), &purge, &reports).len(), 2);
    }
}

#[test]
fn only_the_deleted_topics_of_the_name_are_destroyed_and_awaited() {
    let mut controller = controller();
    note_deleted(&mut controller, "t", DELETED);
    note_deleted(&mut controller, "u", Uuid::from_u128(6 << 64));
    let purge = begin(&mut controller);
    let purging = DeletedTopic::all(controller.image()).filter(|it| it.is_purging);
    assert_eq!(Vec::from_iter(purging.map(|it| it.topic.id)), [DELETED]);
    assert_eq!(blocked(&left(&controller, &purge, &[1, 2])), [false]);
    controller.replay_next(&[failure_record(Some("access denied".to_owned()))]);
    assert_eq!(blocked(&left(&controller, &purge, &[1, 2])), [true]);
    controller.replay_next(&[DeletedTopic::removal(DELETED)]);
    assert_eq!(left(&controller, &purge, &[1, 2]), []);
}

#[test]
fn a_topic_that_is_deleted_during_its_purge_blocks_it() {
    let mut controller = controller();
    let purge = begin(&mut controller);
    controller.replay_next(&[RemoveTopicRecord { topic_id: LIVE }.into()]);
    note_deleted(&mut controller, "t", LIVE);
    assert_eq!(blocked(&left(&controller, &purge, &[1, 2])), [true]);
}

#[test]
fn a_plan_for_another_topic_or_partition_count_is_rejected() {
    for changed in [
        PurgeRequest { topic_id: Some(DELETED.to_string()), ..request() },
        PurgeRequest { topic_id: None, goals: Vec::new(), ..request() },
        PurgeRequest { goals: vec![GOAL; 2], ..request() },
        PurgeRequest { topic: "gone".to_owned(), topic_id: None, ..request() },
        PurgeRequest { topic: "t last".to_owned(), ..PurgeRequest::default() },
        PurgeRequest { topic: "__consumer_offsets".to_owned(), ..PurgeRequest::default() },
    ] {
        let decision = controller().begin_purge(changed.clone());
        assert!(decision.response.is_err() && decision.records.is_empty(), "{changed:?}");
    }
}

#[test]
fn a_purge_waits_for_the_end_of_an_upgrade() {
    let request = PurgeRequest { topic: "t".to_owned(), ..PurgeRequest::default() };
    let error = Controller::empty().begin_purge(request).response.unwrap_err();
    assert!(error.message.contains("features upgrade"), "{}", error.message);
}

#[test]
fn a_later_purge_replaces_an_earlier_one_of_any_size_and_outlasts_its_end() {
    let mut controller = controller();
    let request = PurgeRequest { goals: vec![GOAL; 5000], ..request() };
    let large = PendingPurge { number: 1, request };
    controller.replay_next(&large.records(controller.image()));
    assert_eq!(PendingPurge::of(controller.image(), "t"), Some(large));
    let later = begin(&mut controller);
    assert_eq!(controller.end_purge("t", 1).records, []);
    controller.replay_next(&controller.end_purge("t", later.number).records);
    assert!(!has_pending_purge(controller.image(), "t"));
    assert_eq!(pending_topics(controller.image()).count(), 0);
}

/// The step of a replica that has offsets 15 to 29.
fn step(segments: &[i64], uploaded: Option<i64>, is_compacted: bool, clean: i64) -> ReplicaStep {
    GOAL.replica_step(&ReplicaLog {
        log_start: Offset(15),
        high_watermark: Offset(30),
        segments: &Vec::from_iter(segments.iter().copied().map(Offset)),
        uploaded_end: uploaded.map(Offset),
        is_compacted,
        compacted_end: Offset(clean),
    })
}

#[test]
fn a_tiered_replica_drops_only_uploaded_segments() {
    assert_eq!(step(&[10], Some(30), false, 0), ReplicaStep::Roll);
    assert_eq!(step(&[10, 20], Some(19), false, 0), ReplicaStep::AwaitUpload);
    assert_eq!(step(&[10, 20, 30], Some(30), false, 0), ReplicaStep::Offload(Offset(20)));
    assert_eq!(step(&[15], Some(0), false, 0), ReplicaStep::Done);
}

#[test]
fn a_tiered_replica_drops_what_is_or_was_compacted_in_the_bucket() {
    assert_eq!(step(&[20, 30], Some(30), true, 0), ReplicaStep::Offload(Offset(30)));
    assert_eq!(step(&[20, 30], Some(30), false, 22), ReplicaStep::Offload(Offset(30)));
    assert_eq!(step(&[25], Some(30), true, 30), ReplicaStep::Done);
}

#[test]
fn an_untiered_replica_drops_no_live_record() {
    assert_eq!(step(&[10], None, false, 0), ReplicaStep::Roll);
    assert_eq!(step(&[10, 20, 30], None, false, 0), ReplicaStep::NeedsTrim(Offset(20)));
    assert_eq!(step(&[15], None, true, 0), ReplicaStep::Roll);
    assert_eq!(step(&[15, 30], None, true, 24), ReplicaStep::AwaitCompaction);
    assert_eq!(step(&[15, 30], None, true, 30), ReplicaStep::Done);
}

#[test]
fn a_replica_that_has_missed_the_removal_is_not_done() {
    for (log_start, high_watermark, is_compacted) in [(0, 30, false), (15, 24, true)] {
        let log = ReplicaLog {
            log_start: Offset(log_start),
            high_watermark: Offset(high_watermark),
            segments: &[Offset(log_start)],
            uploaded_end: None,
            is_compacted,
            compacted_end: Offset(high_watermark),
        };
        assert_eq!(GOAL.replica_step(&log), ReplicaStep::CatchUp);
    }
}

#[test]
fn the_bucket_is_expired_then_compacted_then_rewritten() {
    let object =
        TierObject { base_offset: Offset(10), end_offset: Offset(30), ..Default::default() };
    let step = |log_start, compacted_end, local_start| {
        let (log_start, compacted_end) = (Offset(log_start), Offset(compacted_end));
        let manifest =
            Manifest { log_start, compacted_end, objects: vec![object], ..Default::default() };
        GOAL.bucket_step(&manifest, Offset(local_start), true)
    };
    assert_eq!(step(14, 30, 30), BucketStep::AwaitReplicas);
    assert_eq!(step(15, 0, 25), BucketStep::Offload(Offset(30)));
    assert_eq!(step(15, 24, 30), BucketStep::AwaitCompaction);
    assert_eq!(step(15, 25, 30), BucketStep::Rewrite(object));
}

#[test]
fn nothing_is_destroyed_that_may_be_the_only_copy_of_an_existing_topic() {
    use FileStep::{AskOperator, Await, Destroy, Ignore};
    let mut controller = controller();
    let purge = begin(&mut controller);
    for (node, kind, topic_id, has_whole_name, expected) in [
        (1, FileKind::SetAside, Some(DELETED), true, Destroy),
        (1, FileKind::SetAside, Some(DELETED), false, AskOperator),
        (1, FileKind::SetAside, None, true, AskOperator),
        (1, FileKind::SetAside, Some(LIVE), true, AskOperator),
        (1, FileKind::SetAside, Some(OTHER), true, Ignore),
        (1, FileKind::Undelivered, Some(LIVE), true, AskOperator),
        (1, FileKind::Expiring, Some(LIVE), true, Destroy),
        (1, FileKind::Future, Some(LIVE), true, Await),
        (1, FileKind::Deleted, Some(LIVE), true, Await),
        (1, FileKind::Log, Some(DELETED), true, Await),
        (1, FileKind::Log, Some(LIVE), true, Ignore),
        (2, FileKind::Log, Some(LIVE), true, Await),
    ] {
        let file = FoundFile { kind, partition: Some(PartitionIndex(0)), topic_id, has_whole_name };
        assert_eq!(purge.file_step(controller.image(), NodeId(node), file), expected, "{file:?}");
    }
}
