//! Detects frozen or unreachable nodes long before their sessions expire.
//!
//! Every node fetches the metadata log at least twice a second, so the active controller and its
//! followers stay in contact without extra traffic. When contact is overdue, the peer is probed
//! with a request that needs neither its disk nor its controller. A peer that does not respond to
//! the probes either is *unresponsive*.
//!
//! Safety never depends on this verdict: it only starts an election or shrinks an ISR, which may
//! happen at any time.

mod detector;
mod rules;

pub use detector::{DetectorInput, DetectorOutput, FailureDetector};
pub use rules::{DefaultDetectorRules, DetectorRules};
