use std::time::Duration;

use milena_protocol::ids::{LeaderEpoch, PartitionIndex, Timestamp, Uuid};

use super::*;
use crate::tier::{DeletedTopic, SavedMetadata, SavedTopic};
use crate::time::MonotonicTime;

const INTERVAL: Duration = Duration::from_secs(600);

fn second(second: u64) -> MonotonicTime {
    MonotonicTime(second * 1000)
}

#[test]
fn offsets_are_saved_within_a_minute_and_noted_up_to_four_times_in_an_interval() {
    let mut schedule = StateSchedule::new(second(0));
    assert_eq!(
        [0, 149, 150].map(|at| schedule.end_round(second(at), INTERVAL)),
        [true, false, true]
    );
    let pause = |interval| schedule.pause(Duration::from_secs(interval), false).as_secs();
    assert_eq!([10, 600].map(pause), [10, 60]);
}

#[test]
fn a_purge_is_repeated_for_about_an_hour() {
    let (mut repeats, mut times) = (PurgeRepeats::default(), Vec::new());
    repeats.begin(second(0), Uuid::from_u128(7));
    for at in 0..20_000 {
        for topic_id in repeats.due(second(at)) {
            repeats.note_repeated(second(at), topic_id);
            times.push(at);
        }
    }
    assert_eq!((times.len(), times[0], times[10]), (11, 2, 4094));
}

#[test]
fn a_copy_writes_once_it_has_followed_one_controller_for_ten_seconds() {
    let mut witness = CopyWitness::default();
    let observed = [(0, Some(1)), (9, Some(2)), (18, None), (20, Some(2)), (30, Some(2))];
    let verdicts = observed.map(|(at, epoch)| witness.observe(second(at), epoch.map(LeaderEpoch)));
    assert_eq!(verdicts, [false, false, false, false, true]);
}

#[test]
fn a_restore_raises_the_level_before_it_creates_topics_in_batches() {
    let topic = |partition_count| SavedTopic { partition_count, ..SavedTopic::default() };
    let topics = [150, 50, 1, 500].map(topic).to_vec();
    let saved = SavedMetadata { topics: topics.clone(), ..SavedMetadata::default() };
    let mut expected = vec![RestoreStep::Level(saved.required_level())];
    expected.extend([0..2, 2..3, 3..4].map(|it| RestoreStep::Topics(topics[it].to_vec())));
    assert_eq!(metadata_steps(saved, 0), expected);
}

#[test]
fn a_restore_lets_the_grace_period_of_a_deleted_topic_begin_again() {
    let records = |deleted_at, inherited_deleted_at| {
        let new = DeletedTopic::new(SavedTopic::default(), false);
        vec![DeletedTopic { deleted_at, inherited_deleted_at, ..new }.record()]
    };
    let first = Some(Timestamp(5));
    for records_before in [records(first, None), records(Some(Timestamp(9)), first)] {
        let saved = SavedMetadata { records: records_before, ..SavedMetadata::default() };
        assert_eq!(metadata_steps(saved, 0)[1], RestoreStep::Records(records(None, first)));
    }
}

#[test]
fn large_versions_are_thinned_down_to_those_that_a_restore_needs() {
    let version = |minute: u64| OffsetVersion {
        coordinator: PartitionIndex(0),
        epoch: LeaderEpoch(0),
        sequence: minute,
        read_at: Timestamp(minute as i64 * 60_000),
    };
    let now = version(100).read_at;
    let retention = VersionRetention { now, grace_ms: i64::MAX, deletions: Vec::new() };
    let kept = |mib: u64| {
        let versions = Vec::from_iter((1..=100).map(|minute| (version(minute), mib << 20)));
        let surplus = retention.surplus(&versions, Some(version(91).read_at));
        Vec::from_iter((1..=100).filter(|minute| !surplus.contains(&version(*minute))))
    };
    assert!((4..=16).contains(&kept(4).len()), "{:?}", kept(4));
    assert_eq!(kept(50), [90, 91, 100]);
}
