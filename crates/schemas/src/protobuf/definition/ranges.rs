//! The numbers that a message or an enum reserves, or leaves to extensions.

use std::ops::RangeInclusive;

use crate::protobuf::syntax::Fault;
use crate::protobuf::syntax::tree::{ExtensionRanges, Range, Reserved};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Reserved,
    Extensions,
}

/// In ascending order.
pub struct Ranges(Vec<(Range, Purpose)>);

impl Ranges {
    pub fn new(reserved: &[Reserved], extensions: &[ExtensionRanges]) -> Self {
        let reserved =
            reserved.iter().flat_map(Reserved::ranges).map(|it| (*it, Purpose::Reserved));
        let extensions = extensions.iter().flat_map(|statement| &statement.ranges);
        let mut all: Vec<_> =
            reserved.chain(extensions.map(|it| (*it, Purpose::Extensions))).collect();
        all.sort_by_key(|(range, _)| (range.first, range.position));
        Self(all)
    }

    /// Checks that the ranges of the type `owner` ascend within `valid`, and do not overlap.
    pub fn validate(&self, owner: &str, valid: &RangeInclusive<i32>) -> Result<(), Fault> {
        let mut previous = None;
        for (Range { first, last, position }, purpose) in &self.0 {
            let last = last.unwrap_or(*valid.end());
            // `protoc` lets a reserved range end beyond the highest number.
            let is_valid = valid.contains(first) && *first <= last;
            let problem = if !is_valid || last > *valid.end() && *purpose == Purpose::Extensions {
                format!("must ascend between {} and {}", valid.start(), valid.end())
            } else if previous.is_some_and(|previous| previous >= *first) {
                "overlaps another range".to_owned()
            } else {
                previous = Some(last);
                continue;
            };
            let reason = format!("the range {first} to {last} of {owner:?} {problem}");
            return Err(Fault::at(*position, reason));
        }
        Ok(())
    }

    /// Returns the purpose of the range that contains a number.
    pub fn purpose_of(&self, number: i32) -> Option<Purpose> {
        let after = self.0.partition_point(|(range, _)| range.first <= number);
        let (range, purpose) = self.0.get(after.checked_sub(1)?)?;
        range.last.is_none_or(|last| number <= last).then_some(*purpose)
    }
}
