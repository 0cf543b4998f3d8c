//! Where to start and stop consuming, in the syntax of kcat's `-o`.

use std::str::FromStr;

use milena_client::consumer::Start;
use milena_protocol::ids::{Offset, Timestamp};

use crate::time::instant;

/// One `-o` argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConsumePosition {
    /// Where to start.
    From(Start),
    /// Where to stop: at the first record with this timestamp or a later one.
    Until(Timestamp),
}

impl FromStr for ConsumePosition {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let bad = || {
            format!(
                "{text:?} is not a position; use beginning, end, OFFSET, -COUNT (before the end), \
                 or s@TIME to start and e@TIME to stop at a time such as 2026-02-05T19:14:42Z or 2h"
            )
        };
        let number = |text: &str| text.parse::<i64>().ok().filter(|number| *number >= 0);
        let from = match text {
            "beginning" | "earliest" | "start" => Start::Beginning,
            "end" | "latest" => Start::End,
            _ => match (text.strip_prefix('-'), text.strip_prefix("s@"), text.strip_prefix("e@")) {
                (Some(count), _, _) => Start::BeforeEnd(count.parse().map_err(|_| bad())?),
                (_, Some(time), _) => Start::Time(instant(time)?),
                (_, _, Some(time)) => return Ok(Self::Until(instant(time)?)),
                _ => match number(text) {
                    Some(offset) => Start::Offset(Offset(offset)),
                    None => Start::Time(instant(text).map_err(|_| bad())?),
                },
            },
        };
        Ok(Self::From(from))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Scripts written for kcat start at the same position.
    #[test]
    fn positions_are_those_of_kcat() {
        let from = |text: &str| match text.parse() {
            Ok(ConsumePosition::From(start)) => start,
            other => panic!("{text}: {other:?}"),
        };
        assert_eq!(from("beginning"), Start::Beginning);
        assert_eq!(from("end"), Start::End);
        assert_eq!(from("42"), Start::Offset(Offset(42)));
        assert_eq!(from("-5"), Start::BeforeEnd(5));
        assert_eq!(from("s@1700000000000"), Start::Time(Timestamp(1_700_000_000_000)));
        assert_eq!("e@7".parse(), Ok(ConsumePosition::Until(Timestamp(7))));
        for bad in ["", "stored", "--1", "s@", "s@-1", "x@1", "1.5"] {
            assert!(bad.parse::<ConsumePosition>().is_err(), "{bad}");
        }
    }
}
