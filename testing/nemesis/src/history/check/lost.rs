//! Check: every acknowledged record is read.

use std::collections::{BTreeMap, BTreeSet};

use super::anomaly::Anomaly;
use super::facts::HistoryIndex;
use super::findings::AnomalyReport;
use crate::history::operation::{ClientOperation, ClientProcess, PartitionKey, PolledRecord};

/// Finds committed values that were never read.
///
/// A value is lost if a later one of its key was read, and unseen otherwise. If one record of a
/// transaction of unknown outcome was read, all others must be there too.
pub fn check(facts: &HistoryIndex, findings: &mut AnomalyReport) {
    let bounds = bounds(facts);
    for write in &facts.writes {
        if !facts.is_committed(write.operation) || facts.is_read(write.value) {
            continue;
        }
        let last = facts.positions_of(write.value).iter().rfind(|place| place.key == write.key);
        let bound = bounds.get(&write.key);
        let is_before = matches!((last, bound), (Some(last), Some(bound)) if last.index <= *bound);
        let anomaly = if is_before { Anomaly::LostWrite } else { Anomaly::Unseen };
        findings.note(anomaly, || {
            let offset =
                write.offset.map_or("no offset".to_owned(), |at| format!("offset {}", at.0));
            format!("key {}: value {} at {offset}", write.key.0, write.value.0)
        });
    }
}

/// Returns the records that none of these clients has read, such as the members of one group.
pub fn unread_by(facts: &HistoryIndex, clients: &BTreeSet<ClientProcess>) -> Vec<PolledRecord> {
    let own = facts.history.iter().filter(|operation| clients.contains(&operation.process));
    let read: BTreeSet<&PolledRecord> = own.flat_map(ClientOperation::reads).collect();
    let all = facts.logs.iter().flat_map(|(key, log)| {
        log.iter().map(|entry| PolledRecord(*key, entry.offset, entry.value))
    });
    all.filter(|record| !read.contains(record)).collect()
}

/// Returns the last index read for each key. For a value at two positions, only the first counts.
fn bounds(facts: &HistoryIndex) -> BTreeMap<PartitionKey, u32> {
    let mut bounds = BTreeMap::new();
    let mut previous = None;
    for place in facts.all_positions() {
        let is_first = previous != Some((place.value, place.key));
        previous = Some((place.value, place.key));
        if is_first && facts.is_read(place.value) {
            let bound = bounds.entry(place.key).or_insert(place.index);
            *bound = place.index.max(*bound);
        }
    }
    bounds
}
