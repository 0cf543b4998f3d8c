//! Retry backoff and delivery delay, with a simulated clock, log and share coordinator.

mod isolation;
mod scanning;

use std::ops::Range;
use std::time::Duration;

use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_protocol::ids::{Offset, Timestamp};

use super::acknowledgement::AcknowledgeType::{Accept, Release};
use super::acknowledgement::{AcknowledgeType, Acknowledgement};
use super::delay::AppendTimes;
use super::drops::DropReason;
use super::input::{
    AcknowledgeId, AcquireMode, AcquireRequest, Acquisition, LogBatch, Scan, ScannedRecord,
    ShareInput, ShareOutput,
};
use super::machine::{SharePartition, SharePartitionStart};
use super::settings::ShareSettings;
use super::waiting::MAX_WAITING;
use crate::share::backoff::RetryBackoff;
use crate::share::batch_list::BatchList;
use crate::share::state::{ShareState, StateBatch};

const START_MS: i64 = 1_800_000_000_007;
const SECOND_MS: i64 = 1_000;
const HOUR_MS: i64 = 3_600_000;
/// How much rounding may add to a wait.
const TICK_MS: i64 = 5;

const PLAIN: ShareSettings = ShareSettings {
    max_record_locks: 2_000,
    delivery_limit: 10,
    lock_duration: Duration::from_secs(30),
    may_renew: true,
    is_committed_only: false,
    has_dead_letters: false,
    backoff: RetryBackoff {
        initial: Duration::ZERO,
        max: Duration::ZERO,
        multiplier_permille: 2_000,
        jitter_permille: 0,
    },
    delay: Duration::ZERO,
    is_ordered: false,
    has_delivery_times: false,
    may_store_due: true,
};

fn millis(ms: i64) -> Duration {
    Duration::from_millis(ms as u64)
}

fn with_backoff(initial_ms: i64, max_ms: i64, jitter_permille: u32) -> ShareSettings {
    let (initial, max) = (millis(initial_ms), millis(max_ms));
    let backoff = RetryBackoff { initial, max, jitter_permille, ..PLAIN.backoff };
    ShareSettings { backoff, ..PLAIN }
}

fn with_delay(delay_ms: i64) -> ShareSettings {
    ShareSettings { delay: millis(delay_ms), ..PLAIN }
}

/// A share partition with one member. Every write succeeds at once.
struct Queue {
    machine: SharePartition,
    stored_start: Offset,
    stored: BatchList,
    log: Vec<LogBatch>,
    /// Those with a key or a delivery time.
    records: Vec<ScannedRecord>,
    now: i64,
    wakes: usize,
    drops: Vec<(DropReason, i64)>,
}

impl Queue {
    fn new(settings: ShareSettings) -> Self {
        let machine = begin(ShareState::ABSENT, Offset::ZERO, settings, START_MS, <_>::default());
        let (stored_start, stored) = (Offset::ZERO, BatchList::default());
        Self {
            machine,
            stored_start,
            stored,
            log: Vec::new(),
            records: Vec::new(),
            now: START_MS,
            wakes: 0,
            drops: Vec::new(),
        }
    }

    fn fail_over(&mut self) {
        self.reload(AppendTimes::default());
    }

    fn reload(&mut self, times: AppendTimes) {
        let (start, batches) = (Some(self.stored_start), self.stored.iter().collect());
        let state = ShareState { start, batches, ..ShareState::ABSENT };
        self.machine = begin(state, self.log_end(), self.machine.settings, self.now, times);
        self.step(ShareInput::Tick);
    }

    fn log_end(&self) -> Offset {
        self.log.last().map_or(Offset::ZERO, |batch| batch.end)
    }

    fn append(&mut self, records: i64) {
        self.append_batch(records, None, true);
    }

    fn append_batch(&mut self, records: i64, stamp: Option<i64>, is_for_consumers: bool) {
        let (first, appended_at) = (self.log_end(), stamp.map(Timestamp));
        let end = first.plus(records);
        self.log.push(LogBatch { first, end, bytes: 100, appended_at, is_for_consumers });
        self.step(ShareInput::LogEnd(end));
    }

    /// Returns the acquired offsets.
    fn step(&mut self, input: ShareInput) -> Vec<Range<i64>> {
        let (mut outputs, mut acquired) = (Vec::new(), Vec::new());
        self.machine.step(clock(self.now).instant, input, &mut outputs);
        for output in outputs {
            match output {
                ShareOutput::Acquired(ranges) => {
                    acquired.extend(ranges.iter().map(|it| it.first.0..it.last.0 + 1));
                }
                ShareOutput::Write(change) => {
                    let stamp = |batch: StateBatch| StateBatch {
                        failed_at: batch.has_failed().then_some(Timestamp(self.now)),
                        ..batch
                    };
                    self.stored.merge(&change.batches.into_iter().map(stamp).collect::<Vec<_>>());
                    self.stored_start = change.start.unwrap();
                    self.stored.forget_before(self.stored_start);
                    self.step(ShareInput::Written(Ok(())));
                }
                ShareOutput::Acknowledged(_, result) => assert_eq!(result, Ok(())),
                ShareOutput::Dropped(it) => self.drops.push((it.reason, it.records)),
                ShareOutput::Wake => self.wakes += 1,
                other => panic!("{other:?}"),
            }
        }
        acquired
    }

    fn fetch(&mut self) -> Vec<Range<i64>> {
        let request = AcquireRequest { member: "m".into(), has_others: false, max_records: 500 };
        loop {
            let (now, upper) = (clock(self.now).instant, self.log_end());
            let Some(range) = self.machine.next_range(now, upper, &request) else {
                let Some(range) = self.machine.next_scan(upper, 0) else { return Vec::new() };
                let batches = self.read(&range.offsets);
                let index = |offset| self.records.partition_point(|it| it.offset < offset);
                let records = index(batches[0].first)..index(batches[batches.len() - 1].end);
                let records = self.records[records].to_vec();
                self.step(ShareInput::Scanned(Scan { range, batches, records }));
                continue;
            };
            let batches = self.read(&range.offsets);
            let (request, mode) = (request.clone(), AcquireMode::BatchOptimized);
            let wanted = Acquisition { request, range, batches, batch_size: 500, mode };
            let acquired = self.step(match self.machine.settings.scans() {
                true => ShareInput::AcquireEligible(wanted),
                false => ShareInput::Acquire(wanted),
            });
            if !acquired.is_empty() {
                return acquired;
            }
        }
    }

    fn read(&self, offsets: &Range<Offset>) -> Vec<LogBatch> {
        let from = self.log.partition_point(|batch| batch.end <= offsets.start);
        self.log[from..].iter().take_while(|batch| batch.first < offsets.end).copied().collect()
    }

    fn fetch_offsets(&mut self) -> Vec<i64> {
        self.fetch().into_iter().flatten().collect()
    }

    fn acknowledge(&mut self, all: impl IntoIterator<Item = (Range<i64>, AcknowledgeType)>) {
        let all = all.into_iter().map(|(span, kind)| Acknowledgement {
            span: Offset(span.start)..Offset(span.end),
            kind,
        });
        let (id, member) = (AcknowledgeId(0), "m".into());
        self.step(ShareInput::Acknowledge { id, member, acknowledgements: all.collect() });
    }

    /// Fetches and acknowledges all that is deliverable, and returns the number of records.
    fn drain(&mut self, kind: impl Fn(i64) -> AcknowledgeType) -> i64 {
        let mut records = 0;
        loop {
            let offsets = self.fetch_offsets();
            if offsets.is_empty() {
                return records;
            }
            records += offsets.len() as i64;
            let runs = offsets.chunk_by(|a, b| a + 1 == *b && kind(*a) == kind(*b));
            self.acknowledge(runs.map(|run| (run[0]..run[0] + run.len() as i64, kind(run[0]))));
        }
    }

    fn deadline(&self) -> Option<i64> {
        self.machine.deadline().map(|deadline| START_MS + deadline.0 as i64)
    }

    /// Lets time pass, with a step at each deadline.
    fn pass(&mut self, ms: i64) {
        let until = self.now + ms;
        while let Some(deadline) = self.deadline().filter(|deadline| *deadline <= until) {
            self.now = self.now.max(deadline);
            self.step(ShareInput::Tick);
        }
        self.now = until;
    }

    /// Asserts that a waiting member gets these offsets after `ms`, and nothing sooner.
    #[track_caller]
    fn expect_after(&mut self, ms: i64, offsets: &[i64]) {
        self.pass(ms - 1);
        assert_eq!(self.fetch_offsets(), [0; 0], "early");
        let wakes = self.wakes;
        self.pass(TICK_MS + 1);
        assert!(self.wakes > wakes, "the member is not woken");
        assert_eq!(self.fetch_offsets(), offsets);
        self.machine.check_invariants();
    }

    fn range_count(&self) -> usize {
        self.machine.ranges.within(self.machine.start()..self.machine.end()).count()
    }
}

fn clock(now: i64) -> ClockReading {
    ClockReading { instant: MonotonicTime((now - START_MS) as u64), wall: Timestamp(now) }
}

fn begin(
    state: ShareState,
    end: Offset,
    settings: ShareSettings,
    now: i64,
    append_times: AppendTimes,
) -> SharePartition {
    let (start, log, now) = (state.start.unwrap_or(Offset::ZERO), Offset::ZERO..end, clock(now));
    SharePartition::begin(SharePartitionStart { state, start, log, settings, now, append_times })
}

#[test]
fn the_backoff_grows_up_to_its_cap() {
    let mut queue = Queue::new(with_backoff(SECOND_MS, 5 * SECOND_MS, 0));
    queue.append(1);
    queue.fetch();
    for seconds in [1, 2, 4, 5, 5] {
        queue.acknowledge([(0..1, Release)]);
        queue.expect_after(seconds * SECOND_MS, &[0]);
    }
}

#[test]
fn expired_locks_and_former_members_cause_a_backoff() {
    let mut queue = Queue::new(with_backoff(SECOND_MS, HOUR_MS, 0));
    queue.append(1);
    queue.fetch();
    queue.expect_after(31 * SECOND_MS, &[0]);
    queue.step(ShareInput::MemberLeft("m".into()));
    queue.expect_after(2 * SECOND_MS, &[0]);
}

#[test]
fn the_last_attempt_is_given_up_without_a_backoff() {
    let settings = ShareSettings { delivery_limit: 2, ..with_backoff(SECOND_MS, HOUR_MS, 0) };
    let mut queue = Queue::new(settings);
    queue.append(1);
    queue.drain(|_| Release);
    queue.expect_after(SECOND_MS, &[0]);
    queue.acknowledge([(0..1, Release)]);
    assert_eq!((queue.stored_start, queue.deadline()), (Offset(1), None));
}

#[test]
fn jitter_only_adds_and_uses_its_whole_range() {
    let backoff = with_backoff(SECOND_MS, HOUR_MS, 500).backoff;
    let waits = (START_MS..START_MS + 1_000).map(|now| backoff.due_at(Timestamp(now), 2).0 - now);
    let (least, most) = (waits.clone().min().unwrap(), waits.max().unwrap());
    assert!((2_001..2_050).contains(&least) && (2_950..=3_005).contains(&most), "{least} {most}");
}

#[test]
fn a_new_leader_continues_the_backoff() {
    let mut queue = Queue::new(with_backoff(10 * SECOND_MS, HOUR_MS, 0));
    queue.append(3);
    queue.fetch();
    queue.acknowledge([(0..1, Accept), (1..3, Release)]);
    queue.pass(6 * SECOND_MS);
    queue.fail_over();
    queue.expect_after(4 * SECOND_MS, &[1, 2]);
}

#[test]
fn a_changed_backoff_applies_to_waiting_records() {
    let mut queue = Queue::new(with_backoff(HOUR_MS, HOUR_MS, 0));
    queue.append(1);
    queue.drain(|_| Release);
    queue.step(ShareInput::Configured(with_backoff(SECOND_MS, HOUR_MS, 0)));
    queue.expect_after(SECOND_MS, &[0]);
    queue.acknowledge([(0..1, Release)]);
    queue.step(ShareInput::Configured(PLAIN));
    assert_eq!(queue.fetch_offsets(), [0]);
}

#[test]
fn without_a_backoff_or_a_delay_nothing_is_tracked() {
    let mut queue = Queue::new(PLAIN);
    queue.append(1);
    queue.drain(|_| Release);
    assert_eq!((queue.machine.waiting.records(), queue.deadline()), (0, None));
    assert!(queue.machine.delay.held_until().is_none());
    assert!(queue.machine.append_times().is_none());
}

#[test]
fn millions_of_records_wait_before_new_ones_are_held_up() {
    let mut queue = Queue::new(with_backoff(HOUR_MS, HOUR_MS, 200));
    (0..MAX_WAITING / 2_000 + 1).for_each(|_| queue.append(2_000));
    let drain = |queue: &mut Queue, kind| {
        while let [span] = &queue.fetch()[..] {
            queue.acknowledge([(span.clone(), kind)]);
            queue.now += 1;
        }
    };
    drain(&mut queue, Release);
    assert_eq!((queue.machine.waiting.records(), queue.range_count()), (MAX_WAITING, 1));
    queue.fail_over();
    assert_eq!(queue.fetch_offsets(), [0; 0]);

    queue.pass(2 * HOUR_MS);
    assert_eq!(queue.machine.ranges.totals().available, PLAIN.max_record_locks);
    while queue.stored_start < queue.log_end() {
        let spans = queue.fetch();
        assert!(!spans.is_empty(), "nothing follows {}", queue.stored_start);
        queue.acknowledge(spans.into_iter().map(|span| (span, Accept)));
    }
}

/// Every other record fails, first among new records and then among retries.
#[test]
fn scattered_failures_hold_up_no_other_record() {
    let mut queue = Queue::new(with_backoff(HOUR_MS, HOUR_MS, 0));
    (0..20).for_each(|_| queue.append(500));
    for (every, delivered) in [(2, 10_000), (4, 5_000)] {
        let kind = |offset| if offset % every == 0 { Release } else { Accept };
        assert_eq!(queue.drain(kind), delivered);
        assert_eq!((queue.range_count(), queue.stored.len() as i64), (1, delivered));
        queue.fail_over();
        queue.machine.check_invariants();
        queue.append(5);
        assert_eq!(queue.drain(|_| Accept), 5);
        queue.pass(HOUR_MS + SECOND_MS);
    }
    assert_eq!(queue.drain(|_| Accept), 2_500);
    assert_eq!(queue.stored_start, queue.log_end());
}

#[test]
fn a_new_leader_has_no_range_for_each_marker_between_waiting_records() {
    let mut queue = Queue::new(with_backoff(HOUR_MS, HOUR_MS, 0));
    for _ in 0..100 {
        queue.append_batch(1, None, false);
        queue.append(1);
        queue.drain(|_| Release);
    }
    queue.fail_over();
    assert_eq!((queue.machine.waiting.records(), queue.range_count()), (100, 1));
}

#[test]
fn the_delay_runs_from_the_append_whatever_the_timestamp() {
    let mut queue = Queue::new(with_delay(10 * SECOND_MS));
    for timestamp in [None, Some(0), Some(i64::MAX)] {
        queue.append_batch(1, timestamp, true);
        queue.pass(SECOND_MS);
    }
    queue.expect_after(7 * SECOND_MS, &[0]);
    queue.expect_after(SECOND_MS - TICK_MS, &[1]);
    queue.expect_after(SECOND_MS - TICK_MS, &[2]);
}

#[test]
fn a_new_leader_trusts_only_the_timestamps_of_brokers() {
    let mut queue = Queue::new(with_delay(10 * SECOND_MS));
    queue.append_batch(1, Some(START_MS), true);
    queue.append(1);
    queue.pass(6 * SECOND_MS);
    queue.fail_over();
    queue.expect_after(4 * SECOND_MS, &[0]);
    queue.expect_after(6 * SECOND_MS - TICK_MS, &[1]);
}

#[test]
fn the_delay_continues_when_a_group_comes_back() {
    let mut queue = Queue::new(with_delay(10 * SECOND_MS));
    queue.append(1);
    queue.pass(6 * SECOND_MS);
    queue.reload(queue.machine.append_times().unwrap().clone());
    queue.expect_after(4 * SECOND_MS, &[0]);
}

#[test]
fn the_delay_holds_up_no_retry_and_can_be_lifted() {
    let mut queue =
        Queue::new(ShareSettings { delay: millis(HOUR_MS), ..with_backoff(100, 100, 0) });
    queue.append(1);
    queue.pass(HOUR_MS + SECOND_MS);
    queue.append(1);
    assert_eq!(queue.fetch_offsets(), [0]);
    queue.acknowledge([(0..1, Release)]);
    queue.expect_after(100, &[0]);
    queue.step(ShareInput::Configured(PLAIN));
    assert_eq!(queue.fetch_offsets(), [1]);
}

#[test]
fn delayed_records_have_a_bounded_number_of_marks() {
    let mut queue = Queue::new(with_delay(HOUR_MS));
    for _ in 0..100_000 {
        queue.append(10);
        queue.now += 100;
    }
    assert!(queue.machine.append_times().unwrap().marks.len() <= 8_210);
}

#[test]
fn released_records_that_compaction_has_removed_leave_a_full_window() {
    let mut queue = Queue::new(ShareSettings { max_record_locks: 10, ..PLAIN });
    queue.append(10);
    queue.append(1);
    assert_eq!(queue.fetch_offsets().len(), 10);
    queue.acknowledge([(0..10, Release)]);
    let request = AcquireRequest { member: "m".into(), has_others: false, max_records: 500 };
    let range = queue.machine.next_range(clock(queue.now).instant, Offset(11), &request).unwrap();
    let (batches, mode) = (vec![queue.log[1]], AcquireMode::BatchOptimized);
    queue.step(ShareInput::Acquire(Acquisition { request, range, batches, batch_size: 500, mode }));
    assert_eq!(queue.machine.next_offset(Offset(11)), Some(Offset(10)));
}

#[test]
fn compacted_records_are_counted_once_and_markers_never() {
    for is_ordered in [false, true] {
        let mut queue = Queue::new(ShareSettings { is_ordered, ..PLAIN });
        queue.append(1);
        queue.append_batch(1, None, false);
        queue.append(3);
        queue.append_batch(4, None, false);
        queue.append(1);
        // Compaction has removed one batch, and emptied the next.
        queue.log.remove(2);
        queue.log[2].first = queue.log[2].end;
        for _ in 0..2 {
            assert_eq!(queue.fetch_offsets(), [0, 9]);
            queue.fail_over();
        }
        assert_eq!(queue.drops, [(DropReason::Compacted, 7)]);
    }
}

#[test]
fn releasing_a_deleted_record_does_not_make_the_scan_wait_for_a_write() {
    let mut queue = Queue::new(ShareSettings { is_ordered: true, ..PLAIN });
    queue.append(10);
    // The write of the new start stays in flight.
    queue.machine.step(clock(queue.now).instant, ShareInput::LogStart(Offset(5)), &mut Vec::new());
    queue.acknowledge([(0..1, Release)]);
    assert!(queue.machine.next_scan(Offset(10), 0).is_some());
}
