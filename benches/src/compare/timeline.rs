//! A chart of latency over time, which makes stalls easy to see.

use std::time::Duration;

/// The width of the chart, in characters.
const SLOTS: usize = 60;
/// The chart's characters, each with the lowest latency that it stands for, in microseconds.
const MARKS: [(u64, char); 8] = [
    (0, '▁'),
    (1_000, '▂'),
    (3_000, '▃'),
    (10_000, '▄'),
    (30_000, '▅'),
    (100_000, '▆'),
    (300_000, '▇'),
    (1_000_000, '█'),
];
/// The legend for the chart's characters.
pub const LEGEND: &str = "▁ below 1 ms  ▂ 1  ▃ 3  ▄ 10  ▅ 30  ▆ 100  ▇ 300  █ 1,000 ms and more";

/// The maximum latency in each time slot of a workload.
#[derive(Clone, Debug)]
pub struct Timeline {
    slot: Duration,
    /// In microseconds; `None` for slots in which no request started.
    longest_us: Vec<Option<u64>>,
}

impl Timeline {
    /// Creates an empty timeline that covers `span`.
    pub fn new(span: Duration) -> Self {
        let slot = (span / SLOTS as u32).max(Duration::from_micros(1));
        Self { slot, longest_us: vec![None; SLOTS] }
    }

    /// Records the latency of a request that started `began` after the start of the workload.
    pub fn note(&mut self, began: Duration, latency_us: u64) {
        let slot = (began.as_nanos() / self.slot.as_nanos()) as usize;
        if let Some(longest) = self.longest_us.get_mut(slot.min(SLOTS - 1)) {
            *longest = Some(longest.unwrap_or(0).max(latency_us));
        }
    }

    /// Merges in another connection's timeline.
    pub fn merge(&mut self, other: &Self) {
        for (longest, theirs) in self.longest_us.iter_mut().zip(&other.longest_us) {
            *longest = (*longest).max(*theirs);
        }
    }

    /// Returns the maximum latency of each slot, in microseconds.
    pub fn longest_us(&self) -> &[Option<u64>] {
        &self.longest_us
    }

    /// Renders one character per slot, with a space for slots in which no request started.
    pub fn picture(&self) -> String {
        let mark = |us: u64| MARKS.iter().rev().find(|(from, _)| us >= *from).map_or(' ', |m| m.1);
        self.longest_us.iter().map(|longest| longest.map_or(' ', mark)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_stands_out() {
        let mut timeline = Timeline::new(Duration::from_secs(6));
        for slot in 0..59 {
            timeline.note(Duration::from_millis(slot * 100), 200);
        }
        timeline.note(Duration::from_millis(1_000), 1_200_000);
        timeline.note(Duration::from_millis(1_050), 300);
        let picture = timeline.picture();
        assert_eq!(picture.chars().filter(|mark| *mark == '▁').count(), 58);
        assert_eq!(picture.chars().nth(10), Some('█'));
        assert_eq!(picture.chars().last(), Some(' '));
    }
}
