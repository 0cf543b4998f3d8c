//! Compaction against a plain list: random records, transactions, passes and restarts.
//!
//! The list holds every record ever written, with its fate. After each operation the log must be a
//! subset of the list that gives every kind of consumer the same result.

use std::collections::{BTreeMap, BTreeSet};

use crate::segment_repair::fixture::Replica;
use crate::support::keyed::*;
use crate::support::*;
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::batch::Batch;
use milena_protocol::record::compression::Compression;
use milena_protocol::record::control::ControlType;
use milena_seeds::{Rng, is_long_run, quick_or_long};
use milena_storage::{CompactionBudget, Log, LogConfig};

const KEYS: u64 = 20;
/// Producers by what they do: the first writes without an id, some are idempotent, the rest write
/// in transactions.
const PRODUCERS: usize = 6;
const FIRST_TRANSACTIONAL: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq)]
enum TransactionStatus {
    Open,
    Committed,
    Aborted,
}

#[derive(Clone, Debug)]
struct ModelRecord {
    found: Found,
    state: TransactionStatus,
    producer: usize,
    /// Its batch's base offset.
    batch: i64,
    written_at: i64,
}

/// The expected state of the log.
#[derive(Default)]
struct CompactionModel {
    entries: BTreeMap<i64, ModelRecord>,
    end: i64,
    start: i64,
    now: i64,
    first_dirty: i64,
    last_pass_at: Option<i64>,
    /// When a pass first went through a batch.
    passed_at: BTreeMap<i64, i64>,
    /// Batches through which a pass went after their horizon.
    without_tombstones: BTreeSet<i64>,
    /// The last record before the bound of the latest pass, which stays whatever it is.
    last_of_pass: Option<i64>,
    /// Another replica has the log up to here.
    replicated_end: i64,
    markers: BTreeSet<i64>,
}

impl CompactionModel {
    fn records(&self, wanted: impl Fn(&ModelRecord) -> bool) -> Vec<Found> {
        let entries = self.entries.range(self.start..).map(|(_, entry)| entry);
        entries.filter(|entry| wanted(entry)).map(|entry| entry.found.clone()).collect()
    }

    fn open_from(&self) -> i64 {
        let open = self.entries.values().find(|entry| entry.state == TransactionStatus::Open);
        open.map_or(self.end, |entry| entry.found.offset)
    }

    /// Returns the batches that are entirely below an offset.
    fn batches_below(&self, end: i64) -> BTreeSet<i64> {
        let cut = self.entries.get(&end).map(|entry| entry.batch);
        let batches = self.entries.range(..end).map(|(_, entry)| entry.batch);
        batches.filter(|batch| Some(*batch) != cut).collect()
    }

    /// Records that a pass covered everything below `first_dirty`. A small map may have no capacity
    /// for expired tombstones.
    fn passed(&mut self, first_dirty: i64, retention: i64, has_small_map: bool) {
        self.first_dirty = first_dirty;
        self.last_pass_at = Some(self.now);
        let replicated = self.batches_below(self.replicated_end);
        for batch in self.batches_below(first_dirty) {
            let first = *self.passed_at.entry(batch).or_insert(self.now);
            if self.now >= first + retention && !has_small_map && replicated.contains(&batch) {
                self.without_tombstones.insert(batch);
            }
        }
    }
}

#[derive(Clone, Copy, Default)]
struct ModelProducer {
    epoch: i16,
    sequence: i32,
    open_from: Option<i64>,
}

struct ModelFixture {
    model: CompactionModel,
    producers: [ModelProducer; PRODUCERS],
    /// `None` only during a restart.
    replica: Option<Replica>,
    config: LogConfig,
}

impl ModelFixture {
    fn new(config: LogConfig) -> Self {
        let (model, producers) = Default::default();
        Self { model, producers, replica: Some(Replica::new(config.clone())), config }
    }

    fn replica(&mut self) -> &mut Replica {
        self.replica.as_mut().unwrap()
    }

    fn log(&mut self) -> &mut Log {
        &mut self.replica().log
    }

    /// Reopens the log, optionally without its derived files.
    fn restart(&mut self, from_batches: bool, random: &mut Rng) {
        let before = producer_states(self.log());
        if from_batches {
            self.replica().directory.maintain().unwrap();
            for file in std::fs::read_dir(self.replica().root.path().join("orders-0")).unwrap() {
                let path = file.unwrap().path();
                let extension = path.extension().unwrap_or_default().to_str().unwrap().to_owned();
                // Some snapshots may remain, and must be consistent with the remaining batches.
                let goes = match &extension[..] {
                    "snapshot" | "txnindex" | "txncheck" => random.below(2) == 0,
                    "index" | "timeindex" => true,
                    _ => false,
                };
                if goes {
                    std::fs::remove_file(path).unwrap();
                }
            }
            let _ = std::fs::remove_file(self.replica().root.path().join("milena-tail-checkpoint"));
        }
        self.replica = self.replica.take().map(|replica| replica.restart(|_| ()));
        let end = self.log().log_end_offset();
        self.log().update_high_watermark(end);
        assert_eq!(producer_states(self.log()), before, "from batches: {from_batches}");
    }

    fn write(&mut self, random: &mut Rng) {
        let number = random.below(PRODUCERS as u64) as usize;
        let producer = &mut self.producers[number];
        let is_transactional = number >= FIRST_TRANSACTIONAL;
        let compression = Compression::from_id((random.below(12) as i8 - 7).max(0)).unwrap();
        let writer = match number {
            0 => Writer { compression, ..NO_PRODUCER },
            _ => Writer {
                producer: number as i64,
                epoch: producer.epoch,
                sequence: producer.sequence,
                is_transactional,
                compression,
            },
        };
        let count = 1 + random.below(5);
        let pairs: Vec<Pair> = (0..count)
            .map(|_| {
                let key = format!("key {}", random.below(KEYS));
                let value = "v".repeat(random.below(100) as usize) + &self.model.end.to_string();
                pair(&key, (random.below(4) > 0).then_some(value.as_str()))
            })
            .collect();
        let base = self.model.end;
        producer.sequence += count as i32;
        if is_transactional {
            producer.open_from.get_or_insert(base);
        }
        let appended = write(self.log(), writer, &pairs);
        assert_eq!(appended.base_offset, Offset(base));
        for (index, pair) in pairs.into_iter().enumerate() {
            let timestamp = NOW.0 + index as i64 % 3;
            let found = Found { offset: self.model.end, timestamp, pair };
            let state = if is_transactional {
                TransactionStatus::Open
            } else {
                TransactionStatus::Committed
            };
            let written_at = self.model.now;
            let entry = ModelRecord { found, state, producer: number, batch: base, written_at };
            self.model.entries.insert(self.model.end, entry);
            self.model.end += 1;
        }
    }

    fn end_transaction(&mut self, random: &mut Rng) {
        let range = (PRODUCERS - FIRST_TRANSACTIONAL) as u64;
        let number = FIRST_TRANSACTIONAL + random.below(range) as usize;
        let producer = &mut self.producers[number];
        let Some(from) = producer.open_from.take() else { return };
        // Half of them as transaction version 2 does it.
        if random.below(2) == 0 {
            producer.epoch += 1;
            producer.sequence = 0;
        }
        let aborts = random.below(2) == 0;
        let marker = if aborts { ControlType::Abort } else { ControlType::Commit };
        let epoch = producer.epoch;
        let appended = end(self.log(), number as i64, epoch, marker);
        for (_, entry) in self.model.entries.range_mut(from..) {
            if entry.producer == number {
                entry.state =
                    if aborts { TransactionStatus::Aborted } else { TransactionStatus::Committed };
            }
        }
        assert_eq!(appended.base_offset, Offset(self.model.end));
        self.model.markers.insert(self.model.end);
        self.model.end += 1;
    }

    fn compact(&mut self, random: &mut Rng) {
        if random.below(2) == 0 {
            self.log().roll(NOW).unwrap();
        }
        self.replica().directory.maintain().unwrap();
        let has_small_map = random.below(3) > 0;
        let budget = CompactionBudget {
            dedupe_buffer_bytes: if has_small_map { 24 * (2 + random.below(40)) } else { 1 << 20 },
            io_buffer_bytes: 0,
            ..CompactionBudget::default()
        };
        let now = Timestamp(NOW.0 + self.model.now);
        if random.below(4) == 0 {
            let lag = (self.model.end - self.model.replicated_end) as u64;
            self.model.replicated_end += random.below(2 * lag + 1).min(lag) as i64;
        }
        let replicated_end = Offset(self.model.replicated_end);
        let compaction = self.log().compaction().with_replicated_end(replicated_end);
        let bound = compaction.assess(now).unwrap().unwrap().first_uncleanable_offset;
        if let Some(done) = compaction.compact(&budget, now, &mut |_| true).unwrap() {
            self.model.last_of_pass = Some(bound.0 - 1);
            assert!(done.after_segments <= done.before_segments);
            let retention = self.config.delete_retention_ms;
            self.model.passed(done.first_dirty_offset.0, retention, has_small_map);
        }
    }

    fn delete_records(&mut self, random: &mut Rng) {
        let model = &mut self.model;
        model.start += random.below((model.end - model.start) as u64 / 5 + 1) as i64;
        let start = Offset(model.start);
        self.log().advance_log_start_offset(start).unwrap();
        self.log().apply_retention(NOW).unwrap();
    }

    fn operate(&mut self, random: &mut Rng) -> &'static str {
        match random.below(40) {
            0 => {
                self.log().roll(NOW).unwrap();
                "roll"
            }
            1 => {
                self.replica().directory.maintain().unwrap();
                "maintain"
            }
            2 => {
                self.restart(false, random);
                "restart"
            }
            3 => {
                self.restart(true, random);
                "restart from batches"
            }
            4 if random.below(3) == 0 => {
                self.delete_records(random);
                "delete records"
            }
            5 => {
                self.model.now += random.below(1500) as i64;
                "time passes"
            }
            6..10 => {
                self.compact(random);
                "compact"
            }
            10..18 => {
                self.end_transaction(random);
                "end a transaction"
            }
            _ => {
                self.write(random);
                "write"
            }
        }
    }

    fn check(&mut self, random: &mut Rng, at: &str) {
        let (log, model) = (&self.replica.as_ref().unwrap().log, &self.model);
        assert_eq!(log.log_start_offset(), Offset(model.start), "{at}");
        assert_eq!(log.log_end_offset(), Offset(model.end), "{at}");
        let max_bytes = 1 + random.below(3000) as usize;
        let found = consume(log, Offset(0), max_bytes, false);
        check_found(model, &found, self.config.delete_retention_ms, at);
        check_markers(model, log, at);
        let committed = consume(log, Offset(0), max_bytes, true);
        let stable = model.open_from();
        let is_committed = |entry: &ModelRecord| {
            entry.state == TransactionStatus::Committed && entry.found.offset < stable
        };
        assert_eq!(table(&committed), table(&model.records(is_committed)), "{at}");
        for record in &committed {
            assert_eq!(model.entries[&record.offset].state, TransactionStatus::Committed, "{at}");
        }
        let from = model.start + random.below((model.end - model.start) as u64 + 1) as i64;
        let rest: Vec<Found> = found.into_iter().filter(|record| record.offset >= from).collect();
        assert_eq!(consume(log, Offset(from), max_bytes, false), rest, "{at} from {from}");
        for upper in [stable, model.end] {
            let seen: Vec<&Found> = rest.iter().filter(|record| record.offset < upper).collect();
            let by_records = consume_by_records(log, Offset(from), max_bytes, Offset(upper));
            assert!(by_records.iter().eq(seen), "{at} by records from {from} to {upper}");
        }
    }
}

fn check_found(model: &CompactionModel, found: &[Found], retention: i64, at: &str) {
    assert!(found.is_sorted_by(|a, b| a.offset < b.offset), "{at}");
    for record in found {
        assert_eq!(model.entries.get(&record.offset).map(|e| &e.found), Some(record), "{at}");
    }
    let offsets: BTreeSet<i64> = found.iter().map(|record| record.offset).collect();
    let mut last: BTreeMap<&[u8], i64> = BTreeMap::new();
    for (offset, entry) in model.entries.range(..model.first_dirty) {
        if entry.state == TransactionStatus::Committed {
            last.insert(&entry.found.pair.0, *offset);
        }
    }
    for (offset, entry) in model.entries.range(model.start..) {
        let is_there = offsets.contains(offset);
        let place = format!("{at}: offset {offset}, {entry:?}");
        if *offset >= model.first_dirty {
            // What was aborted may be gone from a segment that a pass knew in part.
            assert!(is_there || entry.state == TransactionStatus::Aborted, "{place} is lost");
        } else if model.last_of_pass == Some(*offset) {
            assert!(is_there || entry.state == TransactionStatus::Aborted, "{place} ends a pass");
        } else if last.get(&entry.found.pair.0[..]) != Some(offset) {
            assert!(!is_there, "{place} is not the last of its key");
        } else if entry.found.pair.1.is_some() {
            assert!(is_there, "{place} is the last of its key");
        } else if *offset >= model.replicated_end {
            assert!(is_there, "{place} is forgotten before another replica has it");
        } else if model.without_tombstones.contains(&entry.batch) {
            assert!(!is_there, "{place} should be forgotten");
        } else if model.last_pass_at.is_some_and(|last| last < entry.written_at + retention) {
            assert!(is_there, "{place} is forgotten too early");
        }
    }
}

fn check_markers(model: &CompactionModel, log: &Log, at: &str) {
    log.check_invariants();
    let batches = batches(log);
    let batches = batches.iter().map(|bytes| Batch::parse(bytes).unwrap().0);
    let with_records = batches.filter(|batch| batch.record_count() > 0);
    let found: BTreeSet<i64> = with_records.map(|batch| batch.base_offset().0).collect();
    for marker in model.markers.range(model.replicated_end.max(model.start)..) {
        assert!(found.contains(marker), "{at}: marker {marker} is gone before a replica has it");
    }
}

fn run(seed: u64, operations: usize) {
    let mut random = Rng::from_state(seed);
    let config = LogConfig {
        segment_bytes: 1000 + random.below(3000) as u32,
        index_interval_bytes: 64 + random.below(500) as u32,
        ..compacted()
    };
    let mut world = ModelFixture::new(config);
    for step in 0..operations {
        let name = world.operate(&mut random);
        world.check(&mut random, &format!("seed {seed} step {step} {name}"));
    }
    assert!(world.model.first_dirty > 0, "seed {seed} never compacted anything");
}

/// No sequence of writes, transactions, passes and restarts may lose the last value of a key,
/// expose an aborted one, change an offset or lose a producer.
#[test]
fn any_order_of_operations_matches_a_list() {
    for seed in 1..=quick_or_long(1, 6) {
        run(seed, quick_or_long(200, 400));
    }
    if is_long_run() || std::env::var_os("SEED").is_some() {
        run(seed(), 400);
    }
}
