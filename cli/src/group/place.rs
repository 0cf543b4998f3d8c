//! The target position of an offset reset.

use std::time::Duration;

use clap::Args;
use milena_client::admin::OffsetSpec;
use milena_protocol::ids::{Offset, Timestamp};

use milena_admin::format::timestamp;

use crate::time::span;

/// The position to which a group's offsets are reset.
#[derive(Args, Clone, Debug)]
#[group(required = true, multiple = false)]
pub struct Place {
    /// The new position: beginning, end, an offset, or @ followed by a time, in milliseconds or as
    /// 2021-02-05T19:14:42Z.
    #[arg(long, value_name = "PLACE", value_parser = target)]
    to: Option<SeekTarget>,
    /// Seeks to the first record within this long before now, such as 90s, 15m, 2h or 7d.
    #[arg(long, value_name = "SPAN", value_parser = span)]
    ago: Option<Duration>,
    /// The number of offsets to move forward; negative to move back.
    #[arg(long, value_name = "OFFSETS", allow_negative_numbers = true)]
    by: Option<i64>,
}

/// A position in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SeekTarget {
    Beginning,
    End,
    At(Offset),
    Since(Timestamp),
    By(i64),
}

/// The known offsets of a partition.
#[derive(Clone, Copy, Debug)]
pub struct KnownOffsets {
    pub earliest: Offset,
    pub latest: Offset,
    /// The committed offset of the group.
    pub committed: Option<Offset>,
    /// The offset found by timestamp; −1 if there is no such record.
    pub since: Offset,
}

impl Place {
    /// Resolves the arguments relative to `now`.
    pub fn target(&self, now: Timestamp) -> SeekTarget {
        match (self.to, self.ago, self.by) {
            (Some(target), ..) => target,
            (_, Some(span), _) => {
                let span_ms = i64::try_from(span.as_millis()).unwrap_or(i64::MAX);
                SeekTarget::Since(Timestamp(now.0.saturating_sub(span_ms).max(0)))
            }
            (.., by) => SeekTarget::By(by.unwrap_or(0)),
        }
    }
}

impl SeekTarget {
    /// Returns the offset to look up in addition to the start and end of the log.
    pub fn spec(self) -> OffsetSpec {
        match self {
            Self::Since(instant) => OffsetSpec::Time(instant),
            _ => OffsetSpec::Latest,
        }
    }

    /// Returns the new offset in a partition, clamped to its log. `None` if a relative move has no
    /// committed offset to start from.
    pub fn offset(self, known: KnownOffsets) -> Option<Offset> {
        let offset = match self {
            Self::Beginning => known.earliest,
            Self::End => known.latest,
            Self::At(offset) => offset,
            Self::Since(_) if known.since == Offset::NONE => known.latest,
            Self::Since(_) => known.since,
            Self::By(offsets) => Offset(known.committed?.0.saturating_add(offsets)),
        };
        Some(offset.min(known.latest).max(known.earliest))
    }
}

fn target(text: &str) -> Result<SeekTarget, String> {
    let number = |text: &str| text.parse::<i64>().ok().filter(|number| *number >= 0);
    let instant = |text: &str| number(text).map(Timestamp).or_else(|| timestamp::read(text));
    let found = match text {
        "beginning" | "earliest" => Some(SeekTarget::Beginning),
        "end" | "latest" => Some(SeekTarget::End),
        _ => match text.strip_prefix('@') {
            Some(time) => instant(time).map(SeekTarget::Since),
            None => number(text).map(|offset| SeekTarget::At(Offset(offset))),
        },
    };
    found.ok_or_else(|| {
        format!(
            "{text:?} is not a position; write beginning, end, OFFSET, @MILLISECONDS or \
             @2021-02-05T19:14:42Z"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A group's offsets would be set to another position than requested.
    #[test]
    fn places_are_what_they_say() {
        assert_eq!(target("beginning"), Ok(SeekTarget::Beginning));
        assert_eq!(target("latest"), Ok(SeekTarget::End));
        assert_eq!(target("42"), Ok(SeekTarget::At(Offset(42))));
        let instant = Timestamp(1_612_552_482_000);
        for text in ["@1612552482000", "@2021-02-05T19:14:42Z", "@2021-02-05T20:14:42+01:00"] {
            assert_eq!(target(text), Ok(SeekTarget::Since(instant)), "{text}");
        }
        for bad in ["", "-1", "@", "@-1", "@soon", "middle"] {
            assert!(target(bad).is_err(), "{bad}");
        }
    }

    /// An offset outside the log would make consumers apply their reset policy.
    #[test]
    fn no_place_is_outside_of_its_partition() {
        let known = KnownOffsets {
            earliest: Offset(10),
            latest: Offset(20),
            committed: Some(Offset(15)),
            since: Offset(12),
        };
        for (target, offset) in [
            (SeekTarget::Beginning, 10),
            (SeekTarget::End, 20),
            (SeekTarget::At(Offset(3)), 10),
            (SeekTarget::At(Offset(13)), 13),
            (SeekTarget::At(Offset(99)), 20),
            (SeekTarget::Since(Timestamp(0)), 12),
            (SeekTarget::By(2), 17),
            (SeekTarget::By(-2), 13),
            (SeekTarget::By(i64::MIN), 10),
            (SeekTarget::By(i64::MAX), 20),
        ] {
            assert_eq!(target.offset(known), Some(Offset(offset)), "{target:?}");
        }
        let young = KnownOffsets { since: Offset::NONE, ..known };
        assert_eq!(SeekTarget::Since(Timestamp(0)).offset(young), Some(Offset(20)));
        let nowhere = KnownOffsets { committed: None, ..known };
        assert_eq!(SeekTarget::By(1).offset(nowhere), None);
    }
}
