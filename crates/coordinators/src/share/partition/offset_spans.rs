//! A set of offsets, kept as ranges that do not touch each other.

use std::collections::BTreeMap;
use std::ops::Range;

use milena_protocol::ids::Offset;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct OffsetSpans(BTreeMap<Offset, Offset>);

impl OffsetSpans {
    pub(super) fn add(&mut self, span: Range<Offset>) {
        if span.is_empty() {
            return;
        }
        let Range { mut start, mut end } = span;
        while let Some((&first, &first_end)) = self.0.range(..=end).next_back()
            && first_end >= start
        {
            (start, end) = (start.min(first), end.max(first_end));
            self.0.remove(&first);
        }
        self.0.insert(start, end);
    }

    pub(super) fn covers(&self, span: &Range<Offset>) -> bool {
        self.0.range(..=span.start).next_back().is_some_and(|(_, end)| span.end <= *end)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Range<Offset>> + '_ {
        self.0.iter().map(|(first, end)| *first..*end)
    }
}
