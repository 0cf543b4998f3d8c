//! Check: all clients always see the same value at an offset.

use super::anomaly::Anomaly;
use super::facts::HistoryIndex;
use super::findings::AnomalyReport;

/// Finds offsets with two values, and values that were never sent to their key.
pub fn check(facts: &HistoryIndex, findings: &mut AnomalyReport) {
    for conflict in &facts.conflicts {
        findings.note(Anomaly::InconsistentOffsets, || {
            let (one, other) = conflict.values;
            let (key, offset) = (conflict.key.0, conflict.offset.0);
            format!("key {key}, offset {offset}: values {} and {}", one.0, other.0)
        });
    }
    for place in facts.all_positions() {
        if facts.writer(place.value).is_none_or(|write| write.key != place.key) {
            findings.note(Anomaly::Phantom, || {
                format!("key {}: value {} was never sent there", place.key.0, place.value.0)
            });
        }
    }
}
