//! The checker of the workloads `namespace` and `undo` finds each way in which a read can be wrong.

use milena_nemesis::history::writes::PartitionWrites;
use milena_nemesis::history::writes::WriteOutcome::{Rejected, Stored, Unknown};

fn written() -> PartitionWrites {
    let mut writes = PartitionWrites::default();
    for (number, outcome) in [(1, Stored(0)), (2, Rejected), (3, Stored(1)), (4, Unknown)] {
        writes.note(number, outcome);
    }
    writes
}

#[test]
fn a_read_has_each_acknowledged_record_at_its_offset_and_no_rejected_one() {
    assert!(written().check(0, &[(0, 1), (1, 3)]).is_empty());
    assert!(written().check(1, &[(1, 3), (2, 4)]).is_empty());
    for (read, violation) in [
        (vec![(1, 3)], "record 1 at offset 0 is lost"),
        (vec![(0, 1)], "record 3 at offset 1 is lost"),
        (vec![(0, 1), (2, 3)], "record 3 at offset 2 was stored at offset 1"),
        (vec![(0, 1), (1, 3), (2, 3)], "record 3 at offset 2 was stored at offset 1"),
        (vec![(0, 1), (1, 3), (2, 4), (3, 4)], "record 4 at offset 3 was stored at offset 2"),
        (vec![(0, 1), (1, 3), (2, 2)], "record 2 at offset 2 was rejected"),
        (vec![(0, 1), (1, 3), (2, 9)], "record 9 at offset 2 was never written"),
        (vec![(0, 1), (1, 3), (1, 3)], "the offsets do not increase"),
    ] {
        let found = written().check(0, &read);
        assert_eq!(found.first().map(String::as_str), Some(violation), "{read:?}");
    }
}

#[test]
fn an_unknown_write_must_stay_once_it_has_been_read() {
    let mut writes = written();
    assert!(writes.check(0, &[(0, 1), (1, 3), (2, 4)]).is_empty());
    assert_eq!(writes.end(), 3);
    assert_eq!(writes.check(0, &[(0, 1), (1, 3)]), ["record 4 at offset 2 is lost"]);
}
