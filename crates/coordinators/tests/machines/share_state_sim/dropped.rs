//! The deleted jobs that a state keeps for an undo.

use std::ops::Range;

use milena_cluster::finished_ranges::FinishedRanges;
use milena_cluster::metadata::image::NEWEST_LEVEL;
use milena_coordinators::share::coordinator::{ShareStateOperation, ShareStateStart};
use milena_coordinators::share::state::{
    DeliveryState, RemovalWindow, ShareStateChange, StateBatch,
};
use milena_protocol::ids::Offset;

use super::world::{ShareStateSimulation, change, key};

const UNDO_MS: i64 = 3_600_000;

struct Queue {
    world: ShareStateSimulation,
    state_epoch: i32,
}

impl Queue {
    fn new() -> Self {
        Self::at_level(NEWEST_LEVEL)
    }

    /// A group at offset 0 that has finished the jobs 2 and 3.
    fn at_level(level: i16) -> Self {
        let mut queue = Self { world: ShareStateSimulation::new(0, false), state_epoch: 0 };
        queue.world.use_bucket(level);
        queue.seek(0);
        let mut finished = change(1, 0);
        let (first, last, state) = (Offset(2), Offset(3), DeliveryState::Acknowledged);
        finished.batches[0] = StateBatch { first, last, state, ..finished.batches[0] };
        queue.world.ask(&key(0), ShareStateOperation::Write(finished)).unwrap();
        queue
    }

    fn seek(&mut self, start: i64) {
        self.state_epoch += 1;
        let start = ShareStateStart { state_epoch: self.state_epoch, start: Some(Offset(start)) };
        self.world.ask(&key(0), ShareStateOperation::Initialize(start)).unwrap();
    }

    /// Without a log start, the topic has no undo.
    fn write(&mut self, start: i64, log_start: Option<i64>) {
        let change = ShareStateChange {
            start: Some(Offset(start)),
            batches: Vec::new(),
            removals: log_start.map(|it| RemovalWindow { log_start: Offset(it), undo_ms: UNDO_MS }),
            ..change(self.state_epoch, 0)
        };
        self.world.ask(&key(0), ShareStateOperation::Write(change)).unwrap();
    }

    /// As a new coordinator has them.
    fn dropped(&mut self) -> Vec<Range<i64>> {
        self.world.load();
        let state = self.world.ask(&key(0), ShareStateOperation::Finished(usize::MAX)).unwrap();
        FinishedRanges::from_packed(state.dropped).iter().map(|it| it.first.0..it.end.0).collect()
    }
}

#[test]
fn only_jobs_that_were_deleted_unfinished_count_as_dropped() {
    let mut queue = Queue::new();
    queue.write(10, Some(8));
    assert_eq!(queue.dropped(), [0..2, 4..8]);
    queue.write(50, Some(8));
    queue.write(60, Some(50));
    assert_eq!(queue.dropped(), [0..2, 4..8], "a trim of finished jobs");
    queue.write(70, Some(70));
    assert_eq!(queue.dropped(), [0..2, 4..8, 60..70]);
}

#[test]
fn a_seek_drops_only_the_deleted_jobs_that_it_passes() {
    let mut queue = Queue::new();
    queue.seek(20);
    assert_eq!(queue.dropped(), [], "before the leader has said what is deleted");
    queue.write(20, Some(8));
    assert_eq!(queue.dropped(), [0..2, 4..8]);
    queue.write(30, Some(20));
    assert_eq!(queue.dropped(), [0..2, 4..8], "a trim of skipped jobs");
    queue.seek(6);
    queue.write(6, Some(20));
    assert_eq!(queue.dropped(), [0..2, 4..6], "a seek back");
}

#[test]
fn a_seek_stores_no_dropped_jobs_while_a_rollback_is_possible() {
    let records = [NEWEST_LEVEL - 1, NEWEST_LEVEL].map(|level| {
        let mut queue = Queue::at_level(level);
        let before = queue.world.log_len();
        queue.seek(20);
        queue.world.log_len() - before
    });
    assert_eq!(records, [1, 2], "the reset, and only at the newest level the jobs");
}

#[test]
fn a_copy_drops_the_deleted_jobs_that_the_source_has_passed() {
    for (source_start, log_start, expected) in
        [(10, 8, "[0..2, 4..8]"), (6, 8, "[0..2, 4..6]"), (0, 8, "[]"), (10, 0, "[]")]
    {
        let mut queue = Queue::new();
        let own = queue.world.ask(&key(0), ShareStateOperation::Finished(usize::MAX)).unwrap();
        let window = RemovalWindow { log_start: Offset(log_start), undo_ms: UNDO_MS };
        if let Some(it) = own.change_past_removal(own.leader_epoch, Offset(source_start), window) {
            queue.world.ask(&key(0), ShareStateOperation::Write(it)).unwrap();
        }
        let dropped = format!("{:?}", queue.dropped());
        assert_eq!(dropped, expected, "at {source_start}, in a log from {log_start}");
    }
}

#[test]
fn dropped_jobs_outlast_snapshots_without_holding_the_log() {
    let mut queue = Queue::new();
    for start in 10..2_000 {
        queue.write(start, Some(8));
    }
    for _ in 0..2 {
        queue.world.upkeep();
        assert_eq!(queue.dropped(), [0..2, 4..8]);
    }
    assert!(queue.world.log_len() < 10, "{} records are left", queue.world.log_len());
}

#[test]
fn dropped_jobs_stay_exact_for_as_long_as_an_undo_can_return_them() {
    const KEPT_MS: i64 = 25 * UNDO_MS;
    for (delay_ms, log_start, expected) in [
        (KEPT_MS, Some(8), "[0..2, 4..8]"),
        (KEPT_MS, None, "[0..2, 4..8]"),
        (KEPT_MS + 1, Some(8), "[0..8]"),
        (KEPT_MS + 1, None, "[]"),
    ] {
        let mut queue = Queue::new();
        queue.write(10, Some(8));
        queue.world.now.wall.0 += delay_ms;
        queue.write(11, log_start);
        let dropped = format!("{:?}", queue.dropped());
        assert_eq!(dropped, expected, "after {delay_ms} ms, with {log_start:?}");
    }
}
