//! Planted differences between a cluster and its mirror or restore.

use milena_nemesis::operator::first_difference;
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::{Batch, BatchBuilder, BatchOptions};

#[test]
fn a_copy_with_another_offset_value_or_outcome_differs() {
    let bytes = [(5, b"a"), (6, b"a"), (5, b"b")].map(|(offset, value)| {
        let options = BatchOptions { base_offset: Offset(offset), ..BatchOptions::default() };
        let mut builder = BatchBuilder::new(options);
        builder.append(Timestamp(1), None, Some(value), &[]);
        builder.build().unwrap()
    });
    let read = |index: usize, is_visible| [(Batch::parse(&bytes[index]).unwrap().0, is_visible)];
    assert_eq!(first_difference(&read(0, true), &read(0, true)), None);
    for copy in [read(1, true), read(2, true), read(0, false)] {
        assert_eq!(first_difference(&read(0, true), &copy), Some(5));
    }
}
