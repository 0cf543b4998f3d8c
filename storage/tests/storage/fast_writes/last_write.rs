//! A destroyed last write of the sync journal is reported, and an interrupted one is not.

use std::fs;
use std::ops::Range;

use milena_seeds::Rng;
use milena_storage::disk::InjectedFault;
use rustix::io::Errno;

use super::fixture::{commit, durable, edit, is_tail_lost, new_fast_log};
use crate::support::{append, files_ending_in, start_log, values};

const JOURNAL: &str = "sync-journal";
const SECTOR: usize = 512;
const BLOCK: usize = 4096;
/// The earlier writes and the size of each value. The last write is the first or the second of a
/// generation, in new space or over equal values.
const HISTORIES: [(usize, usize); 7] =
    [(0, 100), (1, 100), (6, 100), (7, 100), (0, 9000), (6, 9000), (7, 9000)];

/// Cuts the power, and lets `change` edit the last write, given the bytes that it has replaced.
/// Returns whether its record is lost, and whether a loss is reported.
fn restart((earlier, bytes): (usize, usize), change: impl FnOnce(&mut [u8], &[u8])) -> [bool; 2] {
    let (root, disk, directory, mut log) = new_fast_log(durable());
    commit(&mut log);
    let mut old = Vec::new();
    for number in 0..=earlier {
        if number % 2 == 0 {
            directory.maintain().unwrap();
        }
        old = fs::read(root.path().join(JOURNAL)).unwrap();
        append(&mut log, &[vec![7; bytes]]).unwrap();
        log.flush_handle().flush(log.log_end_offset()).unwrap();
    }
    drop((log, directory));
    disk.cut_power(root.path()).unwrap();
    edit(root.path(), JOURNAL, |new| {
        let start = new.iter().zip(&old).position(|(new, old)| new != old).unwrap() / BLOCK * BLOCK;
        let written: Range<usize> = start..start + 2 * bytes.next_multiple_of(BLOCK);
        change(&mut new[written.clone()], &old[written]);
    });

    let (_directory, log) = start_log(root.path(), disk, durable());
    let (count, is_reported) = (values(&log).len(), is_tail_lost(&log));
    assert!(count > earlier, "an earlier record is lost");
    assert_eq!(files_ending_in(root.path(), ".quarantined").len(), usize::from(is_reported));
    [count == earlier + 1, is_reported]
}

#[test]
fn a_last_write_that_is_destroyed_in_both_copies_is_reported() {
    type Damage = fn(&mut [u8]);
    let damages: [(&str, Damage); 5] = [
        ("zeros", |copy| copy.fill(0)),
        ("garbage", |copy| copy.fill(0xa5)),
        ("a zeroed first sector", |copy| copy[..SECTOR].fill(0)),
        ("a longer length", |copy| copy[6] ^= 0x40),
        ("a flipped record", |copy| copy[250] ^= 1),
    ];
    for history in HISTORIES {
        for (name, damage) in damages {
            let found = restart(history, |new, _| new.chunks_mut(new.len() / 2).for_each(damage));
            assert_eq!(found, [true, true], "{name} after {history:?}");
        }
    }
}

#[test]
fn a_last_write_of_which_any_sectors_are_missing_is_not_reported() {
    let (mut rng, mut losses) = (Rng::new(1), 0);
    for history in HISTORIES.into_iter().chain([(0, 28_000)]) {
        for share in [1, 2, 2, 4, 4, 16] {
            let [is_lost, is_reported] = restart(history, |new, old| {
                let sectors = new.chunks_mut(SECTOR).zip(old.chunks(SECTOR));
                sectors
                    .filter(|_| rng.one_in(share))
                    .for_each(|(new, old)| new.copy_from_slice(old));
            });
            assert!(!is_reported, "one sector in {share} after {history:?}");
            losses += usize::from(is_lost);
        }
    }
    assert!(losses >= 16, "only {losses} writes were torn in both copies");
}

#[test]
fn a_write_that_a_full_disk_has_cut_short_is_not_reported() {
    let write = |is_full: bool| {
        let (root, disk, directory, mut log) = new_fast_log(durable());
        commit(&mut log);
        directory.maintain().unwrap();
        append(&mut log, &[vec![7; 9000]]).unwrap();
        if is_full {
            disk.fail_in(1, InjectedFault::Error(Errno::NOSPC));
        }
        log.flush_handle().flush(log.log_end_offset()).unwrap();
        (log, directory, disk, root)
    };
    let complete = fs::read(write(false).3.path().join(JOURNAL)).unwrap();
    for step in 1.. {
        let (log, directory, disk, root) = write(true);
        disk.fail_in(step, InjectedFault::Crash);
        let _ = directory.maintain();
        drop((log, directory));
        let disk = disk.restarted();
        disk.cut_power(root.path()).unwrap();
        if !root.path().join(JOURNAL).exists() {
            return assert!(step > 1);
        }
        assert!(step < 200, "the journal is not removed");
        let first = BLOCK..2 * BLOCK;
        edit(root.path(), JOURNAL, |it| it[first.clone()].copy_from_slice(&complete[first]));
        let (_directory, log) = start_log(root.path(), disk, durable());
        assert_eq!((values(&log).len(), is_tail_lost(&log)), (2, false), "at step {step}");
    }
}
