//! What this node knows about faulty network paths, and its side of other brokers' probes.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use milena_cluster::liveness::{NetworkHold, PathCondition};
use milena_protocol::ids::NodeId;
use milena_reports::status::{StatusKind, StatusQuery};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

/// The size of a probe and of its response: more than one packet, even with jumbo frames.
const PROBE_BYTES: usize = 9 << 10;
/// The most brokers that probes may name between two steps of the monitor.
const MAX_HINTS: usize = 16;
/// The controller decides on heartbeats, so they are frequent for this long after a new fault.
const URGENT_TIME: Duration = Duration::from_secs(8);
/// The same after any other change of the findings.
const SHORT_URGENT_TIME: Duration = Duration::from_secs(1);
const URGENT_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);

/// A probe. Its name lists both ends of overdue fetches as `BROKER:MILLISECONDS`, and is padded
/// with spaces. The report is only padding.
#[derive(Clone)]
pub struct PathProbeQuery(String);

impl PathProbeQuery {
    /// Takes by how much this node's fetches from each leader are overdue.
    pub fn new(node: NodeId, overdue: &BTreeMap<NodeId, Duration>) -> Self {
        let own = overdue.values().max().map(|longest| (&node, longest));
        let hints = own.into_iter().chain(overdue.iter()).take(MAX_HINTS);
        let hints: Vec<_> = hints.map(|(id, time)| format!("{id}:{}", time.as_millis())).collect();
        Self(hints.join(" ") + " ".repeat(PROBE_BYTES).as_str())
    }
}

impl StatusQuery for PathProbeQuery {
    const KIND: StatusKind = StatusKind::PathProbe;
    type Report = ();

    fn from_json(_: &str) -> Option<()> {
        Some(())
    }

    fn to_json((): &()) -> Option<String> {
        Some(format!("\"{}\"", " ".repeat(PROBE_BYTES)))
    }

    fn name(&self) -> &str {
        &self.0
    }
}

#[derive(Debug, Default)]
pub struct NetworkStatus {
    /// The holds in the last heartbeat response.
    pub holds: watch::Sender<Vec<NetworkHold>>,
    /// Whether there are any, so that requests normally take no lock.
    has_holds: AtomicBool,
    /// Signals that there are hints to take.
    pub hinted: Notify,
    hints: Mutex<BTreeMap<NodeId, Duration>>,
    findings: Mutex<Vec<(NodeId, PathCondition)>>,
    urgent_until: Mutex<Option<Instant>>,
}

impl NetworkStatus {
    /// The brokers to which this one's path is not healthy. An overloaded node names itself.
    pub fn findings(&self) -> Vec<(NodeId, PathCondition)> {
        self.findings.lock().clone()
    }

    /// Returns whether they have changed.
    pub fn set_findings(&self, findings: &[(NodeId, PathCondition)]) -> bool {
        let before = std::mem::replace(&mut *self.findings.lock(), findings.to_vec());
        let has_changed = before != findings;
        if has_changed {
            let has_fault = findings.iter().any(|(_, it)| it.is_faulty());
            let time = if has_fault { URGENT_TIME } else { SHORT_URGENT_TIME };
            *self.urgent_until.lock() = Some(Instant::now() + time);
        }
        has_changed
    }

    pub fn set_holds(&self, holds: Vec<NetworkHold>) {
        self.has_holds.store(!holds.is_empty(), Ordering::SeqCst);
        self.holds.send_if_modified(|known| std::mem::replace(known, holds) != *known);
    }

    pub fn hold_of(&self, broker: NodeId) -> Option<NetworkHold> {
        if !self.has_holds.load(Ordering::SeqCst) {
            return None;
        }
        self.holds.borrow().iter().find(|hold| hold.broker == broker).cloned()
    }

    /// The time until the next heartbeat, which is at most the configured one.
    pub fn heartbeat_interval(&self, configured: Duration) -> Duration {
        let is_urgent = self.urgent_until.lock().is_some_and(|at| Instant::now() < at);
        if is_urgent { configured.min(URGENT_HEARTBEAT_INTERVAL) } else { configured }
    }

    /// Takes what probes have said about overdue fetches since the last call.
    pub fn take_hints(&self) -> BTreeMap<NodeId, Duration> {
        std::mem::take(&mut *self.hints.lock())
    }

    /// Keeps the hints in the name of a [`PathProbeQuery`].
    pub fn respond_to_probe(&self, name: &str) {
        for (id, overdue) in name.split(' ').map_while(parse_hint).take(MAX_HINTS) {
            let mut hints = self.hints.lock();
            if hints.len() < MAX_HINTS {
                let longest = hints.entry(id).or_default();
                *longest = overdue.max(*longest);
                self.hinted.notify_one();
            }
        }
    }
}

fn parse_hint(word: &str) -> Option<(NodeId, Duration)> {
    let (id, millis) = word.split_once(':')?;
    Some((NodeId(id.parse().ok()?), Duration::from_millis(millis.parse().ok()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_names_both_ends_of_an_overdue_fetch() {
        let (status, time) = (NetworkStatus::default(), Duration::from_millis(700));
        let probe = PathProbeQuery::new(NodeId(1), &BTreeMap::from([(NodeId(2), time)]));
        status.respond_to_probe(probe.name());
        assert_eq!(status.take_hints(), BTreeMap::from([(NodeId(1), time), (NodeId(2), time)]));
    }
}
