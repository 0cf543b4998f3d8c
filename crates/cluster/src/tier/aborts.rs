//! Notes in a manifest, which override the outcome that objects record for a transaction.
//!
//! A leader aborts the uploaded transactions whose markers were lost with its disk, and notes the
//! outcome of those whose markers were replaced.

use std::ops::Range;

use milena_protocol::ids::{Offset, ProducerId};

use super::change::Change;
use super::manifest::{AbortedRange, Manifest};

/// A producer, and the first offset of its open transaction, if it has one.
type Transaction = (ProducerId, Option<Offset>);

impl AbortedRange {
    /// The note that a transaction is committed, although objects up to `last_offset` list it as
    /// aborted. It names no producer, so a release that takes it for an abort hides no record.
    pub fn committed(first_offset: Offset, last_offset: Offset) -> Self {
        Self { producer_id: ProducerId::NONE, first_offset, last_offset }
    }

    pub fn overlaps(&self, offsets: &Range<Offset>) -> bool {
        self.first_offset < offsets.end && self.last_offset >= offsets.start
    }

    /// Whether this note would leave a list of aborted transactions as it is.
    pub fn agrees_with(&self, aborted: &[Self]) -> bool {
        aborted.iter().find(|it| it.first_offset == self.first_offset) == self.as_abort()
    }

    fn as_abort(&self) -> Option<&Self> {
        Some(self).filter(|it| it.producer_id != ProducerId::NONE)
    }
}

/// Corrects the aborted transactions of the batches at `offsets`.
pub fn apply_notes(
    aborted: &mut Vec<AbortedRange>,
    notes: &[AbortedRange],
    offsets: &Range<Offset>,
) {
    for note in notes.iter().filter(|it| it.overlaps(offsets)) {
        aborted.retain(|it| it.first_offset != note.first_offset);
        aborted.extend(note.as_abort());
    }
}

/// Whether a new leader aborts an open transaction that starts before its first local record.
///
/// Only decided records are uploaded, so its marker is lost. But DeleteRecords may have passed the
/// start of a transaction that is really open: below `log_start`, only a listed abort is completed.
pub fn must_abort(manifest: &Manifest, log_start: Offset, transaction: Transaction) -> bool {
    let (_, first_offset) = transaction;
    first_offset >= Some(log_start)
        || manifest.aborted.iter().any(|it| (it.producer_id, Some(it.first_offset)) == transaction)
}

/// The change that lists transactions as aborted, with one marker each from `first_marker` on.
pub fn abort_change(open: impl Iterator<Item = Transaction>, first_marker: Offset) -> Change {
    let transactions = open.zip(0..).filter_map(|((producer_id, first_offset), number)| {
        let last_offset = first_marker.plus(number);
        Some(AbortedRange { producer_id, first_offset: first_offset?, last_offset })
    });
    Change::Abort { transactions: transactions.collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(producer: i64, first: i64) -> Transaction {
        (ProducerId(producer), Some(Offset(first)))
    }

    fn aborted(producer: i64, first: i64, last: i64) -> AbortedRange {
        let (first_offset, last_offset) = (Offset(first), Offset(last));
        AbortedRange { producer_id: ProducerId(producer), first_offset, last_offset }
    }

    #[test]
    fn a_transaction_below_the_log_start_is_aborted_only_if_it_is_listed() {
        let manifest = Manifest { aborted: vec![aborted(1, 4, 20)], ..Manifest::default() };
        let aborts = |transaction| must_abort(&manifest, Offset(10), transaction);
        assert!(aborts(open(2, 10)));
        assert!(aborts(open(1, 4)));
        assert!(!aborts(open(2, 4)), "another producer");
        assert!(!aborts(open(1, 9)), "another transaction");
        assert!(!aborts((ProducerId(1), None)));
    }

    #[test]
    fn a_note_replaces_the_outcome_of_its_transaction_only() {
        let mut listed = vec![aborted(1, 4, 20), aborted(2, 5, 21), aborted(3, 6, 22)];
        let committed = AbortedRange::committed(Offset(4), Offset(9));
        let notes = [committed, aborted(2, 5, 12), aborted(4, 7, 13), aborted(5, 10, 14)];
        assert!(!notes.iter().any(|note| note.agrees_with(&listed)));
        apply_notes(&mut listed, &notes, &(Offset(8)..Offset(10)));
        assert_eq!(listed, [aborted(3, 6, 22), aborted(2, 5, 12), aborted(4, 7, 13)]);
        assert!(notes[..3].iter().all(|note| note.agrees_with(&listed)));
    }

    #[test]
    fn each_aborted_transaction_ends_at_its_own_marker() {
        let change = abort_change([open(2, 8), open(1, 4)].into_iter(), Offset(20));
        let Change::Abort { transactions } = change else { panic!("another change") };
        assert_eq!(transactions, [aborted(2, 8, 20), aborted(1, 4, 21)]);
    }
}
