//! Whether a data directory is fine, low on space or full. Each state ends at a higher level than
//! it begins at, so that leaders and replicas do not move back and forth.

use std::collections::VecDeque;
use std::fmt;
use std::time::{Duration, Instant};

use crate::disk::{DiskInodes, DiskSpace};

/// A full directory needs a 64th of its disk outside the reserve, within these bounds.
const MIN_MARGIN_BYTES: u64 = 2 << 20;
const MAX_MARGIN_BYTES: u64 = 256 << 20;
/// The inodes that records leave: a 64th of all, within these bounds.
const MIN_RESERVED_INODES: u64 = 16;
const MAX_RESERVED_INODES: u64 = 4096;
/// The free percentages below which a directory becomes low, and stays so.
const LOW_PERCENT: [u64; 2] = [10, 12];
/// The same for a directory that will be full within [`LOW_TIME`].
const FILLING_PERCENT: [u64; 2] = [20, 22];
const LOW_TIME: [Duration; 2] = [Duration::from_secs(600), Duration::from_secs(1200)];
/// Copies leave a 32nd of a disk. On a small one they leave this much, or stop where it gets low.
const MIN_HEADROOM_BYTES: u64 = 256 << 20;
/// The time over which the growth is averaged, and the least from which it is estimated.
const GROWTH_WINDOW: Duration = Duration::from_secs(60);
const MIN_GROWTH_WINDOW: Duration = Duration::from_secs(2);
const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);

/// How close a data directory is to rejecting records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum SpaceState {
    #[default]
    Fine,
    /// It accepts records, but will be full unless something changes.
    Low,
    /// It rejects the records of topics, as leader and as follower.
    Full,
}

impl SpaceState {
    pub fn name(self) -> &'static str {
        match self {
            Self::Fine => "fine",
            Self::Low => "low",
            Self::Full => "full",
        }
    }
}

/// What a data directory is running out of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortage {
    Bytes,
    Inodes,
    /// The file system reports free space, but rejects writes for lack of it.
    RejectedWrites,
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Bytes => "free space",
            Self::Inodes => "free inodes",
            Self::RejectedWrites => "space that the file system grants (a quota, or copy-on-write)",
        })
    }
}

/// The free space of a data directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DirectorySpace {
    pub state: SpaceState,
    /// `None` while the state is fine.
    pub shortage: Option<Shortage>,
    /// `None` if the file system does not report its space.
    pub disk: Option<DiskSpace>,
    /// The free space outside the reserve; `u64::MAX` if that is unknown.
    pub record_bytes: u64,
    /// At the growth of the last minute. `None` unless the disk is filling, and zero once it is
    /// full.
    pub time_until_full: Option<Duration>,
}

impl DirectorySpace {
    /// Returns the bytes that bulk copies may use. They leave headroom above the reserve, so that
    /// the logs that are here already can still take writes.
    pub fn copy_bytes(&self) -> u64 {
        if self.state == SpaceState::Full {
            return 0;
        }
        let capacity = self.disk.map_or(0, |disk| disk.capacity_bytes());
        let low_bytes = capacity / 100 * LOW_PERCENT[0];
        self.record_bytes.saturating_sub((capacity / 32).max(MIN_HEADROOM_BYTES.min(low_bytes)))
    }
}

/// What a file system reports.
#[derive(Clone, Copy, Debug)]
pub(super) struct Measurement {
    pub(super) disk: Option<DiskSpace>,
    pub(super) inodes: Option<DiskInodes>,
    pub(super) record_bytes: u64,
}

/// Derives the state from measurements and failed writes.
#[derive(Debug, Default)]
pub(super) struct SpaceTracker {
    current: DirectorySpace,
    /// The largest write that has failed since the directory became full.
    wanted_bytes: u64,
    /// Free bytes outside the reserve, oldest first.
    samples: VecDeque<(Instant, u64)>,
}

impl SpaceTracker {
    /// Returns the tracker of a process that starts. The previous one may have found the directory
    /// full, so it begins as full unless it has `wanted_bytes`.
    pub(super) fn new(wanted_bytes: u64) -> Self {
        Self { wanted_bytes, ..Self::default() }
    }

    /// Notes that a write of `bytes` has found no space. The directory is full afterwards.
    pub(super) fn reject(&mut self, bytes: u64, measured: Measurement) -> DirectorySpace {
        self.wanted_bytes = self.wanted_bytes.max(bytes);
        self.current.state = SpaceState::Full;
        let shortage = self.exhausted(measured).unwrap_or(Shortage::RejectedWrites);
        self.set(SpaceState::Full, Some(shortage), measured)
    }

    /// `accepts_writes` is called only to find out whether rejected writes would succeed now.
    pub(super) fn update(
        &mut self,
        measured: Measurement,
        now: Instant,
        accepts_writes: impl FnOnce() -> bool,
    ) -> DirectorySpace {
        self.sample(now, measured.record_bytes);
        let was_rejecting = self.current.shortage == Some(Shortage::RejectedWrites);
        let is_rejecting = || was_rejecting && !accepts_writes();
        let exhausted = self.exhausted(measured);
        if let Some(shortage) =
            exhausted.or_else(|| is_rejecting().then_some(Shortage::RejectedWrites))
        {
            return self.set(SpaceState::Full, Some(shortage), measured);
        }
        self.wanted_bytes = 0;
        let scarce = self.scarce(measured);
        self.set(scarce.map_or(SpaceState::Fine, |_| SpaceState::Low), scarce, measured)
    }

    fn set(
        &mut self,
        state: SpaceState,
        shortage: Option<Shortage>,
        Measurement { disk, record_bytes, .. }: Measurement,
    ) -> DirectorySpace {
        let time_until_full = match state {
            SpaceState::Full => Some(Duration::ZERO),
            SpaceState::Fine | SpaceState::Low => self.time_until_full(),
        };
        self.current = DirectorySpace { state, shortage, disk, record_bytes, time_until_full };
        self.current
    }

    fn exhausted(&self, measured: Measurement) -> Option<Shortage> {
        let was_full = self.current.state == SpaceState::Full;
        let total_bytes = measured.disk.map_or(0, |disk| disk.total_bytes);
        let least = if was_full { margin_bytes(total_bytes) } else { 1 };
        let wanted_bytes = self.wanted_bytes.min(total_bytes / 8);
        let lacks_inodes = |it: DiskInodes| it.free < reserved_inodes(it) << u32::from(was_full);
        if measured.record_bytes < least.max(wanted_bytes) {
            Some(Shortage::Bytes)
        } else {
            measured.inodes.is_some_and(lacks_inodes).then_some(Shortage::Inodes)
        }
    }

    fn scarce(&self, measured: Measurement) -> Option<Shortage> {
        let was_fine = self.current.state == SpaceState::Fine;
        let is_below = |free: u64, total: u64, [begins, ends]: [u64; 2]| {
            let percent = if was_fine { begins } else { ends };
            u128::from(free) * 100 < u128::from(total) * u128::from(percent)
        };
        let free = measured.record_bytes;
        let total = measured.disk.map_or(0, |it| it.capacity_bytes());
        let soon = if was_fine { LOW_TIME[0] } else { LOW_TIME[1] };
        let is_filling = self.time_until_full().is_some_and(|time| time < soon);
        if is_below(free, total, LOW_PERCENT)
            || is_filling && is_below(free, total, FILLING_PERCENT)
        {
            return Some(Shortage::Bytes);
        }
        let is_scarce = |it: DiskInodes| is_below(it.free, it.total, LOW_PERCENT);
        measured.inodes.is_some_and(is_scarce).then_some(Shortage::Inodes)
    }

    fn sample(&mut self, now: Instant, record_bytes: u64) {
        let age = |(at, _): &(Instant, u64)| now.saturating_duration_since(*at);
        if self.samples.back().is_none_or(|last| age(last) >= SAMPLE_INTERVAL) {
            self.samples.push_back((now, record_bytes));
        }
        while self.samples.front().is_some_and(|first| age(first) > GROWTH_WINDOW) {
            self.samples.pop_front();
        }
    }

    fn time_until_full(&self) -> Option<Duration> {
        let (&(first_at, first), &(last_at, last)) = (self.samples.front()?, self.samples.back()?);
        let window = Some(last_at - first_at).filter(|window| *window >= MIN_GROWTH_WINDOW)?;
        let used = first.checked_sub(last).filter(|used| *used > 0)?;
        Duration::try_from_secs_f64(window.as_secs_f64() * last as f64 / used as f64).ok()
    }
}

/// The space outside the reserve with which a full directory accepts records again.
pub(super) fn margin_bytes(total_bytes: u64) -> u64 {
    (total_bytes / 64).clamp(MIN_MARGIN_BYTES.min(total_bytes / 8), MAX_MARGIN_BYTES)
}

pub(super) fn reserved_inodes(inodes: DiskInodes) -> u64 {
    (inodes.total / 64).clamp(MIN_RESERVED_INODES, MAX_RESERVED_INODES)
}
