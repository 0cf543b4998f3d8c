//! Recovery times.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::Serialize;

use super::rounds::FaultRound;
use crate::history::operation::{
    ClientAction, ClientOperation, HistoryInstant, OperationOutcome, PartitionKey,
};

/// The distribution of some durations, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct DurationSummary {
    pub count: usize,
    pub p50_ms: u64,
    pub p99_ms: u64,
    pub max_ms: u64,
}

impl DurationSummary {
    pub fn of(mut spans: Vec<Duration>) -> Self {
        spans.sort_unstable();
        // The nearest-rank percentile.
        let at = |percent: usize| {
            let index = (spans.len() * percent).div_ceil(100).saturating_sub(1);
            spans.get(index).map_or(0, millis)
        };
        Self { count: spans.len(), p50_ms: at(50), p99_ms: at(99), max_ms: at(100) }
    }
}

impl fmt::Display for DurationSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { count, p50_ms, p99_ms, max_ms } = self;
        match count {
            0 => write!(f, "–"),
            _ => write!(f, "{p50_ms} / {p99_ms} / {max_ms} ({count})"),
        }
    }
}

fn millis(span: &Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct RecoveryStats {
    pub rounds: usize,
    /// The longest time without an acknowledged write to each partition whose leader was hit.
    pub write_gap: DurationSummary,
    /// The same for each partition that the victim followed. Writes with acks=all wait for a
    /// follower until it is out of the ISR.
    pub follower_gap: DurationSummary,
    /// The time from the victim's restart, or the end of any other fault, until the other nodes
    /// report its replicas in sync.
    pub back_in_sync: DurationSummary,
    /// The time from the same moment until all nodes respond, agree, and have every replica in
    /// sync.
    pub whole: DurationSummary,
    /// The time from a fault on the metadata quorum's leader until the other nodes report a new
    /// one.
    pub elected: DurationSummary,
    /// The longest time without a metadata change when the leader of the quorum was hit.
    pub controller_gap: DurationSummary,
}

#[derive(Debug, Default)]
pub struct AcknowledgementTimes {
    /// Record acknowledgements, by partition.
    pub records: BTreeMap<PartitionKey, Vec<HistoryInstant>>,
    /// Metadata change acknowledgements.
    pub changes: Vec<HistoryInstant>,
}

impl AcknowledgementTimes {
    /// Collects the acknowledgement times from a history, together with those of metadata changes.
    pub fn of(history: &[ClientOperation], changes: Vec<HistoryInstant>) -> Self {
        let mut records: BTreeMap<PartitionKey, Vec<HistoryInstant>> = BTreeMap::new();
        for operation in history.iter().filter(|one| one.outcome == OperationOutcome::Ok) {
            if let (ClientAction::Send(send), Some(at)) = (&operation.action, operation.completed) {
                records.entry(send.key).or_default().push(at);
            }
        }
        records.values_mut().for_each(|times| times.sort_unstable());
        Self { records, changes }
    }

    /// Computes the statistics for each kind of fault.
    pub fn metrics(&self, rounds: &[FaultRound]) -> BTreeMap<&'static str, RecoveryStats> {
        let mut by_kind: BTreeMap<&'static str, Vec<&FaultRound>> = BTreeMap::new();
        for round in rounds {
            by_kind.entry(round.name).or_default().push(round);
        }
        by_kind.into_iter().map(|(kind, rounds)| (kind, self.of_rounds(&rounds))).collect()
    }

    fn of_rounds(&self, all: &[&FaultRound]) -> RecoveryStats {
        // Recovery times of overlapping faults cannot be attributed to either kind.
        let rounds: Vec<&FaultRound> = all.iter().copied().filter(|it| !it.overlaps).collect();
        let gaps = |of: fn(&FaultRound) -> &[PartitionKey]| {
            let gap = |round: &FaultRound, key| {
                let times = self.records.get(key).map_or(&[][..], Vec::as_slice);
                longest_gap(times, round.began, round.end())
            };
            let mut spans = Vec::new();
            for round in rounds.iter().filter(|_| !self.records.is_empty()) {
                spans.extend(of(round).iter().map(|key| gap(round, key)));
            }
            DurationSummary::of(spans)
        };
        let led = || rounds.iter().filter(|round| round.was_controller);
        let back = |round: &&FaultRound| Some(between(round.healed, round.in_sync?));
        let whole = |round: &&FaultRound| Some(between(round.healed, round.whole?));
        let elected = |round: &&FaultRound| Some(between(round.began, round.elected?));
        RecoveryStats {
            rounds: all.len(),
            write_gap: gaps(|round| &round.led),
            follower_gap: gaps(|round| &round.followed),
            back_in_sync: DurationSummary::of(rounds.iter().filter_map(back).collect()),
            whole: DurationSummary::of(rounds.iter().filter_map(whole).collect()),
            elected: DurationSummary::of(led().filter_map(elected).collect()),
            controller_gap: DurationSummary::of(
                led().map(|round| longest_gap(&self.changes, round.began, round.end())).collect(),
            ),
        }
    }
}

fn between(from: HistoryInstant, to: HistoryInstant) -> Duration {
    Duration::from_nanos(to.0.saturating_sub(from.0))
}

/// Returns the longest gap between two events that overlaps a window. A gap that extends beyond the
/// window counts in full. If there is no event before or after it, it ends at the window's edge.
fn longest_gap(events: &[HistoryInstant], from: HistoryInstant, to: HistoryInstant) -> Duration {
    let first = events.partition_point(|event| *event <= from);
    let last = events.partition_point(|event| *event < to);
    let before = first.checked_sub(1).and_then(|before| events.get(before));
    let behind = events.get(last).copied();
    let inside = events.get(first..last).unwrap_or_default();
    let mut previous = before.copied().unwrap_or(from);
    let mut longest = Duration::ZERO;
    for event in inside.iter().copied().chain([behind.unwrap_or(to)]) {
        longest = longest.max(between(previous, event));
        previous = event;
    }
    longest
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::operation::{ClientProcess, RecordValue, SentRecord};

    fn at(millis: u64) -> HistoryInstant {
        HistoryInstant(millis * 1_000_000)
    }

    fn longest(events: &[u64], from: u64, to: u64) -> u64 {
        let events: Vec<HistoryInstant> = events.iter().copied().map(at).collect();
        millis(&longest_gap(&events, at(from), at(to)))
    }

    /// A gap starts at the last acknowledgement, not at the kill, and is not clipped to the window.
    #[test]
    fn a_gap_is_measured_from_event_to_event() {
        let events = [0, 10, 20, 500, 510, 2_000];
        assert_eq!(longest(&events, 25, 505), 480);
        assert_eq!(longest(&events, 20, 100), 480);
        assert_eq!(longest(&events, 505, 520), 1_490);
        assert_eq!(longest(&events, 1, 15), 10);
    }

    /// A partition that never recovers must not count as having no gap.
    #[test]
    fn a_gap_without_end_lasts_as_long_as_the_window() {
        assert_eq!(longest(&[0, 10], 5, 900), 890);
        assert_eq!(longest(&[], 100, 900), 800);
        assert_eq!(longest(&[1_000], 100, 900), 900);
    }

    #[test]
    fn percentiles_are_those_of_the_durations() {
        let spread = DurationSummary::of((1..=200).map(Duration::from_millis).collect());
        assert_eq!(spread, DurationSummary { count: 200, p50_ms: 100, p99_ms: 198, max_ms: 200 });
        assert_eq!(DurationSummary::of(Vec::new()), DurationSummary::default());
    }

    /// Other partitions must not hide the gap of one that the victim led.
    #[test]
    fn only_partitions_of_the_victim_count() {
        let send = |key: u32, millis: u64| ClientOperation {
            process: ClientProcess(key),
            invoked: at(millis),
            completed: Some(at(millis)),
            outcome: OperationOutcome::Ok,
            action: ClientAction::Send(SentRecord {
                key: PartitionKey(key),
                value: RecordValue(millis),
                offset: None,
            }),
        };
        let mut history: Vec<ClientOperation> = (0..200).map(|step| send(1, step * 10)).collect();
        history.extend([send(0, 0), send(0, 700)]);
        let round = FaultRound {
            name: "kill",
            led: vec![PartitionKey(0)],
            followed: vec![PartitionKey(1)],
            was_controller: true,
            began: at(5),
            elected: Some(at(105)),
            healed: at(800),
            in_sync: Some(at(1_000)),
            whole: Some(at(1_000)),
            ..FaultRound::default()
        };
        let acknowledged = AcknowledgementTimes::of(&history, vec![at(0), at(300), at(310)]);
        let metrics = acknowledged.metrics(&[round])["kill"];
        assert_eq!((metrics.rounds, metrics.write_gap.max_ms), (1, 700));
        assert_eq!(metrics.follower_gap.max_ms, 10);
        assert_eq!((metrics.back_in_sync.max_ms, metrics.elected.max_ms), (200, 100));
        assert_eq!(metrics.controller_gap.max_ms, 690);
    }
}
