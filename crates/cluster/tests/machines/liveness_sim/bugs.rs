//! Planted bugs, which show that the checks work. The released code contains none of them.

use std::time::Duration;

use milena_cluster::liveness::DetectorRules;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DriverBug {
    None,
    /// Probes are served by the thread that syncs the metadata log.
    ProbeWaitsForDisk,
}

/// Time in which a node did not run counts as silence of its peers.
pub enum OwnPauseCounts {}

impl DetectorRules for OwnPauseCounts {
    fn was_paused(_: Duration) -> bool {
        false
    }
}

/// A controller that is cut off reports all brokers.
pub enum IsolatedNodeReports {}

impl DetectorRules for IsolatedNodeReports {
    fn may_report(_: usize, _: usize) -> bool {
        true
    }
}

/// A new controller watches its frozen predecessor from the start.
pub enum SilenceForgotten {}

impl DetectorRules for SilenceForgotten {
    fn keeps_silence() -> bool {
        false
    }
}
