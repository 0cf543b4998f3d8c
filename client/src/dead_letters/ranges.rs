//! The offsets of a partition that were sent back, and their text encoding.

use std::collections::BTreeMap;

use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp};

/// A set of offsets, stored as disjoint, non-adjacent ranges.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SentRanges {
    /// The start and exclusive end of each range.
    ranges: BTreeMap<i64, i64>,
    /// The leader epoch of the last of these records, if it is known. The text lacks it.
    pub(super) last_epoch: Option<LeaderEpoch>,
    /// The offset from which the topic has lost these records. The text keeps them until a record
    /// has replaced one, because a leader can get them back from the bucket.
    pub(super) lost_from: Option<Offset>,
    /// The topic's notes can lack what was sent back from this time on, until a search has found
    /// it. Backups and mirrors pass it on with the ranges. The text lacks it.
    pub search_from: Option<Timestamp>,
}

impl SentRanges {
    /// Parses the text of a note, such as `0-11,15`.
    pub fn of_text(text: &str) -> Self {
        let ranges = text.split(',').filter_map(|range| {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            Some((first.parse().ok()?, last.parse::<i64>().ok()?.checked_add(1)?))
        });
        Self { ranges: ranges.collect(), ..Self::default() }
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
        let limit = self.limit();
        let kept = self.ranges.range(..limit);
        kept.map(move |(first, end)| (Offset(*first), Offset(limit.min(*end))))
    }

    /// Adds the offsets below `end` that were sent back from a topic with the same records.
    pub fn add_below(&mut self, other: &Self, end: Offset) {
        let added = other.iter().map(|(first, last_end)| (first.0, last_end.min(end).0));
        let mut all = Vec::from_iter(std::mem::take(&mut self.ranges).into_iter().chain(added));
        all.sort_unstable();
        for (first, end) in all.into_iter().filter(|(first, end)| first < end) {
            match self.ranges.values_mut().next_back().filter(|before| first <= **before) {
                Some(before) => *before = end.max(*before),
                None => _ = self.ranges.insert(first, end),
            }
        }
    }

    /// Returns the offset from which other records may have replaced those of the ranges.
    fn limit(&self) -> i64 {
        self.lost_from.map_or(i64::MAX, |it| it.0)
    }

    /// Returns the first offset that was not sent back.
    pub(super) fn start(&self) -> Offset {
        Offset(self.ranges.get(&0).map_or(0, |end| self.limit().min(*end)))
    }

    /// Returns whether a record with this leader epoch has taken the offset of a lost one.
    fn replaces_lost(&self, offset: Offset, epoch: Option<LeaderEpoch>) -> bool {
        offset.0 >= self.limit() && (epoch.is_none() || epoch > self.last_epoch)
    }

    pub(super) fn has(&self, offset: Offset, epoch: Option<LeaderEpoch>) -> bool {
        let before = self.ranges.range(..=offset.0).next_back();
        before.is_some_and(|(_, end)| offset.0 < *end) && !self.replaces_lost(offset, epoch)
    }

    /// Adds the record that a leader of this epoch has appended at an offset.
    pub(super) fn add(&mut self, Offset(offset): Offset, epoch: Option<LeaderEpoch>) {
        if self.has(Offset(offset), epoch) {
            return;
        }
        if self.replaces_lost(Offset(offset), epoch) {
            let limit = self.limit();
            self.lost_from = None;
            self.ranges.retain(|first, end| {
                *end = limit.min(*end);
                *first < limit
            });
        }
        // The topic has this record, so it has not lost the earlier ones.
        self.lost_from = self.lost_from.map(|it| it.max(Offset(offset + 1)));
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
        let ranges = ranges.into_iter().map(|(first, end)| (first.0, end.0)).collect();
        Self { ranges, ..Self::default() }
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
        let has: Vec<i64> = (0..12).filter(|offset| read.has(Offset(*offset), None)).collect();
        assert_eq!((has, read.start()), (vec![0, 1, 5, 6, 7, 9], Offset(2)));
        assert_eq!(read, ranges);
        assert_eq!(SentRanges::of_text(""), SentRanges::default());
    }

    #[test]
    fn added_ranges_are_merged() {
        let mut ranges = SentRanges::of_text("0,4-9,20");
        ranges.add_below(&SentRanges::of_text("1,5,8-11,14-18,30"), Offset(16));
        assert_eq!(ranges.to_text(), "0-1,4-11,14-15,20");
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
    }

    #[test]
    fn a_letter_that_arrived_after_the_lookup_stays_sent_in_the_next_epoch() {
        let mut ranges = SentRanges::of_text("0-9");
        (ranges.last_epoch, ranges.lost_from) = (Some(LeaderEpoch(1)), Some(Offset(10)));
        ranges.add(Offset(10), Some(LeaderEpoch(1)));
        ranges.add(Offset(11), Some(LeaderEpoch(2)));
        assert_eq!(ranges.to_text(), "0-11");
    }

    /// If the records came back without their note, they would be sent again.
    #[test]
    fn lost_offsets_stay_in_the_note_until_a_record_replaces_one() {
        let mut ranges = SentRanges::of_text("0,3-6,9");
        (ranges.last_epoch, ranges.lost_from) = (Some(LeaderEpoch(1)), Some(Offset(5)));
        let has = |epoch| {
            Vec::from_iter((0..12).filter(|it| ranges.has(Offset(*it), Some(LeaderEpoch(epoch)))))
        };
        assert_eq!([has(1), has(2)], [vec![0, 3, 4, 5, 6, 9], vec![0, 3, 4]]);
        assert_eq!(ranges.iter().last(), Some((Offset(3), Offset(5))));
        ranges.add(Offset(1), Some(LeaderEpoch(0)));
        assert_eq!((&*ranges.to_text(), ranges.last_epoch), ("0-1,3-6,9", Some(LeaderEpoch(1))));
        ranges.add(Offset(6), Some(LeaderEpoch(2)));
        assert_eq!((&*ranges.to_text(), ranges.last_epoch), ("0-1,3-4,6", Some(LeaderEpoch(2))));
        assert!(ranges.has(Offset(6), Some(LeaderEpoch(2))));
    }
}
