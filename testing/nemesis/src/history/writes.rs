//! Checks reads of a partition, and of its restored copies, against writes that were sent once.

use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteOutcome {
    /// It was acknowledged with this offset, or has been read there.
    Stored(i64),
    Rejected,
    Unknown,
}

/// The outcome of each write to one partition, by the unique number in its record.
#[derive(Clone, Debug, Default)]
pub struct PartitionWrites(BTreeMap<u64, WriteOutcome>);

impl PartitionWrites {
    pub fn note(&mut self, number: u64, outcome: WriteOutcome) {
        self.0.insert(number, outcome);
    }

    /// Returns the offset that every complete read must reach.
    pub fn end(&self) -> i64 {
        self.stored().map(|(offset, _)| offset + 1).max().unwrap_or(0)
    }

    /// Returns the violations in the offsets and numbers of a complete read from `start`. Later
    /// reads must also have the unknown writes that this one has.
    pub fn check(&mut self, start: i64, read: &[(i64, u64)]) -> Vec<String> {
        let mut violations = Vec::new();
        for &(offset, number) in read {
            let problem = match self.0.get(&number) {
                Some(&WriteOutcome::Stored(stored)) if stored == offset => continue,
                Some(WriteOutcome::Stored(stored)) => &format!("was stored at offset {stored}"),
                Some(WriteOutcome::Rejected) => "was rejected",
                None => "was never written",
                Some(WriteOutcome::Unknown) => {
                    self.note(number, WriteOutcome::Stored(offset));
                    continue;
                }
            };
            violations.push(format!("record {number} at offset {offset} {problem}"));
        }
        if !read.is_sorted_by(|one, next| one.0 < next.0) {
            violations.push("the offsets do not increase".to_owned());
        }
        let read = BTreeSet::from_iter(read);
        for (offset, number) in self.stored().filter(|it| it.0 >= start && !read.contains(it)) {
            violations.push(format!("record {number} at offset {offset} is lost"));
        }
        violations
    }

    fn stored(&self) -> impl Iterator<Item = (i64, u64)> {
        self.0.iter().filter_map(|(number, outcome)| match outcome {
            WriteOutcome::Stored(offset) => Some((*offset, *number)),
            WriteOutcome::Rejected | WriteOutcome::Unknown => None,
        })
    }
}
