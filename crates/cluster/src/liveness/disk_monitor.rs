//! Decides which of a broker's own directories are degraded, as a stepped machine.
//!
//! A long wait only raises suspicion, since it may be for the CPU, a lock or a large sync. The
//! evidence is a *check*, which writes and syncs one byte. While its own check is outstanding, the
//! broker has its peers check their disks. It is an outlier if most of them are ten times faster.
//!
//! ```text
//! healthy ──outlier, and a write has waited 1 s or checks have been slow for 10 s──► slow
//! slow ──a check takes 5 s──► hung ──metadata has waited 5 s──► blocks metadata
//! any of these ──a fast check──► recovering ──1 min, doubled after each relapse──► healthy
//! ```

use std::time::Duration;

use milena_protocol::ids::NodeId;

use super::disk_hold::DiskCondition;
use super::rules::{DefaultDetectorRules, DetectorRules};
use crate::time::MonotonicTime;

/// A wait of this length starts checks.
const SUSPECT_AFTER: Duration = Duration::from_millis(250);
/// The pause between two checks of a directory, and between two of the peers.
const CHECK_INTERVAL: Duration = Duration::from_millis(400);
/// The age of a check at which the peers are compared.
const COMPARE_AFTER: Duration = Duration::from_millis(200);
/// A check must outlast those of the peers by this much: a shared fault may just have ended.
const COMPARISON_MARGIN: Duration = Duration::from_millis(100);
const SLOW_CHECK: Duration = Duration::from_millis(500);
const OUTLIER_FACTOR: u32 = 10;
const MAX_WRITE_WAIT: Duration = Duration::from_secs(1);
const MAX_SLOW_TIME: Duration = Duration::from_secs(10);
const HUNG_AFTER: Duration = Duration::from_secs(5);
/// No verdict follows this soon after an overload, because nodes do not recover at the same moment.
const OVERLOAD_GRACE: Duration = Duration::from_secs(3);
const FIRST_HOLD: Duration = Duration::from_secs(60);
const LONGEST_HOLD: Duration = Duration::from_secs(16 * 60);
/// A fault this long after the previous one is not a relapse.
const RELAPSE_WINDOW: Duration = Duration::from_secs(3600);
/// The time between steps while anything is suspect.
const TICK_INTERVAL: Duration = Duration::from_millis(50);

/// What a broker is waiting for at one moment.
#[derive(Clone, Debug, Default)]
pub struct DiskSample {
    /// In the same order in every sample.
    pub directories: Vec<DirectorySample>,
    /// The age of the oldest work on the metadata log or the image.
    pub metadata_wait: Duration,
    /// Whether any other work has stalled.
    pub has_stall: bool,
    /// The result of [`DiskOutput::CheckPeers`], in one sample: the duration of each peer's check.
    /// It omits peers that are down or cannot check.
    pub peers: Option<Vec<(NodeId, Duration)>>,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct DirectorySample {
    /// The age of the oldest append or sync for which an acknowledgement waits.
    pub write_wait: Duration,
    /// Whether the last [`DiskOutput::Check`] is outstanding.
    pub is_checking: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskOutput {
    /// Check the directory with this index.
    Check(usize),
    /// Have some other brokers check their directories.
    CheckPeers,
}

#[derive(Clone, Debug, Default)]
pub struct DiskMonitor {
    directories: Vec<DirectoryState>,
    /// When the outstanding check of the peers began.
    comparing_since: Option<MonotonicTime>,
    comparison: Comparison,
    no_verdict_before: MonotonicTime,
    deadline: Option<MonotonicTime>,
}

/// A finished check of the peers.
#[derive(Clone, Debug, Default)]
struct Comparison {
    began_at: MonotonicTime,
    ended_at: MonotonicTime,
    peers: Vec<(NodeId, Duration)>,
}

impl Comparison {
    fn most_are_within(&self, limit: Duration) -> bool {
        2 * self.peers.iter().filter(|(_, took)| *took <= limit).count() > self.peers.len()
    }
}

#[derive(Clone, Debug, Default)]
struct DirectoryState {
    /// When the outstanding check began, or this process last resumed.
    checking_since: Option<MonotonicTime>,
    /// Whether the process was paused during that check, which then cannot count as fast.
    is_interrupted: bool,
    next_check_at: MonotonicTime,
    /// Since when all checks have been slow.
    slow_since: Option<MonotonicTime>,
    latency: Duration,
    condition: Option<DiskCondition>,
    last_verdict_at: MonotonicTime,
    /// How long it stays degraded after the last verdict.
    hold: Duration,
}

impl DiskMonitor {
    /// When the next step is due. While there is none, any interval below a second will do.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        self.deadline
    }

    /// The condition and the latency of a directory, if it is degraded.
    pub fn condition(&self, index: usize) -> Option<(DiskCondition, Duration)> {
        let directory = self.directories.get(index)?;
        Some((directory.condition?, directory.latency))
    }

    /// Whether an active controller should resign, given the index of its metadata directory. The
    /// election must succeed without this node, or it would be worse than a slow controller.
    pub fn should_hand_over(&self, metadata_index: usize, voters: &[NodeId]) -> bool {
        let is_fast = |(id, took): &&(NodeId, Duration)| voters.contains(id) && *took <= SLOW_CHECK;
        self.directories.iter().any(|it| it.condition >= Some(DiskCondition::Slow))
            && self.directories.get(metadata_index).is_some_and(|it| it.slow_since.is_some())
            && 2 * self.comparison.peers.iter().filter(is_fast).count() > voters.len()
    }

    pub fn step(&mut self, now: MonotonicTime, sample: DiskSample, outputs: &mut Vec<DiskOutput>) {
        let DiskSample { directories: samples, metadata_wait, has_stall, peers } = sample;
        self.directories.resize_with(samples.len(), DirectoryState::default);
        if let Some(peers) = peers {
            self.end_comparison(now, peers);
        }
        let was_paused =
            self.deadline.is_some_and(|at| DefaultDetectorRules::was_paused(now.since(at)));
        let longest_wait = samples.iter().map(|it| it.write_wait).fold(metadata_wait, Ord::max);
        let is_suspect = has_stall || longest_wait >= SUSPECT_AFTER;
        for (index, (directory, sample)) in self.directories.iter_mut().zip(samples).enumerate() {
            directory.follow_check(now, sample.is_checking, was_paused);
            if now >= self.no_verdict_before
                && directory.is_outlier(now, sample.write_wait, &self.comparison)
            {
                directory.judge(now, sample.write_wait, metadata_wait);
            }
            if now.since(directory.last_verdict_at) > directory.hold {
                directory.condition = None;
            }
            if directory.begin_check_if_due(now, is_suspect) {
                outputs.push(DiskOutput::Check(index));
            }
        }
        let checks = || self.directories.iter().filter_map(|it| it.checking_since);
        if checks().any(|began_at| now.since(began_at) >= COMPARE_AFTER)
            && self.comparing_since.is_none()
            && now.since(self.comparison.ended_at) >= CHECK_INTERVAL
        {
            self.comparing_since = Some(now);
            outputs.push(DiskOutput::CheckPeers);
        }
        let is_busy = longest_wait >= TICK_INTERVAL || checks().next().is_some();
        self.deadline = is_busy.then(|| now.plus(TICK_INTERVAL));
    }

    fn end_comparison(&mut self, now: MonotonicTime, peers: Vec<(NodeId, Duration)>) {
        let Some(began_at) = self.comparing_since.take() else { return };
        self.comparison = Comparison { began_at, ended_at: now, peers };
        if !self.comparison.most_are_within(SLOW_CHECK) {
            self.no_verdict_before = now.plus(OVERLOAD_GRACE);
        }
    }
}

impl DirectoryState {
    fn begin_check_if_due(&mut self, now: MonotonicTime, is_suspect: bool) -> bool {
        let is_due = (is_suspect || self.slow_since.is_some() || self.condition.is_some())
            && self.checking_since.is_none()
            && now >= self.next_check_at;
        if is_due {
            (self.checking_since, self.is_interrupted) = (Some(now), false);
        }
        is_due
    }

    fn follow_check(&mut self, now: MonotonicTime, is_checking: bool, was_paused: bool) {
        let Some(began_at) = &mut self.checking_since else { return };
        if was_paused {
            (*began_at, self.is_interrupted) = (now, true);
        }
        let age = now.since(*began_at);
        if age >= SLOW_CHECK {
            self.slow_since.get_or_insert(*began_at);
            self.latency = if is_checking { self.latency.max(age) } else { age };
        } else if !is_checking && !self.is_interrupted {
            self.slow_since = None;
            self.condition = self.condition.map(|_| DiskCondition::Recovering);
            self.latency = self.condition.map_or(Duration::ZERO, |_| self.latency);
        }
        if !is_checking {
            (self.checking_since, self.next_check_at) = (None, now.plus(CHECK_INTERVAL));
        }
    }

    /// Whether the peers have begun and finished their checks within this directory's.
    fn is_outlier(&self, now: MonotonicTime, write_wait: Duration, peers: &Comparison) -> bool {
        self.checking_since.is_some_and(|began_at| {
            let age = now.since(began_at);
            age >= SLOW_CHECK
                && began_at < peers.began_at
                && now.since(peers.ended_at) >= COMPARISON_MARGIN
                && peers.most_are_within(age.max(write_wait) / OUTLIER_FACTOR)
        })
    }

    fn judge(&mut self, now: MonotonicTime, write_wait: Duration, metadata_wait: Duration) {
        let age = |since: Option<MonotonicTime>| now.since(since.unwrap_or(now));
        let max_slow_time = if self.condition.is_some() { MAX_WRITE_WAIT } else { MAX_SLOW_TIME };
        let is_hung = age(self.checking_since) >= HUNG_AFTER;
        let condition = if is_hung && metadata_wait >= HUNG_AFTER {
            DiskCondition::BlocksMetadata
        } else if write_wait < MAX_WRITE_WAIT && age(self.slow_since) < max_slow_time {
            return;
        } else if is_hung {
            DiskCondition::Hung
        } else {
            DiskCondition::Slow
        };
        if self.condition.is_none() {
            let is_relapse = now.since(self.last_verdict_at) < RELAPSE_WINDOW;
            let hold = if is_relapse { self.hold * 2 } else { FIRST_HOLD };
            self.hold = hold.clamp(FIRST_HOLD, LONGEST_HOLD);
        }
        self.condition = self.condition.max(Some(condition));
        self.latency = self.latency.max(write_wait);
        self.last_verdict_at = now;
    }
}
