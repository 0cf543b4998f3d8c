//! Detects wall clock jumps and pauses of the whole process.

use std::collections::VecDeque;
use std::time::{Duration, Instant, SystemTime};

use milena_reports::format::duration::format_seconds;
use milena_runtime::telemetry::stalls::Stall;

/// Smaller clock corrections do not count as a jump.
const JUMP: Duration = Duration::from_secs(1);
/// A wake-up that is this late means that the process was paused.
const PAUSE: Duration = Duration::from_secs(1);
/// How long a jump is reported.
const JUMP_REPORT_PERIOD: Duration = Duration::from_secs(300);
/// How long a pause is reported.
const PAUSE_REPORT_PERIOD: Duration = Duration::from_secs(60);
/// The maximum number of pauses to remember.
const MAX_PAUSES: usize = 100;

/// A simultaneous reading of both clocks.
#[derive(Clone, Copy, Debug)]
pub struct Clocks {
    /// The wall clock, which can be adjusted.
    pub wall: SystemTime,
    pub steady: Instant,
}

impl Clocks {
    pub fn now() -> Self {
        Self { wall: SystemTime::now(), steady: Instant::now() }
    }
}

/// The last clock reading, and recent jumps and pauses.
#[derive(Debug)]
pub struct ClockWatch {
    last: Clocks,
    jump: Option<(Instant, String)>,
    pauses: VecDeque<(Instant, Duration)>,
}

impl ClockWatch {
    pub fn new(now: Clocks) -> Self {
        Self { last: now, jump: None, pauses: VecDeque::new() }
    }

    /// Takes a new reading after a sleep of `slept`, and returns the anomalies.
    pub fn look(&mut self, now: Clocks, slept: Duration) -> Vec<Stall> {
        let passed = now.steady - self.last.steady;
        let expected = self.last.wall + passed;
        if let Some(jump) = jump(expected, now.wall) {
            self.jump = Some((now.steady, jump));
        }
        self.last = now;
        let late = passed.saturating_sub(slept);
        if late > PAUSE {
            self.pauses.push_back((now.steady, late));
        }
        let is_old = |at: Instant, displayed| now.steady - at > displayed;
        self.jump.take_if(|(at, _)| is_old(*at, JUMP_REPORT_PERIOD));
        while self.pauses.len() > MAX_PAUSES
            || self.pauses.front().is_some_and(|(at, _)| is_old(*at, PAUSE_REPORT_PERIOD))
        {
            self.pauses.pop_front();
        }
        let jump = self.jump.as_ref().map(|(at, what)| Stall {
            key: format!("clock {at:?}"),
            what: what.clone(),
            since: *at,
            lasts: false,
        });
        jump.into_iter().chain(self.paused()).collect()
    }

    fn paused(&self) -> Option<Stall> {
        let (first, late) = self.pauses.front()?;
        let all: Duration = self.pauses.iter().map(|(_, late)| *late).sum();
        let often = match self.pauses.len() {
            1 => "once".to_owned(),
            count => format!("{count} times"),
        };
        let what = format!(
            "this process was paused {often} in the last minute, for {:.1} s in total: it was \
             stopped (SIGSTOP, a debugger) or starved of CPU time",
            all.as_secs_f64()
        );
        let since = first.checked_sub(*late).unwrap_or(*first);
        Some(Stall { key: "pause".to_owned(), what, since, lasts: false })
    }
}

/// Describes the effect of a jump from the expected time to `now`, or returns `None` if they are
/// close.
fn jump(expected: SystemTime, now: SystemTime) -> Option<String> {
    let (word, by, means) = match now.duration_since(expected) {
        Ok(ahead) => (
            "forward",
            ahead,
            "certificates and tokens may appear expired, and retention follows a large jump only \
             once it is confirmed",
        ),
        Err(behind) => (
            "back",
            behind.duration(),
            "new records may get older timestamps than earlier ones, so searches by time can miss \
             them and retention keeps them longer",
        ),
    };
    let displayed = format_seconds((by + Duration::from_millis(500)).as_secs());
    (by > JUMP).then(|| {
        format!(
            "the clock of this machine jumped {word} by {displayed}; check its time \
             synchronisation: {means}"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TURN: Duration = Duration::from_secs(2);

    fn texts(stalls: &[Stall]) -> String {
        stalls.iter().map(|stall| stall.what.clone()).collect::<Vec<_>>().join("\n")
    }

    #[test]
    fn a_jump_is_reported_with_its_consequence() {
        let start = Clocks::now();
        let at = |turns: u32, off: i64| {
            let wall = start.wall + TURN * turns;
            let by = Duration::from_secs(off.unsigned_abs());
            Clocks {
                wall: if off < 0 { wall - by } else { wall + by },
                steady: start.steady + TURN * turns,
            }
        };
        let mut watch = ClockWatch::new(start);
        assert_eq!(watch.look(at(1, 0), TURN), []);
        let said = texts(&watch.look(at(2, 7_200), TURN));
        assert!(said.contains("jumped forward by 2 h") && said.contains("retention"), "{said}");
        assert_eq!(texts(&watch.look(at(3, 7_200), TURN)), said);
        let said = texts(&watch.look(at(4, 0), TURN));
        assert!(said.contains("jumped back by 2 h"), "{said}");
        assert_eq!(watch.look(at(200, 0), TURN * 196), []);
    }

    /// A node that is paused repeatedly must not consider itself healthy.
    #[test]
    fn pauses_are_counted() {
        let start = Clocks::now();
        let after = |passed| Clocks { wall: start.wall + passed, steady: start.steady + passed };
        let mut watch = ClockWatch::new(start);
        let said = texts(&watch.look(after(TURN * 2), TURN));
        assert!(said.contains("once in the last minute, for 2.0 s in total"), "{said}");
        let said = texts(&watch.look(after(TURN * 5), TURN));
        assert!(said.contains("2 times in the last minute, for 6.0 s in total"), "{said}");
    }
}
