//! Every stop × every file × every kind of damage × same or new mount, first without another
//! replica and then with one. `CASE=text` runs the cases whose names contain the text.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use milena_protocol::ids::Offset;
use milena_protocol::record::batch::Batch;
use milena_protocol::record::run::Batches;
use milena_seeds::quick_or_long;
use milena_storage::{LogRepair, ReadError, ReadLimit, inspect_damage};

use super::stopped_log::{LAST_EPOCH, Stop, StoppedLog};
use crate::segment_repair::fixture::Replica;
use crate::support::keyed::*;
use crate::support::*;

/// A file's damaged content, or `None` if it is deleted.
pub struct Damage {
    pub name: String,
    content: Option<Vec<u8>>,
}

pub fn damages(path: &Path, bytes: &[u8], older: Option<&Vec<u8>>) -> Vec<Damage> {
    let mut all = vec![Damage { name: "deleted".to_owned(), content: None }];
    let mut add = |name: String, change: &dyn Fn(&mut Vec<u8>)| {
        let mut content = bytes.to_vec();
        change(&mut content);
        if content != bytes {
            all.push(Damage { name, content: Some(content) });
        }
    };
    let used = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    add("emptied".to_owned(), &Vec::clear);
    add("halved".to_owned(), &|it| it.truncate(used / 2));
    add("garbage".to_owned(), &|it| it[..used].iter_mut().for_each(|byte| *byte ^= 0xa5));
    for start in (0..used).step_by(512) {
        add(format!("sector {start} zeroed"), &|it| {
            it[start..bytes.len().min(start + 512)].fill(0)
        });
    }
    if let Some(older) = older {
        add("older version".to_owned(), &|it| it.clone_from(older));
    }
    if !is_segment(path) {
        for at in (0..used).step_by(used.div_ceil(8).max(1)).chain(used.checked_sub(2)) {
            add(format!("bit of byte {at}"), &|it| it[at] ^= 1);
        }
        return all;
    }
    let mut start = 0;
    for (index, batch) in Batches::new(bytes).enumerate() {
        add(format!("cut before batch {index}"), &|it| it.truncate(start));
        add(format!("zeros from batch {index}"), &|it| it[start..].fill(0));
        // Base offset, length, leader epoch, magic, checksum, last offset delta and records.
        let flips = [(0, 7), (5, 0), (7, 0), (7, 1), (7, 3), (10, 1), (11, 0), (12, 6), (15, 0)];
        for (byte, bit) in
            flips.into_iter().chain([(15, 1), (15, 2), (16, 0), (18, 0), (26, 0), (64, 2)])
        {
            add(format!("batch {index} byte {byte} bit {bit}"), &|it| it[start + byte] ^= 1 << bit);
        }
        start += batch.total_bytes();
    }
    all
}

/// The offsets of the batches whose bytes the damage has changed.
fn touched(bytes: &[u8], damaged: &[u8]) -> Vec<Offset> {
    let mut start = 0;
    let changed = Batches::new(bytes).filter(|batch| {
        start += batch.total_bytes();
        damaged.get(start - batch.total_bytes()..start) != Some(batch.bytes())
    });
    changed.map(|batch| batch.base_offset()).collect()
}

/// Repairs what needs no other replica, and returns the offsets that health would name.
fn repair_alone(replica: &Replica) -> Vec<Range<Offset>> {
    let reader = replica.log.reader();
    replica.scrub();
    'rounds: for _ in 0..20 {
        let damage = inspect_damage(&reader, NOW).unwrap();
        for range in &damage {
            let Ok(mut repair) = LogRepair::begin(&reader, range) else { continue 'rounds };
            if repair.restore_headers().unwrap() {
                repair.commit().unwrap();
                continue 'rounds;
            }
        }
        let end = replica.log.incomplete().and_then(|it| it.expected_end);
        let lost = end.map(|end| replica.log.log_end_offset()..end);
        return damage.into_iter().map(|range| range.offsets).chain(lost).collect();
    }
    panic!("the repair does not end");
}

/// Nothing wrong is served, with or without a repair.
fn assert_serves_only_originals(stopped: &StoppedLog, replica: &mut Replica) {
    let (reader, end) = (replica.log.reader(), replica.log.log_end_offset());
    let stable = replica.log.first_open_transaction_offset().unwrap_or(end);
    let copy = stopped.copy.log.reader();
    for original in batches(&stopped.copy.log) {
        let (batch, _) = Batch::parse(&original).unwrap();
        let base = batch.base_offset();
        let slice = match reader.read(base, ReadLimit::new(end, 0)) {
            Err(ReadError::Corrupt { .. }) => continue,
            _ if base >= end => continue,
            read => read.unwrap(),
        };
        assert!(slice.records == original, "another batch is served for offset {base}");
        if let Ok(found) = reader.aborted_in(&slice, stable)
            && base < stable
            && batch.attributes().is_transactional()
        {
            let expected = copy.aborted_transactions(base, batch.next_offset());
            let [found, expected] = [found, expected]
                .map(|all| all.iter().any(|it| (it.first_offset..it.last_offset).contains(&base)));
            assert_eq!(found, expected, "whether offset {base} is aborted");
        }
    }
    // An incomplete replica does not lead.
    if replica.log.incomplete().is_none_or(|it| it.expected_end.is_none()) {
        let retried = replica.log.append_as_leader(&stopped.retry, context(LAST_EPOCH + 1));
        assert!(retried.is_err() || retried.unwrap().duplicate, "a retry is stored twice");
    }
}

fn assert_equals_copy(stopped: &StoppedLog, replica: &mut Replica) {
    let copy = &stopped.copy;
    assert!(batches(&replica.log) == batches(&copy.log), "the replicas differ");
    assert_eq!(replica.log.reader().epochs(), copy.log.reader().epochs());
    assert_eq!(replica.committed(), copy.committed());
    let retried = replica.log.append_as_leader(&stopped.retry, context(LAST_EPOCH + 1)).unwrap();
    assert!(retried.duplicate && retried.last_offset.plus(1) == copy.log.log_end_offset());
}

pub fn check(stopped: &mut StoppedLog, path: &Path, damage: Damage) {
    let touched = match is_segment(path) {
        true => touched(&stopped.files[path], damage.content.as_deref().unwrap_or_default()),
        false => Vec::new(),
    };
    let mut replica = stopped.start(&[(path, damage.content)]);
    assert_serves_only_originals(stopped, &mut replica);
    let named = repair_alone(&replica);
    assert_serves_only_originals(stopped, &mut replica);
    for original in batches(&stopped.copy.log) {
        let base = Batch::parse(&original).unwrap().0.base_offset();
        let is_named = named.iter().any(|range| range.contains(&base));
        assert!(!is_named || touched.contains(&base), "intact offset {base} is in {named:?}");
        assert!(is_named || base < replica.log.log_end_offset(), "offset {base} is lost silently");
    }
    assert!(!touched.is_empty() || replica.log.incomplete().is_none(), "a false alarm");
    if named.is_empty() {
        replica.log.update_high_watermark(replica.log.log_end_offset());
        assert_equals_copy(stopped, &mut replica);
    }

    replica.repair_from(&stopped.copy).unwrap();
    for batch in batches(&stopped.copy.log) {
        if Batch::parse(&batch).unwrap().0.base_offset() >= replica.log.log_end_offset() {
            replica.log.append_as_follower(&batch, NOW).unwrap();
        }
    }
    replica.log.update_high_watermark(replica.log.log_end_offset());
    replica.log.mark_complete().unwrap();
    assert_equals_copy(stopped, &mut replica);
    replica.log.check_invariants();
    let mut replica = stopped.restart(replica);
    assert_eq!(replica.log.incomplete(), None, "after the next restart");
    assert_equals_copy(stopped, &mut replica);
    stopped.kill(replica);
}

fn enumerate(stop: Stop) {
    let wanted = std::env::var("CASE").ok();
    let stride = if wanted.is_some() { 1 } else { quick_or_long(113, 1) };
    let (mut count, mut checked, mut failed) = (0, 0, Vec::new());
    for variant in 0..8 {
        let [is_compacted, begins_epoch, is_new_mount] = [1, 2, 4].map(|bit| variant & bit != 0);
        let create = || {
            let stopped = StoppedLog::new(stop, is_compacted, begins_epoch);
            if is_new_mount {
                stopped.disk.new_mount(stopped.root());
            }
            stopped
        };
        let mut stopped = create();
        // A directory without its identity is rejected as a whole.
        let paths = stopped.files.keys().filter(|path| !path.ends_with("meta.properties"));
        for path in paths.cloned().collect::<Vec<_>>() {
            let all = |it: &StoppedLog| damages(&path, &it.files[&path], it.older_files.get(&path));
            let mut pending = all(&stopped);
            while let Some(damage) = pending.pop() {
                let name = format!("{stop:?} {variant} {} {}", path.display(), damage.name);
                count += 1;
                if count % stride != 0 || wanted.as_ref().is_some_and(|it| !name.contains(it)) {
                    continue;
                }
                checked += 1;
                if catch_unwind(AssertUnwindSafe(|| check(&mut stopped, &path, damage))).is_err() {
                    eprintln!("in case: {name}");
                    failed.push(name);
                    stopped = create();
                    let left = pending.len();
                    pending = all(&stopped);
                    pending.truncate(left);
                }
            }
        }
    }
    println!("{checked} of {count} cases after {stop:?}");
    assert_eq!(failed, [] as [String; 0]);
}

#[test]
fn no_damage_after_a_kill_loses_or_hides_a_record() {
    enumerate(Stop::Kill);
}

#[test]
fn no_damage_after_a_clean_stop_loses_or_hides_a_record() {
    enumerate(Stop::Terminate);
}

#[test]
fn no_damage_after_a_power_cut_loses_or_hides_a_record() {
    enumerate(Stop::PowerCut);
}
