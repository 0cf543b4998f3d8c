//! The time that a node has seen pass, which outlasts its restarts.
//!
//! A long downtime and a wrong clock look alike: the time makes a large step. Such a step is proven
//! only by other nodes that had trusted the new time before, or by the node's running time.

use std::time::Duration;

use milena_protocol::ids::Timestamp;

use crate::time::MonotonicTime;

/// A step up to this size needs no proof.
pub(super) const MAX_FREE_STEP_MS: i64 = 3_600_000;
/// A step is proven after the node has run for this fraction of it, or for [`MAX_WAIT`].
const WAIT_DIVISOR: u64 = 8;
const MAX_WAIT: Duration = Duration::from_secs(86_400);

/// The state that the next process continues from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredTime {
    /// The time that had certainly been reached.
    pub proven: Timestamp,
    /// The step from there that awaits its proof; 0 for none.
    pub step_ms: i64,
    /// The running time that the step still needs.
    pub wait: Duration,
}

impl StoredTime {
    /// The state of a node that had no doubt at this time.
    pub fn at(proven: Timestamp) -> Self {
        Self { proven, step_ms: 0, wait: Duration::ZERO }
    }

    /// Returns the fields in milliseconds, separated by spaces.
    pub fn to_text(self) -> String {
        format!("{} {} {}", self.proven.0, self.step_ms, self.wait.as_millis())
    }

    /// Reads the result of [`Self::to_text`].
    pub fn parse(text: &str) -> Option<Self> {
        let mut fields = text.split_whitespace();
        Some(Self {
            proven: Timestamp(fields.next()?.parse().ok()?),
            step_ms: fields.next()?.parse().ok()?,
            wait: Duration::from_millis(fields.next()?.parse().ok()?),
        })
    }
}

/// Times are origins here, as in the comparison of clocks.
#[derive(Debug, Default)]
pub(super) struct ProvenTime {
    origin: Option<i64>,
    is_resumed: bool,
    step: Option<Step>,
    /// The times by which the other nodes expire data, in order.
    vouched: Vec<i64>,
}

#[derive(Clone, Copy, Debug)]
struct Step {
    ms: i64,
    due_at: MonotonicTime,
}

impl ProvenTime {
    pub(super) fn resume(&mut self, now: MonotonicTime, stored: StoredTime) {
        let step = Step { ms: stored.step_ms, due_at: now.plus(stored.wait) };
        self.origin = Some(stored.proven.0.saturating_sub_unsigned(now.0));
        (self.is_resumed, self.step) = (true, (step.ms != 0).then_some(step));
    }

    pub(super) fn stored(&self, now: MonotonicTime) -> Option<StoredTime> {
        Some(StoredTime {
            proven: Timestamp(self.origin?.saturating_add_unsigned(now.0)),
            step_ms: self.step.map_or(0, |step| step.ms),
            wait: self.step.map_or(Duration::ZERO, |step| step.due_at.since(now)),
        })
    }

    pub(super) fn set_vouched(&mut self, mut origins: Vec<i64>) {
        origins.sort();
        self.vouched = origins;
    }

    /// Returns the proven time, if `time` is a large step ahead of it.
    pub(super) fn limit(&self, time: i64) -> Option<i64> {
        self.origin.filter(|origin| time.saturating_sub(*origin) > MAX_FREE_STEP_MS)
    }

    /// Returns the later time that awaits its proof.
    pub(super) fn pending(&self) -> Option<i64> {
        Some(self.origin?.saturating_add(self.step.filter(|step| step.ms > 0)?.ms))
    }

    pub(super) fn accept(&mut self, time: i64) {
        (self.origin, self.step) = (Some(time), None);
    }

    /// Takes back the time of a new node, which had not met all the others when it began with it.
    pub(super) fn outvote(&mut self, time: i64) {
        if !self.is_resumed {
            self.origin = self.origin.map(|origin| origin.min(time));
        }
    }

    /// Moves towards the time that a comparison of `clocks` has resulted in.
    pub(super) fn follow(&mut self, now: MonotonicTime, mut target: i64, clocks: &[i64]) {
        // A new node shares a doubt that all the others have.
        let first = self.vouched.last().map_or(target, |latest| target.min(*latest));
        let mut origin = *self.origin.get_or_insert(first);
        if self.limit(target).is_some() {
            // A single clock that has not made the step disputes it.
            let least = origin.saturating_sub(MAX_FREE_STEP_MS);
            target = clocks.iter().copied().filter(|it| *it >= least).fold(target, i64::min);
            if let Some(median) = self.vouched.get(self.vouched.len().saturating_sub(1) / 2) {
                origin = origin.max(target.min(*median));
            }
        }
        self.step = self.step_to(now, target.saturating_sub(origin));
        if let Some(step) = self.step.take_if(|step| step.due_at <= now) {
            origin = origin.saturating_add(step.ms);
            self.step = self.step_to(now, target.saturating_sub(origin));
        }
        self.origin = Some(if self.step.is_some() { origin } else { target });
    }

    /// A step keeps its turn while it lies within the gap, and what lies beyond it waits for the
    /// next turn. So frequent stops prove something in the end, and no step uses another's wait.
    fn step_to(&self, now: MonotonicTime, gap_ms: i64) -> Option<Step> {
        let (size, free) = (gap_ms.unsigned_abs(), MAX_FREE_STEP_MS.unsigned_abs());
        let is_within = |step: &Step| {
            step.ms.signum() == gap_ms.signum()
                && step.ms.unsigned_abs() <= size.saturating_add(free)
        };
        let due_at = now.plus(Duration::from_millis(size / WAIT_DIVISOR).min(MAX_WAIT));
        (size > free).then(|| self.step.filter(is_within).unwrap_or(Step { ms: gap_ms, due_at }))
    }
}
