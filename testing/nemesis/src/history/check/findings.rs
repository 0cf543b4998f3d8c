//! The anomalies that were found, with examples.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use super::anomaly::Anomaly;

/// The maximum number of examples kept per kind.
const MAX_EXAMPLES: usize = 8;

/// How often an anomaly was found, with the first examples.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct AnomalyOccurrences {
    pub count: u64,
    /// Descriptions of the first occurrences.
    pub examples: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct AnomalyReport(BTreeMap<Anomaly, AnomalyOccurrences>);

impl AnomalyReport {
    /// Adds an anomaly. `words` is called only if the description is kept.
    pub fn note(&mut self, anomaly: Anomaly, words: impl FnOnce() -> String) {
        let found = self.0.entry(anomaly).or_default();
        found.count += 1;
        if found.examples.len() < MAX_EXAMPLES {
            found.examples.push(words());
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = (Anomaly, &AnomalyOccurrences)> {
        self.0.iter().map(|(anomaly, found)| (*anomaly, found))
    }
}

/// Writes one line per kind of anomaly, each after a line break, and one line per example.
impl fmt::Display for AnomalyReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (anomaly, found) in self.iter() {
            let weight = if anomaly.is_violation() { "VIOLATION" } else { "allowed" };
            write!(f, "\n{weight}: {} {}", found.count, anomaly.name())?;
            for example in &found.examples {
                write!(f, "\n    {example}")?;
            }
        }
        Ok(())
    }
}
