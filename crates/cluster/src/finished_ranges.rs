//! The records beyond its start offset that a share group will not receive again, in the form in
//! which mirrors and backups carry them.
//!
//! A key's records finish in the order of their offsets, so any prefix of the ranges keeps key
//! order, and so does the union of two readings. Each range is three unsigned varints: the distance
//! from the end of the range before it, its length, and [`FinishedRange::dead_letter_count`].

use std::iter::{from_fn, once};
use std::ops::Range;

use bytes::Bytes;
use milena_base::protobuf::{Input, put_varint};
use milena_protocol::ids::Offset;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FinishedRange {
    pub first: Offset,
    pub end: Offset,
    /// The delivery count of records whose dead letters are still to be written, or else 0.
    pub dead_letter_count: i16,
}

/// Ascending ranges, or only their digest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct FinishedRanges {
    /// Equal for equal ranges, in every cluster. It is never negative, and 0 without ranges.
    pub digest: i64,
    pub packed: Bytes,
}

impl FinishedRanges {
    /// Packs ascending ranges that do not overlap.
    pub fn pack(ranges: &mut dyn Iterator<Item = FinishedRange>) -> Self {
        let mut ranges = ranges.filter(|it| it.first < it.end).peekable();
        let (mut bytes, mut before) = (Vec::new(), Offset::ZERO);
        while let Some(FinishedRange { first, mut end, dead_letter_count: count }) = ranges.next() {
            while let Some(next) =
                ranges.next_if(|it| it.first == end && it.dead_letter_count == count)
            {
                end = next.end;
            }
            for value in [first.0 - before.0, end.0 - first.0, count.into()] {
                put_varint(&mut bytes, value.cast_unsigned());
            }
            before = end;
        }
        Self::from_packed(bytes.into())
    }

    pub fn from_packed(packed: Bytes) -> Self {
        let digest = packed.iter().fold(packed.len() as u64, |hash, byte| {
            (hash ^ u64::from(*byte)).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29)
        });
        Self { digest: (digest >> 1).cast_signed(), packed }
    }

    /// Reads the fields of a response; `None` if its sender does not know them.
    pub fn from_wire(digest: i64, packed: Bytes) -> Option<Self> {
        (digest >= 0).then_some(Self { digest, packed })
    }

    /// Whether only the digest is present.
    pub fn is_omitted(&self) -> bool {
        self.digest != 0 && self.packed.is_empty()
    }

    /// Ends at the first malformed range.
    pub fn iter(&self) -> impl Iterator<Item = FinishedRange> + '_ {
        let (mut reader, mut end) = (Input(&self.packed), Offset::ZERO);
        let ranges = from_fn(move || {
            let first = Offset(end.0.checked_add_unsigned(reader.varint().ok()?)?);
            end = Offset(first.0.checked_add_unsigned(reader.varint().ok()?)?);
            let dead_letter_count = reader.varint().ok()?.try_into().ok()?;
            Some(FinishedRange { first, end, dead_letter_count })
        });
        ranges.fuse()
    }

    /// The part that a copy of the log with this end holds. Other records get the later offsets.
    #[must_use]
    pub fn below(&self, end: Offset) -> Self {
        Self::pack(&mut self.iter().map(|it| FinishedRange { end: it.end.min(end), ..it }))
    }

    /// A single range.
    pub fn of(span: Range<Offset>) -> Self {
        let range = FinishedRange { first: span.start, end: span.end, dead_letter_count: 0 };
        Self::pack(&mut once(range))
    }

    /// The part that a state with this start offset and these ranges has yet to reach.
    #[must_use]
    pub fn missing_in(&self, start: Offset, other: &Self) -> Self {
        let passed = FinishedRange { first: Offset::ZERO, end: start, dead_letter_count: 0 };
        let mut known = once(passed).chain(other.iter()).peekable();
        let (mut ranges, mut rest) = (self.iter(), None);
        Self::pack(&mut from_fn(|| {
            let range: FinishedRange = rest.take().or_else(|| ranges.next())?;
            while known.next_if(|it| it.end <= range.first).is_some() {}
            let (end, is_missing) = match known.peek() {
                None => (range.end, true),
                Some(it) if it.first > range.first => (it.first, true),
                Some(it) => (it.end, it.dead_letter_count > 0 && range.dead_letter_count == 0),
            };
            rest = (end < range.end).then_some(FinishedRange { first: end, ..range });
            let end = if is_missing { end.min(range.end) } else { range.first };
            Some(FinishedRange { end, ..range })
        }))
    }
}

#[cfg(test)]
mod tests {
    use milena_seeds::Rng;

    use super::*;

    /// Each offset is unfinished (0), awaits its dead letter (1), or is finished (2).
    fn pack(steps: &[i16]) -> FinishedRanges {
        let finished = (0..).zip(steps).filter(|(_, step)| **step > 0);
        FinishedRanges::pack(&mut finished.map(|(offset, step)| FinishedRange {
            first: Offset(offset),
            end: Offset(offset + 1),
            dead_letter_count: 2 - step,
        }))
    }

    #[test]
    fn ranges_behave_like_a_state_for_each_offset() {
        for seed in 0..2_000 {
            let mut rng = Rng::new(seed);
            let [a, b] = [(); 2].map(|()| [(); 12].map(|()| rng.below(4).min(2) as i16));
            let at = rng.below(13) as usize;
            let missing = (0..12).map(|it| if it >= at && a[it] > b[it] { a[it] } else { 0 });
            let (missing, offset) = (pack(&Vec::from_iter(missing)), Offset(at as i64));
            assert_eq!(pack(&a).missing_in(offset, &pack(&b)), missing, "seed {seed}");
            assert_eq!(pack(&a).below(offset), pack(&a[..at]), "seed {seed}");
            assert_eq!(pack(&a).digest == pack(&b).digest, a == b, "seed {seed}");
        }
    }

    #[test]
    fn a_range_takes_three_bytes() {
        assert_eq!(pack(&[0, 2, 2].repeat(1_000)).packed.len(), 3_000);
        assert_eq!(pack(&[0]), FinishedRanges::default());
    }

    #[test]
    fn nothing_after_a_malformed_range_is_finished() {
        let overflow = [&[1][..], &[0xff; 8], &[0x7f, 0, 1, 1, 0]].concat();
        for tail in [&[1, 1][..], &[0x80], &overflow] {
            let ranges = FinishedRanges::from_packed([&[1, 1, 0][..], tail].concat().into());
            assert_eq!(ranges.below(Offset(i64::MAX)), pack(&[0, 2]));
        }
    }
}
