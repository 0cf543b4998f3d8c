//! Detects frozen or unreachable nodes long before their sessions expire.
//!
//! Every node fetches the metadata log at least twice a second, so the active controller and its
//! followers stay in contact without extra traffic. When contact is overdue, the peer is probed
//! with a request that needs neither its disk nor its controller. A peer that does not respond to
//! the probes either is *unresponsive*.
//!
//! A node with a slow or hung disk still responds, so it judges its own directories
//! ([`DiskMonitor`]) and reports them in its heartbeats. The controller grants one [`DiskHold`].
//!
//! A node that is only partly reachable may respond too, so each broker reports whose data it
//! cannot get ([`PathMonitor`]). From all reports, the controller grants [`NetworkHold`]s.
//!
//! Safety never depends on a verdict: it only starts an election or shrinks an ISR, which may
//! happen at any time.

mod client_redirect;
mod detector;
mod disk_hold;
mod disk_monitor;
mod isolation;
mod network_arbiter;
mod network_hold;
mod network_redirect;
mod path_monitor;
mod rules;

pub use client_redirect::{ClientRedirect, ClientService};
pub use detector::{DetectorInput, DetectorOutput, FailureDetector};
pub use disk_hold::{
    DegradedDirectory, DiskCondition, DiskHold, HeldReplica, condition_in, is_demotion_enabled,
    worst_condition,
};
pub use disk_monitor::{DirectorySample, DiskMonitor, DiskOutput, DiskSample};
pub use isolation::{PeerContact, PeerSurvey, ServedTopics};
pub use network_arbiter::{NetworkArbiter, NetworkReports, PathFault};
pub use network_hold::{NetworkHold, PathCondition};
pub use network_redirect::NetworkRedirect;
pub use path_monitor::{PATH_PROBE_TIMEOUT, PathMonitor, PathOutput, PathSample, ProbeRound};
pub use rules::{DefaultDetectorRules, DetectorRules};
