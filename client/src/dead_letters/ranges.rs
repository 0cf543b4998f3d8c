//! The offsets of a partition that were sent back, and their text encoding.

use std::collections::BTreeMap;

use milena_base::collect::CollectBTree;
use milena_protocol::ids::{LeaderEpoch, Offset};

/// A set of offsets, stored as disjoint, non-adjacent ranges.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SentRanges {
    /// The start and exclusive end of each range.
    ranges: BTreeMap<i64, i64>,
    /// The leader epoch of the last of these records, if it is known. The text lacks it.
    pub(super) last_epoch: Option<LeaderEpoch>,
}

impl SentRanges {
    /// Parses the text of a note, such as `0-11,15`.
    pub fn of_text(text: &str) -> Self {
        let ranges = text.split(',').filter_map(|range| {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            Some((first.parse().ok()?, last.parse::<i64>().ok()?.checked_add(1)?))
        });
        Self { ranges: ranges.collect_btree(), last_epoch: None }
    }

    /// Formats the ranges as the text of a note.
    pub fn to_text(&self) -> String {
        let ranges = self.ranges.iter().map(|(first, end)| match end - 1 {
            last if last == *first => first.to_string(),
            last => format!("{first}-{last}"),
        });
        ranges.collect::<Vec<_>>().join(",")
    }

    /// Returns the start and the end of each range, in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = (Offset, Offset)> {
        self.ranges.iter().map(|(first, end)| (Offset(*first), Offset(*end)))
    }

    /// Returns the first offset that was not sent back.
    pub(super) fn start(&self) -> Offset {
        Offset(self.ranges.get(&0).copied().unwrap_or(0))
    }

    pub(super) fn has(&self, offset: Offset) -> bool {
        let before = self.ranges.range(..=offset.0).next_back();
        before.is_some_and(|(_, end)| offset.0 < *end)
    }

    /// Removes the offsets from `end` on.
    pub(super) fn truncate(&mut self, Offset(end): Offset) {
        self.ranges.retain(|first, range_end| {
            *range_end = end.min(*range_end);
            *first < end
        });
    }

    /// Adds the record that a leader of this epoch has appended at an offset.
    pub(super) fn add(&mut self, Offset(offset): Offset, epoch: Option<LeaderEpoch>) {
        if self.has(Offset(offset)) {
            return;
        }
        if self.ranges.range(offset..).next().is_none() {
            self.last_epoch = epoch.filter(|it| *it != LeaderEpoch::NONE);
        }
        let before = self.ranges.range(..offset).next_back().map(|(first, end)| (*first, *end));
        let first = before.filter(|(_, end)| *end == offset).map_or(offset, |(first, _)| first);
        let end = self.ranges.remove(&(offset + 1)).unwrap_or(offset + 1);
        self.ranges.insert(first, end);
    }
}

impl FromIterator<(Offset, Offset)> for SentRanges {
    fn from_iter<T: IntoIterator<Item = (Offset, Offset)>>(ranges: T) -> Self {
        let ranges = ranges.into_iter().map(|(first, end)| (first.0, end.0)).collect_btree();
        Self { ranges, last_epoch: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An error here would send a record back twice, or never.
    #[test]
    fn notes_record_exactly_what_was_sent() {
        let mut ranges = SentRanges::default();
        for offset in [5, 0, 7, 6, 1, 9, 5] {
            ranges.add(Offset(offset), None);
        }
        assert_eq!(ranges.to_text(), "0-1,5-7,9");
        let read = SentRanges::of_text(&ranges.to_text());
        let has: Vec<i64> = (0..12).filter(|offset| read.has(Offset(*offset))).collect();
        assert_eq!((has, read.start()), (vec![0, 1, 5, 6, 7, 9], Offset(2)));
        assert_eq!(read, ranges);
        assert_eq!(SentRanges::of_text(""), SentRanges::default());
    }

    /// The epoch of an earlier record would make the later ones look lost.
    #[test]
    fn the_epoch_is_that_of_the_last_record() {
        let mut ranges = SentRanges::of_text("5");
        let epochs = [(2, 1), (8, 4), (6, 3)].map(|(offset, epoch)| {
            ranges.add(Offset(offset), Some(LeaderEpoch(epoch)));
            ranges.last_epoch.map(|it| it.0)
        });
        assert_eq!(epochs, [None, Some(4), Some(4)]);
        ranges.truncate(Offset(6));
        assert_eq!(ranges.to_text(), "2,5");
    }
}
