//! What a cluster does about replicas, retention and internal topics when nothing is set.

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, PartitionIndex, Timestamp, Uuid};
use milena_protocol::metadata_record::{FeatureLevelRecord, MetadataRecord, PartitionChangeRecord};

use super::alter_configs::{ConfigAlteration, ConfigOperation};
use super::features::{FeatureUpdate, MILENA_VERSION};
use super::fixture::broker_record;
use super::reassign::PartitionReassignment;
use super::topics::{NewTopic, TopicRef};
use super::{Controller, ControllerDecision, FileSettings, MutationQuota};
use crate::configs::{
    CleanupHold, ConfigResolver, MinInSync, RemovalUndo, StaticValues, TopicDescriber, topic_keys,
};
use crate::metadata::image::{ConfigResource, MetadataImage, PartitionImage};
use crate::purge::PurgeRequest;
use crate::tier::{DeletedTopic, RestoreRequest, SavedTopic, missing_replicas};

type Settings = &'static [(&'static str, &'static str)];

const ID: Uuid = Uuid([7; 16]);
const MINIMUM: &str = "min.insync.replicas";

fn values(pairs: &[(&str, &str)]) -> StaticValues {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

fn cluster(feature_level: i16, file: &[(&str, &str)], brokers: i32) -> Controller {
    let mut controller = Controller::new(NodeId(1), values(file), MetadataImage::default());
    let level = FeatureLevelRecord { name: MILENA_VERSION.into(), feature_level }.into();
    controller.replay_next(&controller.bootstrap_with(controller.bootstrap(), &[level]));
    (1..=brokers).for_each(|id| controller.join(id));
    controller
}

impl Controller {
    fn join(&mut self, id: i32) {
        self.replay_next(&[broker_record(id, id.into(), false)]);
    }

    fn commit<A>(&mut self, decide: impl FnOnce(&Self) -> ControllerDecision<A>) -> A {
        let ControllerDecision { records, response } = decide(self);
        self.replay_next(&records);
        response
    }

    fn create_with(&mut self, name: &str, factor: i16) {
        let topic = NewTopic::new(name.into(), ID, 1, factor);
        self.commit(|it| it.create_topics(&[topic], false)).remove(0).unwrap();
    }

    fn move_to(&mut self, replicas: &[i32]) {
        let replicas = Some(replicas.iter().copied().map(NodeId).collect());
        let wanted =
            PartitionReassignment { topic: "t".into(), partition: PartitionIndex(0), replicas };
        self.commit(|it| it.reassign(&[wanted], true)).remove(0).unwrap();
    }

    fn catch_up(&mut self) {
        let isr = Some(self.only_partition().replicas.clone());
        let partition_id = PartitionIndex(0);
        let change =
            PartitionChangeRecord { topic_id: ID, partition_id, isr, ..Default::default() };
        self.replay_next(&[self.completed(MetadataRecord::PartitionChange(change))]);
    }

    fn set_key(&mut self, topic: &str, key: &str, value: Option<&str>) -> Result<(), ErrorCode> {
        let operation = value.map_or(ConfigOperation::Delete, |_| ConfigOperation::Set);
        let alteration = ConfigAlteration {
            resource: ConfigResource::topic(topic.into()),
            changes: vec![(key.into(), Some(operation), value.map(Into::into))],
        };
        let mut results = self.commit(|it| it.incremental_alter_configs(&[alteration], false));
        results.remove(0).map_err(|error| error.code)
    }

    fn raise_to_newest(&mut self) {
        let brokers = self.image.brokers().len();
        assert_eq!(brokers, 0, "the fixture's brokers support no level");
        let update = FeatureUpdate { name: MILENA_VERSION.into(), level: 7, upgrade_type: 1 };
        self.commit(|it| it.update_features(&[update], false)).remove(0).1.unwrap();
    }

    /// Does what a broker with this file does at its start.
    fn start_with(&mut self, id: i32, file: &[(&str, &str)]) {
        let unstored = |controller: &Self| {
            let (node, image) = (NodeId(id), controller.image());
            FileSettings::unstored(&ConfigResolver { node, static_values: &values(file), image })
        };
        if let Some(settings) = unstored(self) {
            self.commit(|it| it.store_file_settings(&settings));
        }
        assert_eq!(unstored(self), None);
    }

    fn only_partition(&self) -> &PartitionImage {
        self.image.partition(ID, PartitionIndex(0)).unwrap()
    }

    fn minimum(&self) -> usize {
        self.resolver().min_in_sync("t").of(self.only_partition())
    }
}

#[test]
fn the_minimum_is_two_only_with_three_replicas() {
    for (factor, expected) in [(1, 1), (2, 1), (3, 2), (5, 2)] {
        let mut controller = cluster(7, &[], 5);
        controller.create_with("t", factor);
        assert_eq!(controller.minimum(), expected, "{factor} replicas");
        let described =
            TopicDescriber::new(controller.resolver()).describe("t", Some(&[MINIMUM.into()]));
        assert_eq!(described[0].value, Some(expected.to_string()));
    }
}

#[test]
fn a_minimum_that_is_set_holds() {
    let mut founded = cluster(7, &[(MINIMUM, "1")], 3);
    founded.create_with("t", 3);
    assert_eq!(founded.minimum(), 1);

    let mut joined = cluster(7, &[], 3);
    joined.create_with("t", 3);
    joined.start_with(2, &[(MINIMUM, "3")]);
    joined.start_with(3, &[(MINIMUM, "1")]);
    assert_eq!(joined.minimum(), 3);
    joined.set_key("t", MINIMUM, Some("1")).unwrap();
    assert_eq!(joined.minimum(), 1);
}

#[test]
fn the_newest_level_drops_a_stored_default_unless_it_is_set_or_may_be_kafkas() {
    let cases: [(i16, Settings, MinInSync); 3] = [
        (6, &[], MinInSync::ByReplicas),
        (6, &[(MINIMUM, "1")], MinInSync::Fixed(1)),
        (0, &[], MinInSync::Fixed(1)),
    ];
    for (level, file, expected) in cases {
        let mut controller = cluster(level, file, 0);
        assert_eq!(controller.resolver().min_in_sync("t"), MinInSync::Fixed(1));
        controller.raise_to_newest();
        assert_eq!(controller.resolver().min_in_sync("t"), expected, "level {level}, {file:?}");
    }
}

#[test]
fn the_minimum_rises_in_a_new_epoch_once_the_third_replica_is_in_sync() {
    let mut controller = cluster(7, &[], 3);
    controller.create_with("t", 1);
    let first = controller.only_partition().leader.0;
    controller.move_to(&[first, first % 3 + 1, (first + 1) % 3 + 1]);
    assert_eq!(controller.minimum(), 1, "writes would wait for the copies");
    controller.catch_up();
    assert_eq!(controller.minimum(), 2);
    assert_eq!(controller.only_partition().leader_epoch, LeaderEpoch(1));
}

#[test]
fn only_a_topic_without_a_replication_factor_grows() {
    let cases: [(i16, Settings, i32, usize); 5] = [
        (-1, &[], 1, 1),
        (-1, &[], 2, 1),
        (-1, &[], 3, 0),
        (1, &[], 1, 0),
        (-1, &[("default.replication.factor", "1")], 1, 0),
    ];
    for (factor, file, brokers, expected) in cases {
        let mut controller = cluster(7, file, brokers);
        controller.create_with("t", factor);
        assert_eq!(controller.only_partition().replicas.len(), brokers as usize);
        assert_eq!(missing_replicas(controller.image()).count(), expected, "{factor}, {brokers}");
    }
}

#[test]
fn growth_ends_with_the_third_replica_the_removal_of_one_or_the_topic() {
    let endings: [fn(&mut Controller); 3] = [
        |it| {
            it.join(3);
            it.move_to(&[1, 2, 3]);
            it.catch_up();
            it.commit(Controller::run_maintenance);
        },
        |it| it.move_to(&[1]),
        |it| drop(it.commit(|it| it.delete_topics(&[TopicRef::Id(ID)]))),
    ];
    for end in endings {
        let mut controller = cluster(7, &[], 2);
        controller.create_with("t", -1);
        controller.commit(Controller::run_maintenance);
        assert_eq!(Vec::from_iter(missing_replicas(controller.image())), [(ID, 3)]);
        end(&mut controller);
        assert_eq!(missing_replicas(controller.image()).count(), 0);
    }
}

#[test]
fn a_broker_without_a_retention_keeps_what_another_is_set_to_keep() {
    let mut controller = cluster(7, &[], 3);
    let retention = |it: &Controller| it.resolver().topic("t", topic_keys::RETENTION_MS);
    let default = retention(&controller);
    controller.start_with(2, &[("log.retention.hours", "1")]);
    assert_eq!(retention(&controller), default);
    controller.start_with(2, &[("log.retention.hours", "720")]);
    assert_eq!(retention(&controller), 720 * 3_600_000);
    controller.start_with(3, &[("log.retention.ms", "-1"), ("log.cleanup.policy", "compact")]);
    assert_eq!(retention(&controller), -1);
    assert!(!controller.resolver().topic("t", topic_keys::CLEANUP_POLICY).delete);
    controller.start_with(2, &[]);
    controller.start_with(3, &[]);
    assert_eq!(retention(&controller), default);
}

#[test]
fn internal_topics_keep_their_content_until_their_protection_is_lifted() {
    for (name, key, value) in [
        ("_schemas", "cleanup.policy", Some("delete")),
        ("_schemas", "cleanup.policy", None),
        ("__consumer_offsets", "cleanup.policy", Some("compact,delete")),
        ("__transaction_state", "cleanup.policy", Some("delete")),
        ("__milena_dead_letters", "cleanup.policy", Some("delete")),
        ("__share_group_state", "retention.ms", Some("1000")),
        ("__milena_zookeeper", "retention.bytes", Some("1000")),
    ] {
        let mut controller = cluster(7, &[], 1);
        controller.create_with(name, 1);
        let delete = |it: &Controller| {
            it.delete_topics(&[TopicRef::Id(ID)]).response.remove(0).err().map(|error| error.code)
        };
        assert_eq!(controller.set_key(name, key, value), Err(ErrorCode::INVALID_CONFIG), "{name}");
        assert_eq!(delete(&controller), Some(ErrorCode::POLICY_VIOLATION), "{name}");
        controller.set_key(name, "segment.ms", Some("60000")).unwrap();
        controller.set_key(name, "milena.deletion.protection", Some("false")).unwrap();
        assert_eq!(controller.set_key(name, key, value), Ok(()), "{name}");
        assert_eq!(delete(&controller), None, "{name}");
    }
}

const DAY_MS: i64 = 24 * 3_600_000;

/// A cluster with a bucket, which has restored a tiered topic at the time 1000.
fn with_restored(level: i16, name: &str, settings: Settings) -> Controller {
    let mut controller = cluster(level, &[], 1);
    controller.commit(|it| it.maintain_tier(None, ID, &[]));
    let settings = [("remote.storage.enable", "true")].iter().chain(settings);
    let overrides = settings.map(|(key, value)| ((*key).into(), (*value).into())).collect();
    let name = name.into();
    let topic = SavedTopic { id: ID, name, partition_count: 1, overrides, ..Default::default() };
    controller.commit(|it| it.restore_topics(&[topic], Timestamp(1000))).unwrap();
    controller
}

#[test]
fn a_restore_pauses_cleanup_for_at_least_a_day_but_no_deadline_for_erasure() {
    let hold = |settings| CleanupHold::of(&with_restored(7, "t", settings).resolver(), "t");
    let until = Some(Timestamp(1000 + DAY_MS));
    for settings in [&[][..], &[("milena.undo.ms", "0")], &[("milena.cleanup.paused.until", "5")]] {
        assert_eq!(hold(settings), CleanupHold { retention_until: until, compaction_until: until });
    }
    let erased = hold(&[("cleanup.policy", "compact,delete"), ("max.compaction.lag.ms", "9")]);
    assert_eq!(erased, CleanupHold { retention_until: until, compaction_until: None });
}

#[test]
fn removals_are_kept_for_a_day_unless_something_says_otherwise() {
    let cases: [(i16, &str, Settings, RemovalUndo); 7] = [
        (7, "t", &[], RemovalUndo::Kept(DAY_MS)),
        (7, "t", &[("max.compaction.lag.ms", "9")], RemovalUndo::Kept(DAY_MS)),
        (
            7,
            "t",
            &[("cleanup.policy", "compact"), ("max.compaction.lag.ms", "9")],
            RemovalUndo::Erased,
        ),
        (7, "t", &[("remote.storage.enable", "false")], RemovalUndo::NotTiered),
        (7, "t", &[("milena.undo.ms", "0")], RemovalUndo::Disabled),
        (7, "t", &[("milena.undo.ms", "5")], RemovalUndo::Kept(5)),
        (6, "t", &[], RemovalUndo::UpgradeUnfinished),
    ];
    for (level, name, settings, expected) in cases {
        let found = RemovalUndo::of(&with_restored(level, name, settings).resolver(), name);
        assert_eq!(found, expected, "{name} with {settings:?} at level {level}");
    }
}

#[test]
fn the_settings_of_undo_wait_for_the_end_of_an_upgrade() {
    for key in ["milena.undo.ms", "milena.cleanup.paused.until"] {
        let mut controller = with_restored(6, "t", &[]);
        assert_eq!(controller.set_key("t", key, Some("5")), Err(ErrorCode::INVALID_CONFIG));
        controller.set_key("t", "segment.ms", Some("60000")).unwrap();
        controller.set_key("t", key, None).unwrap();
        with_restored(7, "t", &[]).set_key("t", key, Some("5")).unwrap();
    }
}

#[test]
fn a_deleted_topic_stays_for_its_own_undo_time() {
    let mut controller = with_restored(7, "t", &[("milena.undo.ms", "10")]);
    controller.commit(|it| it.delete_topics(&[TopicRef::Id(ID)])).remove(0).unwrap();
    for (now, is_purging) in [(100, false), (109, false), (110, true)] {
        controller.commit(|it| it.maintain_tier(Some(Timestamp(now)), ID, &[]));
        assert_eq!(DeletedTopic::all(&controller.image).next().unwrap().is_purging, is_purging);
    }
}

const COPY_ID: Uuid = Uuid::from_u128(0xc0);

fn restore_request(target: &str, until_ms: Option<i64>) -> RestoreRequest {
    RestoreRequest { name: "t".to_owned(), target: target.to_owned(), until_ms, id: String::new() }
}

fn begin_restore(controller: &mut Controller, request: &RestoreRequest) -> Result<Uuid, String> {
    let quota = &mut MutationQuota::unlimited();
    let begun = controller.commit(|it| it.restore_topic(request, COPY_ID, Timestamp(5000), quota));
    begun.map(|created| created.id).map_err(|error| error.message)
}

fn delete_at(controller: &mut Controller, id: Uuid, now: i64) {
    controller.commit(|it| it.delete_topics(&[TopicRef::Id(id)])).remove(0).unwrap();
    controller.commit(|it| it.maintain_tier(Some(Timestamp(now)), ID, &[]));
}

#[test]
fn a_restore_takes_the_topic_that_had_the_name_at_its_time() {
    let mut controller = with_restored(7, "t", &[]);
    let first = SavedTopic::of(controller.image.topic("t").unwrap(), &controller.resolver());
    let [second, third] = [0xb2, 0xb3].map(Uuid::from_u128);
    let source = |controller: &Controller, until_ms| {
        restore_request("copy", until_ms).source(&controller.resolver()).map(|it| it.topic.id)
    };
    let replace = |controller: &mut Controller, old, now, id| {
        delete_at(controller, old, now);
        let topics = [SavedTopic { id, ..first.clone() }];
        controller.commit(|it| it.restore_topics(&topics, Timestamp(now))).unwrap();
    };
    assert_eq!(source(&controller, None), Ok(ID));
    replace(&mut controller, ID, 2000, second);
    assert_eq!(source(&controller, None), Ok(ID), "a producer has created the name again");
    replace(&mut controller, second, 3000, third);
    assert!(source(&controller, None).unwrap_err().starts_with("Several deleted topics"));
    for (until, expected) in [(1500, ID), (2500, second), (3500, third)] {
        assert_eq!(source(&controller, Some(until)), Ok(expected), "at {until}");
    }
    delete_at(&mut controller, third, 4000);
    assert_eq!(source(&controller, Some(4500)), Ok(third));
}

#[test]
fn a_copy_appears_only_when_it_is_finished_and_keeps_its_source_until_then() {
    let mut controller = with_restored(7, "t", &[("milena.undo.ms", "10")]);
    delete_at(&mut controller, ID, 2000);
    let request = restore_request("copy", None);
    assert_eq!(begin_restore(&mut controller, &request), Ok(COPY_ID));
    assert_eq!(begin_restore(&mut controller, &request), Ok(COPY_ID), "a repetition");
    let other = begin_restore(&mut controller, &restore_request("copy", Some(1)));
    assert!(other.unwrap_err().starts_with("Another restore"));
    let is_purging = |controller: &mut Controller| {
        controller.commit(|it| it.maintain_tier(Some(Timestamp(9000)), ID, &[]));
        DeletedTopic::all(&controller.image).next().unwrap().is_purging
    };
    assert!(!is_purging(&mut controller) && controller.image.topic("copy").is_none());

    controller.commit(|it| it.finish_copy(COPY_ID, LeaderEpoch(40), Timestamp(9000))).unwrap();
    let partition = controller.image.partition(COPY_ID, PartitionIndex(0)).unwrap();
    assert_eq!(partition.leader_epoch, LeaderEpoch(41));
    assert!(is_purging(&mut controller));
}

#[test]
fn what_a_switch_off_has_removed_outlasts_the_deletion_of_its_topic() {
    for (undo_ms, expected) in [("10", Some(COPY_ID)), ("0", None)] {
        let mut controller = with_restored(7, "t", &[("remote.log.delete.on.disable", "true")]);
        controller.set_key("t", "milena.undo.ms", Some(undo_ms)).unwrap();
        controller.set_key("t", "remote.storage.enable", Some("false")).unwrap();
        delete_at(&mut controller, ID, 2000);
        assert_eq!(begin_restore(&mut controller, &restore_request("t", None)).ok(), expected);
    }
}

#[test]
fn a_copy_has_a_schedule_target_only_in_the_place_of_its_original() {
    let settings = &[("milena.schedule.max.ms", "1000"), ("milena.schedule.target", "due")];
    let mut controller = with_restored(7, "t", settings);
    let copy = |controller: &mut Controller, name: &str, target, id| {
        let request = RestoreRequest { name: name.to_owned(), ..restore_request(target, None) };
        let quota = &mut MutationQuota::unlimited();
        controller.commit(|it| it.restore_topic(&request, id, Timestamp(5000), quota)).unwrap();
        controller.commit(|it| it.finish_copy(id, LeaderEpoch(0), Timestamp(5000))).unwrap();
        crate::configs::queues::schedule_target(&controller.image, target).map(str::to_owned)
    };
    assert_eq!(copy(&mut controller, "t", "old", COPY_ID), None);
    delete_at(&mut controller, ID, 6000);
    assert_eq!(copy(&mut controller, "old", "other", Uuid::from_u128(0xc1)), None);
    assert_eq!(copy(&mut controller, "old", "t", Uuid::from_u128(0xc2)).as_deref(), Some("due"));
}

#[test]
fn a_cancelled_copy_is_purged_and_never_created() {
    let mut controller = with_restored(7, "t", &[]);
    begin_restore(&mut controller, &restore_request("copy", None)).unwrap();
    controller.commit(|it| it.cancel_copy("copy")).unwrap();
    controller.commit(|it| it.finish_copy(COPY_ID, LeaderEpoch(0), Timestamp(9000))).unwrap();
    assert!(controller.image.topic("copy").is_none());
    let purged = DeletedTopic::all(&controller.image).map(|it| (it.topic.id, it.is_purging));
    assert_eq!(Vec::from_iter(purged), [(COPY_ID, true)]);
}

#[test]
fn a_purge_cancels_the_copies_of_its_topic_and_admits_no_new_one() {
    let mut controller = with_restored(7, "t", &[]);
    delete_at(&mut controller, ID, 2000);
    let request = restore_request("copy", None);
    begin_restore(&mut controller, &request).unwrap();
    let purge = PurgeRequest { topic: "t".to_owned(), ..PurgeRequest::default() };
    controller.commit(|it| it.begin_purge(purge)).unwrap();
    let purged =
        DeletedTopic::all(&controller.image).filter(|it| it.is_purging && it.topic.name == "t");
    assert_eq!(purged.count(), 2);
    assert!(begin_restore(&mut controller, &request).unwrap_err().contains("is being purged"));
}

#[test]
fn a_copy_waits_for_the_end_of_an_upgrade() {
    let rejection = begin_restore(&mut with_restored(6, "t", &[]), &restore_request("copy", None));
    assert!(rejection.unwrap_err().contains("higher feature level"));
}
