//! The target position of an offset reset.

use std::time::Duration;

use clap::Args;
use milena_admin::offsets::Position;
use milena_protocol::ids::{Offset, Timestamp};

use crate::time::{instant, span};

/// The position to which a group's offsets are reset.
#[derive(Args, Clone, Debug)]
#[group(required = true, multiple = false)]
pub struct Place {
    /// The new position: beginning, end, an offset, a time such as 2026-02-05T19:14:42Z or
    /// 2026-02-05, or @ followed by milliseconds since 1970.
    #[arg(long, value_name = "POSITION", value_parser = target)]
    to: Option<Position>,
    /// Seeks to the first record within this long before now, such as 90s, 15m, 2h or 7d.
    #[arg(long, value_name = "SPAN", value_parser = span)]
    ago: Option<Duration>,
    /// The number of offsets to move forward; negative to move back.
    #[arg(long, value_name = "OFFSETS", allow_negative_numbers = true)]
    by: Option<i64>,
}

impl Place {
    /// Resolves the arguments relative to `now`.
    pub fn target(&self, now: Timestamp) -> Position {
        match (self.to, self.ago, self.by) {
            (Some(target), ..) => target,
            (_, Some(span), _) => Position::ago(span, now),
            (.., by) => Position::Shift(by.unwrap_or(0)),
        }
    }
}

fn target(text: &str) -> Result<Position, String> {
    let number = |text: &str| text.parse::<i64>().ok().filter(|number| *number >= 0);
    let found = match text {
        "beginning" | "earliest" | "start" => Some(Position::Earliest),
        "end" | "latest" => Some(Position::Latest),
        _ => match text.strip_prefix('@') {
            Some(time) => Some(Position::Timestamp(instant(time)?)),
            None => match number(text) {
                Some(offset) => Some(Position::Offset(Offset(offset))),
                None => instant(text).ok().map(Position::Timestamp),
            },
        },
    };
    found.ok_or_else(|| {
        format!(
            "{text:?} is not a position; use beginning, end, OFFSET, @MILLISECONDS or \
             2026-02-05T19:14:42Z"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A group's offsets would be set to another position than requested.
    #[test]
    fn places_are_what_they_say() {
        assert_eq!(target("beginning"), Ok(Position::Earliest));
        assert_eq!(target("latest"), Ok(Position::Latest));
        assert_eq!(target("42"), Ok(Position::Offset(Offset(42))));
        let instant = Timestamp(1_612_552_482_000);
        for text in ["@1612552482000", "@2021-02-05T19:14:42Z", "@2021-02-05T20:14:42+01:00"] {
            assert_eq!(target(text), Ok(Position::Timestamp(instant)), "{text}");
        }
        for bad in ["", "-1", "@", "@-1", "@soon", "middle"] {
            assert!(target(bad).is_err(), "{bad}");
        }
    }
}
