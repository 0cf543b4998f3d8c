//! The rules that prevent false and late failovers.
//!
//! [`DefaultDetectorRules`] uses them unchanged. The simulator overrides one at a time to plant a
//! bug that it must find; the released code contains no such switch.

use std::time::Duration;

pub trait DetectorRules {
    /// Whether a step that comes this long after its deadline shows that this node itself did not
    /// run, or that its clock jumped. The silence of peers until then proves nothing.
    fn was_paused(lateness: Duration) -> bool {
        lateness > Duration::from_millis(200)
    }

    /// Returns whether peers may be reported while `suspects` of `nodes`, which include this one,
    /// are silent. A node that cannot reach most of the others is probably the isolated one.
    fn may_report(suspects: usize, nodes: usize) -> bool {
        2 * suspects <= nodes
    }

    /// Whether a peer's silence still counts after the set of watched peers has changed. A new
    /// active controller thus demotes its frozen predecessor without a second wait.
    fn keeps_silence() -> bool {
        true
    }
}

#[derive(Clone, Copy, Debug)]
pub enum DefaultDetectorRules {}

impl DetectorRules for DefaultDetectorRules {}
