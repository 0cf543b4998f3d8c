//! Valid batches in the value of a damaged record do not become part of the log.

use std::ops::Range;
use std::path::Path;

use milena_protocol::ids::{LeaderEpoch, Offset};
use milena_protocol::record::batch::patch;
use milena_protocol::record::builder::{BatchBuilder, BatchOptions};
use milena_storage::ReadLimit;

use super::fixture::{Replica, config, flip, positions};
use crate::support::keyed::batches;
use crate::support::*;

/// A valid batch at an offset, to be put into a record.
fn inner_batch(offset: i64, value: &[u8]) -> Vec<u8> {
    let mut inner = batch(&[value.to_vec()]);
    patch::place(&mut inner, Offset(offset), LeaderEpoch(0));
    inner
}

fn damaged_offsets(replica: &Replica) -> Vec<Range<Offset>> {
    replica.scrub().into_iter().map(|it| it.offsets).collect()
}

/// The batch at offsets 2 to 4 ends with a value that holds batches at `nested`.
fn with_nested(nested: &[i64], is_last: bool) -> Replica {
    let value = nested.iter().flat_map(|offset| inner_batch(*offset, b"inner")).collect();
    let mut replica = Replica::new(config());
    append(&mut replica.log, &[vec![1; 9], vec![2; 9]]).unwrap();
    append(&mut replica.log, &[vec![3; 9], vec![4; 9], value]).unwrap();
    if is_last {
        replica.log.roll(NOW).unwrap();
    }
    (5..9).for_each(|number| _ = append(&mut replica.log, &[vec![number; 9]]).unwrap());
    replica.seal();
    replica
}

#[test]
fn the_damage_ends_where_the_outer_batch_does() {
    type Change = fn(&Path, usize);
    let changes: [(&str, Change); 5] = [
        ("record", |path, start| flip(path, start + 64, 0)),
        ("magic", |path, start| flip(path, start + 16, 0)),
        ("length", |path, start| flip(path, start + 11, 5)),
        ("length beyond the file", |path, start| flip(path, start + 9, 0)),
        ("header", |path, start| {
            let mut bytes = std::fs::read(path).unwrap();
            bytes[start..start + 61].fill(0);
            std::fs::write(path, bytes).unwrap();
        }),
    ];
    for (nested, is_last) in [(&[2][..], false), (&[3, 4], false), (&[6], false), (&[4], true)] {
        let source = with_nested(nested, is_last);
        for (name, change) in changes {
            let case = format!("{name} with {nested:?}");
            let bounds = positions(&source.segments()[0]);
            let replica = with_nested(nested, is_last).restart(|it| change(&it[0], bounds[1]));
            let found =
                Vec::from_iter(replica.scrub().into_iter().map(|it| (it.bytes, it.offsets)));
            let expected = (bounds[1] as u64..bounds[2] as u64, Offset(2)..Offset(5));
            assert_eq!(found, [expected], "{case}");
            assert_eq!(replica.repair_from(&source), Ok(()), "{case}");
            assert_eq!(batches(&replica.log), batches(&source.log), "{case}");
        }
    }
}

/// The batch at offsets 2 to 5 has a batch for offset 3 and then `suffix` in its second value.
fn with_fitting_batch(suffix: &[u8]) -> Replica {
    let inner = inner_batch(3, b"inner");
    let mut replica = Replica::new(config());
    append(&mut replica.log, &[vec![1; 9], vec![2; 9]]).unwrap();
    let values = [vec![3; 9], [&inner[..], suffix].concat(), vec![4; 40], vec![5; 40]];
    append(&mut replica.log, &values).unwrap();
    append(&mut replica.log, &[vec![6; 9]]).unwrap();
    replica.seal();
    replica
}

/// Zeroes the first `len` bytes of the second batch.
fn destroy_second_header(replica: Replica, len: usize) -> Replica {
    let start = positions(&replica.segments()[0])[1];
    replica.restart(|files| {
        let mut bytes = std::fs::read(&files[0]).unwrap();
        bytes[start..start + len].fill(0);
        std::fs::write(&files[0], bytes).unwrap();
    })
}

#[test]
fn a_batch_that_the_rest_of_a_record_follows_is_not_the_logs_own() {
    let replica = destroy_second_header(with_fitting_batch(&[]), 64);
    assert_eq!(damaged_offsets(&replica), [Offset(2)..Offset(6)]);
}

#[test]
fn a_batch_that_leads_to_no_recorded_position_is_part_of_the_damage() {
    let source = with_fitting_batch(&[0xff; 9]);
    let replica = destroy_second_header(with_fitting_batch(&[0xff; 9]), 64);
    assert_eq!(replica.scrub()[0].offsets, Offset(2)..Offset(6));
    assert!(replica.read_from(Offset(3)).0.is_empty());
    assert_eq!(replica.repair_from(&source), Ok(()));
    assert_eq!(batches(&replica.log), batches(&source.log));
}

#[test]
fn a_damaged_length_that_leads_to_a_later_batch_hides_none() {
    let mut replica = Replica::new(config());
    let len = (40..70).find(|len| batch(&[vec![0; *len]]).len() == 128).unwrap();
    (0..6).for_each(|number| _ = append(&mut replica.log, &[vec![number; len]]).unwrap());
    replica.settle();
    let written = batches(&replica.log);
    let replica = replica.restart(|files| flip(&files[0], 128 + 10, 0));
    assert_eq!(replica.scrub()[0].offsets, Offset(1)..Offset(2));
    assert_eq!(replica.repair_from(&Replica::new(config())), Ok(()));
    assert_eq!(batches(&replica.log), written);
}

#[test]
fn the_records_of_a_batch_without_a_header_show_where_it_ends() {
    let replica = destroy_second_header(with_fitting_batch(&[0xff; 9]), 61);
    assert_eq!(damaged_offsets(&replica), [Offset(2)..Offset(6)]);
}

#[test]
fn a_batch_that_ends_the_damaged_one_does_not_take_its_offset() {
    let filled = || {
        let inner = inner_batch(1, b"inner");
        let mut outer = BatchBuilder::new(BatchOptions::default());
        outer.append(NOW, None, Some(b"outer"), &[("last", Some(&inner[..]))]);
        let mut replica = Replica::new(config());
        append(&mut replica.log, &[vec![1; 9]]).unwrap();
        replica.log.append_as_leader(&outer.build().unwrap(), context(0)).unwrap();
        append(&mut replica.log, &[vec![2; 9]]).unwrap();
        replica.seal();
        replica
    };
    let (source, replica) = (filled(), destroy_second_header(filled(), 64));
    replica.scrub_and_repair(&source);
    assert!(batches(&replica.log) == batches(&source.log));
}

#[test]
fn a_start_takes_no_batch_from_the_last_value_of_a_log() {
    let inner = inner_batch(2, b"inner");
    let mut replica = Replica::new(config());
    append(&mut replica.log, &[vec![1; 9]]).unwrap();
    append(&mut replica.log, &[vec![2; 9], inner]).unwrap();
    replica.log.update_high_watermark(Offset(3));
    let replica = destroy_second_header(replica, 64);
    assert_eq!(damaged_offsets(&replica), [Offset(1)..Offset(3)]);
}

#[test]
fn indexed_batches_between_destroyed_ones_stay_through_repairs_and_restarts() {
    let mut replica = Replica::new(config());
    (0..20).for_each(|number| _ = append(&mut replica.log, &[vec![number; 9]]).unwrap());
    replica.settle();
    let (path, starts) = (replica.segments().remove(0), positions(&replica.segments()[0]));
    let mut bytes = std::fs::read(&path).unwrap();
    [1, 7, 13].into_iter().for_each(|n| bytes[starts[n]..][..64].fill(0xa5));
    // Without this checkpoint the start rebuilds the index.
    let checkpoint = replica.root.path().join("milena-tail-checkpoint");
    replica = replica.restart(|_| {
        std::fs::write(&path, bytes).unwrap();
        std::fs::remove_file(checkpoint).unwrap();
    });
    for left in [&[1, 7, 13][..], &[7, 13], &[13]] {
        let damage = replica.scrub();
        let found = Vec::from_iter(damage.iter().map(|it| it.offsets.clone()));
        assert_eq!(found, Vec::from_iter(left.iter().map(|it| Offset(*it)..Offset(it + 1))));
        replica.skip(&damage[0]);
        replica = replica.restart(|_| ());
    }
}

/// Every batch has one offset, except that at 1 to 5, which ends with batches at 2 to 5.
fn with_forged_end() -> Replica {
    let forged = Vec::from_iter((2..6).flat_map(|offset| inner_batch(offset, &[0xff; 60])));
    let mut outer = BatchBuilder::new(BatchOptions::default());
    for _ in 0..4 {
        outer.append(NOW, None, Some(b"outer"), &[]);
    }
    outer.append(NOW, None, Some(b"outer"), &[("last", Some(&forged[..]))]);
    let mut replica = Replica::new(config());
    append(&mut replica.log, &[vec![1; 9]]).unwrap();
    replica.log.append_as_leader(&outer.build().unwrap(), context(0)).unwrap();
    (6..12).for_each(|number| _ = append(&mut replica.log, &[vec![number; 9]]).unwrap());
    replica.settle();
    replica
}

#[test]
fn batches_that_may_end_a_destroyed_one_are_withheld_until_it_is_repaired_or_skipped() {
    let served = |replica: &Replica| {
        Vec::from_iter((0..8).filter(|it| !replica.read_from(Offset(*it)).0.is_empty()))
    };
    for (rebuilds_index, is_skipped) in [(false, false), (true, false), (true, true)] {
        let replica = with_forged_end();
        let starts = positions(&replica.segments()[0]);
        let checkpoint = replica.root.path().join("milena-tail-checkpoint");
        let replica = replica.restart(|files| {
            let mut bytes = std::fs::read(&files[0]).unwrap();
            bytes[starts[1]..][..64].fill(0xa5);
            bytes[starts[6] + 70] ^= 1;
            std::fs::write(&files[0], bytes).unwrap();
            if rebuilds_index {
                std::fs::remove_file(checkpoint).unwrap();
            }
        });
        let assert_withheld = |replica: &Replica| {
            assert!(!served(replica).iter().any(|it| (1..6).contains(it)), "before a scan");
            let cause = replica.scrub()[0].cause();
            assert_eq!(cause, "unreadable batch header; unconfirmed offsets 2 to 5");
            let limit = ReadLimit::for_repair(Offset(6), 1);
            assert_eq!(
                replica.log.reader().read(Offset(3), limit).unwrap().first_offset,
                Offset(3)
            );
            assert_eq!(served(replica), [0, 6, 7]);
        };
        assert_withheld(&replica);
        replica.skip(&replica.scrub().pop().unwrap());
        assert_withheld(&replica);
        let replica = replica.restart(|_| ());
        assert_withheld(&replica);
        if is_skipped {
            replica.skip(&replica.scrub().pop().unwrap());
        } else {
            let source = with_forged_end();
            assert_eq!(replica.repair_from(&source), Ok(()));
            assert!(batches(&replica.log)[..6] == batches(&source.log)[..6]);
        }
        assert_eq!((served(&replica).len(), replica.scrub()), (8, vec![]));
    }
}
