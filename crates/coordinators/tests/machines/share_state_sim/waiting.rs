//! The states of groups with a retry backoff: the times of failures, and snapshots in parts.

use milena_cluster::metadata::image::OWN_FORMATS_LEVEL;
use milena_coordinators::share::coordinator::{ShareStateOperation, ShareStateStart};
use milena_coordinators::share::state::{DeliveryState, ShareState, ShareStateChange, StateBatch};
use milena_protocol::api::describe_share_group_offsets::WaitingRecords;
use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp};

use crate::share_state_sim::world::{ShareStateSimulation, change, key};

/// The default size limit of a record batch.
const MAX_MESSAGE_BYTES: usize = 1 << 20;

fn begin() -> ShareStateSimulation {
    let mut world = ShareStateSimulation::new(0, false);
    let start = ShareStateStart { state_epoch: 1, start: Some(Offset(0)) };
    world.ask(&key(0), ShareStateOperation::Initialize(start)).unwrap();
    world
}

fn batch(offset: i64, state: DeliveryState) -> StateBatch {
    let (first, last) = (Offset(offset), Offset(offset));
    StateBatch { first, last, state, delivery_count: 1, failed_at: None }
}

fn write(world: &mut ShareStateSimulation, batches: Vec<StateBatch>) {
    let change = ShareStateChange { batches, ..change(1, 0) };
    world.ask(&key(0), ShareStateOperation::Write(change)).unwrap();
}

fn read(world: &mut ShareStateSimulation) -> ShareState {
    world.ask(&key(0), ShareStateOperation::Read(LeaderEpoch(0))).unwrap()
}

/// Fails one record each second, and returns the records that this adds to the log.
fn fail_three(world: &mut ShareStateSimulation) -> Vec<Option<bytes::Bytes>> {
    for offset in 0..3 {
        world.now.wall = Timestamp(1_000 * (offset + 1));
        write(world, vec![batch(offset, DeliveryState::Available)]);
    }
    world.records().map(|record| record.value.clone()).collect()
}

#[test]
fn a_backoff_changes_no_record_of_the_log() {
    let (mut plain, mut waiting) = (begin(), begin());
    waiting.configure("even", "milena.share.retry.backoff.ms", "1500");
    assert_eq!(fail_three(&mut plain), fail_three(&mut waiting));
    let all = StateBatch { last: Offset(2), ..batch(0, DeliveryState::Available) };
    assert_eq!(read(&mut plain).batches, [all]);
}

#[test]
fn the_time_of_a_failure_outlasts_snapshots_and_a_restart() {
    let mut world = begin();
    world.configure("even", "milena.share.retry.backoff.ms", "1500");
    fail_three(&mut world);
    for _ in 0..2 {
        let times: Vec<_> = read(&mut world).batches.iter().map(|it| it.failed_at).collect();
        assert_eq!(times, [1_000, 2_000, 3_000].map(|at| Some(Timestamp(at))));
        let summary = world.ask(&key(0), ShareStateOperation::Summary).unwrap();
        assert_eq!(summary.retries, WaitingRecords::new(2, Timestamp(3_502), Timestamp(4_802)));
        world.load();
    }
}

/// Returns a coordinator at this level whose next snapshot is due and needs parts, and its batches.
fn begin_large(level: i16) -> (ShareStateSimulation, Vec<StateBatch>) {
    let mut world = begin();
    world.raise_level(level);
    let states = [DeliveryState::Available, DeliveryState::Acknowledged];
    let all: Vec<_> = (0..60_000).map(|at| batch(at, states[at as usize % 2])).collect();
    all.chunks(10_000).for_each(|batches| write(&mut world, batches.to_vec()));
    // The updates must outgrow a snapshot.
    write(&mut world, all[..20_000].to_vec());
    (world, all)
}

/// An earlier release that took over between two parts would redeliver accepted records.
#[test]
fn a_snapshot_in_parts_waits_for_its_feature_level() {
    let (mut world, all) = begin_large(0);
    let end = world.log_end();
    world.upkeep();
    // A higher state epoch is the other reason for a snapshot.
    let change = ShareStateChange { batches: all[..1].to_vec(), ..change(2, 0) };
    world.ask(&key(0), ShareStateOperation::Write(change)).unwrap();
    assert_eq!(world.log_end(), end.plus(1));

    world.raise_level(OWN_FORMATS_LEVEL);
    world.upkeep();
    world.upkeep();
    assert_eq!(world.log_len(), 2);
    world.load();
    assert!(read(&mut world).batches == all, "the state has changed");
}

#[test]
fn no_state_is_rewritten_behind_one_that_pins_the_log() {
    let mut world = begin_large(0).0;
    // The second state is idle, and the third leaves many obsolete records.
    for (index, state_epoch) in [(1, 1)].into_iter().chain((1..2_000).map(|epoch| (2, epoch))) {
        let start = ShareStateStart { state_epoch, start: Some(Offset(0)) };
        world.ask(&key(index), ShareStateOperation::Initialize(start)).unwrap();
    }
    let end = world.log_end();
    world.upkeep();
    assert_eq!(world.log_end(), end);
}

#[test]
fn the_updates_of_a_state_are_deleted_once_it_has_shrunk() {
    let mut world = begin_large(0).0;
    let start = Some(Offset(60_000));
    let change = ShareStateChange { start, batches: Vec::new(), ..change(1, 0) };
    world.ask(&key(0), ShareStateOperation::Write(change)).unwrap();
    world.upkeep();
    world.upkeep();
    assert_eq!(world.log_len(), 1);
}

/// Otherwise a failover during a snapshot would redeliver accepted records.
#[test]
fn a_snapshot_in_parts_counts_only_when_it_is_complete() {
    let (mut world, all) = begin_large(OWN_FORMATS_LEVEL);
    world.upkeep();
    let length = world.log_len();
    world.lose_last_record();
    write(&mut world, all[..1].to_vec());

    // This deletes the obsolete records, and writes the snapshot again.
    world.upkeep();
    assert_eq!(world.log_len(), length + 2);
    assert!(world.records().all(|it| it.value.as_ref().unwrap().len() < MAX_MESSAGE_BYTES));
    world.upkeep();
    assert_eq!(world.log_len(), 2);
    world.load();
    let state = read(&mut world);
    assert!(state.state_epoch == 1 && state.batches == all, "the state has changed");
}
