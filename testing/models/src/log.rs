//! A log of a few records. It is small and `Copy`, since the models hold millions of them.

use std::fmt;

const CAPACITY: usize = 6;

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Record {
    /// The leader epoch in which the record was appended, starting at 1.
    pub epoch: u8,
    /// A value that is unique within the epoch.
    pub value: u8,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Log {
    end_offset: u8,
    /// The unused entries are zero, so that logs with the same records compare as equal.
    records: [Record; CAPACITY],
}

impl Log {
    pub fn end_offset(&self) -> u8 {
        self.end_offset
    }

    /// Returns the epoch of the last record, or 0 if the log is empty.
    pub fn last_epoch(&self) -> u8 {
        self.records().last().map_or(0, |record| record.epoch)
    }

    pub fn records(&self) -> &[Record] {
        &self.records[..usize::from(self.end_offset)]
    }

    pub fn get(&self, offset: u8) -> Option<Record> {
        self.records().get(usize::from(offset)).copied()
    }

    /// Appends a record.
    ///
    /// # Panics
    /// When the log is full, because the scope of the model allows more records than a log can
    /// hold.
    pub fn append(&mut self, record: Record) {
        assert!(usize::from(self.end_offset) < CAPACITY, "a log of the model is full");
        self.records[usize::from(self.end_offset)] = record;
        self.end_offset += 1;
    }

    pub fn truncate(&mut self, end_offset: u8) {
        self.end_offset = self.end_offset.min(end_offset);
        self.records[usize::from(self.end_offset)..].fill(Record::default());
    }

    #[must_use]
    pub fn prefix(&self, end_offset: u8) -> Self {
        let mut prefix = *self;
        prefix.truncate(end_offset);
        prefix
    }

    pub fn starts_with(&self, other: &Self) -> bool {
        self.records().starts_with(other.records())
    }

    /// Returns the highest epoch in the log that is not above the given one, and its end offset.
    pub fn end_of(&self, epoch: u8) -> (u8, u8) {
        let below = self.records().iter().take_while(|record| record.epoch <= epoch);
        below.fold((0, 0), |(_, end_offset), record| (record.epoch, end_offset + 1))
    }

    /// Returns whether a log with this last epoch and end offset is a prefix of this one, judging
    /// by epochs alone.
    pub fn continues(&self, last_epoch: u8, end_offset: u8) -> bool {
        let (epoch, end) = self.end_of(last_epoch);
        epoch == last_epoch && end_offset <= end
    }

    /// Truncates a log that has diverged from `other` to the offset at which this log's last epoch,
    /// or an earlier one, ends in `other`.
    pub fn truncate_to_branch(&mut self, other: &Self) {
        let (epoch, end_offset) = other.end_of(self.last_epoch());
        let (_, own_end_offset) = self.end_of(epoch);
        self.truncate(end_offset.min(own_end_offset));
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_list().entries(self.records()).finish()
    }
}

impl fmt::Debug for Record {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}.{}", self.epoch, self.value)
    }
}
