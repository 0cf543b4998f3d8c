//! Check: a value that was sent once is at one offset.

use super::anomaly::Anomaly;
use super::facts::{HistoryIndex, ValuePosition};
use super::findings::AnomalyReport;

/// Finds values at two offsets.
pub fn check(facts: &HistoryIndex, findings: &mut AnomalyReport) {
    for pair in facts.all_positions().windows(2) {
        let [one, other] = pair else { continue };
        if one.value != other.value {
            continue;
        }
        let displayed = |place: &ValuePosition| {
            let offset = facts.entry(place.key, place.index).map_or(-1, |entry| entry.offset.0);
            format!("key {} offset {offset}", place.key.0)
        };
        findings.note(Anomaly::Duplicate, || {
            format!("value {}: {} and {}", one.value.0, displayed(one), displayed(other))
        });
    }
}
