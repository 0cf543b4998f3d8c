//! What can be wrong with a queue.

use std::collections::BTreeMap;
use std::fmt::Debug;

const MAX_EXAMPLES: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum QueueAnomaly {
    Early,
    EarlyCopy,
    LostWrite,
    Vanished,
    Unfinished,
    Uncounted,
    LostCopy,
    Misread,
    AlteredCopy,
    Overtaken,
    AcceptedTwice,
    AcceptedWithDeadLetter,
    Repeated,
    HeldByTwo,
    FallingCount,
    Undrained,
}

/// The number of anomalies of each kind, with the first examples.
#[derive(Clone, Debug, Default)]
pub struct QueueViolations(BTreeMap<QueueAnomaly, (usize, Vec<String>)>);

impl QueueAnomaly {
    fn describe(self) -> &'static str {
        match self {
            Self::Early => "time: delivered before it is due",
            Self::EarlyCopy => "time: copied before it is due",
            Self::LostWrite => "loss: acknowledged, but not in the log",
            Self::Vanished => "loss: read once, but missing at the end",
            Self::Unfinished => "loss: neither finished nor a dead letter",
            Self::Uncounted => "loss: dropped without being counted, or for another reason",
            Self::LostCopy => "loss: not in the target topic",
            Self::Misread => "content: not the committed record",
            Self::AlteredCopy => "content: no copy of a committed record",
            Self::Overtaken => "order: delivered before the previous record of its key is finished",
            Self::AcceptedTwice => "repeat: accepted twice",
            Self::AcceptedWithDeadLetter => "repeat: accepted, and also a dead letter",
            Self::Repeated => "repeat: delivered after it was finished",
            Self::HeldByTwo => "lock: held by two workers",
            Self::FallingCount => "count: a release was not counted",
            Self::Undrained => "lag: the queue does not become empty",
        }
    }
}

impl QueueViolations {
    pub fn note(&mut self, anomaly: QueueAnomaly, evidence: impl Debug) {
        let (count, examples) = self.0.entry(anomaly).or_default();
        *count += 1;
        if examples.len() < MAX_EXAMPLES {
            examples.push(format!("{evidence:?}"));
        }
    }

    pub fn kinds(&self) -> Vec<QueueAnomaly> {
        self.0.keys().copied().collect()
    }

    /// Removes the anomalies of one kind, and returns their number.
    pub fn take(&mut self, anomaly: QueueAnomaly) -> usize {
        self.0.remove(&anomaly).map_or(0, |(count, _)| count)
    }

    /// Returns a text for each kind.
    pub fn describe(&self) -> Vec<String> {
        let kinds = self.0.iter().map(|(anomaly, (count, examples))| {
            format!("{} ({count} times): {}", anomaly.describe(), examples.join("; "))
        });
        kinds.collect()
    }
}
