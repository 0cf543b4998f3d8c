//! Finds the aborted transactions among the records of a read.

use milena_protocol::ids::Offset;
use milena_protocol::record::run::{Batches, Tail};

use super::handle::LogReader;
use super::slice::ReadSlice;
use crate::error::ReadError;
use crate::index::AbortedTransaction;
use crate::log::derived::aborted::AbortedSearch;

impl LogReader {
    /// Aborted transactions with records in `from..upper`. May block. If an index cannot be
    /// verified, its file is used as it is; use [`aborted_in`](Self::aborted_in) to serve records.
    pub fn aborted_transactions(&self, from: Offset, upper: Offset) -> Vec<AbortedTransaction> {
        let search = AbortedSearch { from, upper, records: None };
        let verified = self.place.read(|state| search.run(state));
        verified.unwrap_or_else(|_| search.run_unverified(&self.state()))
    }

    /// The aborted transactions with records in a slice that was read below `upper`, and possibly
    /// later ones. Blocks while a transaction index is verified or rebuilt.
    ///
    /// # Errors
    /// When an index has to be rebuilt and the batches for it cannot be read.
    pub fn aborted_in(
        &self,
        slice: &ReadSlice,
        upper: Offset,
    ) -> Result<Vec<AbortedTransaction>, ReadError> {
        self.place.read(|state| slice.aborted_search(upper).run(state))
    }

    /// Like [`aborted_in`](Self::aborted_in), for a thread that must not block: returns `None` if
    /// an index must be verified first.
    pub fn aborted_in_memory(
        &self,
        slice: &ReadSlice,
        upper: Offset,
    ) -> Option<Vec<AbortedTransaction>> {
        slice.aborted_search(upper).run_in_memory(&self.place.load())
    }
}

impl ReadSlice {
    fn aborted_search(&self, upper: Offset) -> AbortedSearch<'_> {
        // Only up to the end of these records: the rest of the log may have millions.
        let mut batches = Batches::new(&self.records);
        let end = batches.by_ref().map(|batch| batch.next_offset()).max();
        let end = end.filter(|_| matches!(batches.tail(), Tail::Clean | Tail::Partial));
        let upper = end.map_or(upper, |end| end.min(upper));
        AbortedSearch { from: self.first_offset, upper, records: Some(&self.records) }
    }
}
