//! Brokers that are down or hung.

use std::fmt;
use std::time::Duration;

use milena_client::admin::QuorumStatus;
use milena_protocol::ids::NodeId;

use super::catalog::{FENCED_BROKERS, SILENT_BROKERS};
use super::finding::Finding;
use crate::format::duration::format_seconds;

/// A running node fetches the metadata log more often than this.
const MAX_FETCH_INTERVAL: Duration = Duration::from_secs(1);
/// After this long without a response, a recent fetch cannot be the last one of a dead node.
pub(super) const CONCLUSIVE_SILENCE: Duration = Duration::from_millis(1500);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnavailableBroker {
    pub node_id: NodeId,
    pub address: String,
    /// How long it has been unresponsive, if known.
    pub silent_for: Option<Duration>,
    /// Whether a process accepts connections at its address, which means that the broker is hung or
    /// starting.
    pub takes_connections: bool,
}

impl UnavailableBroker {
    /// Returns whether its address accepts no connections, although it was running a moment ago.
    pub(super) fn may_have_wrong_address(&self, quorum: Option<&QuorumStatus>) -> bool {
        let last_fetch = quorum.and_then(|quorum| quorum.silent_for(self.node_id));
        !self.takes_connections && last_fetch.is_some_and(|time| time < MAX_FETCH_INTERVAL)
    }

    /// Fills in how long the broker has been silent, if only the quorum leader knows it.
    pub(super) fn with_last_contact(&self, quorum: Option<&QuorumStatus>) -> Self {
        let silent_for = self.silent_for.or_else(|| quorum?.silent_for(self.node_id));
        Self { silent_for, ..self.clone() }
    }
}

impl fmt::Display for UnavailableBroker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}", self.node_id, self.address)?;
        if let Some(time) = self.silent_for {
            write!(f, " for {}", format_seconds(time.as_secs()))?;
        }
        if self.takes_connections { write!(f, " (process running)") } else { Ok(()) }
    }
}

#[derive(Clone, Debug, Default)]
pub struct UnavailableBrokers {
    /// Brokers that the controller has fenced.
    pub fenced: Vec<UnavailableBroker>,
    /// Unfenced brokers that do not respond.
    pub silent: Vec<UnavailableBroker>,
}

impl UnavailableBrokers {
    pub fn contains(&self, node: NodeId) -> bool {
        self.fenced.iter().chain(&self.silent).any(|broker| broker.node_id == node)
    }

    pub(super) fn findings(&self, quorum: Option<&QuorumStatus>) -> [Finding; 2] {
        let fenced = self.fenced.iter().map(|broker| broker.with_last_contact(quorum).to_string());
        let silent = self.silent.iter().map(ToString::to_string);
        [
            Finding::new(&FENCED_BROKERS, fenced.collect()),
            Finding::new(&SILENT_BROKERS, silent.collect()),
        ]
    }
}
