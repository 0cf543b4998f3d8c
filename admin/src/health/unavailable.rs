//! Brokers that are down or hung.

use std::fmt;
use std::time::Duration;

use milena_client::admin::QuorumStatus;
use milena_protocol::ids::NodeId;

use super::finding::Finding;
use crate::format::duration::format_duration;

/// A broker that is down or hung.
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

impl fmt::Display for UnavailableBroker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}", self.node_id, self.address)?;
        if let Some(time) = self.silent_for {
            write!(f, " for {}", format_duration(time))?;
        }
        if self.takes_connections { write!(f, ", whose process runs") } else { Ok(()) }
    }
}

/// The brokers that are down or hung.
#[derive(Clone, Debug, Default)]
pub struct UnavailableBrokers {
    /// Brokers that the controller has fenced.
    pub fenced: Vec<UnavailableBroker>,
    /// Unfenced brokers that did not respond during this diagnosis.
    pub silent: Vec<UnavailableBroker>,
}

impl UnavailableBrokers {
    /// Returns the findings for these brokers. The quorum leader knows how long a fenced broker has
    /// been silent.
    pub(super) fn findings(&self, quorum: Option<&QuorumStatus>) -> [Finding; 2] {
        let since = |broker: &UnavailableBroker| {
            let known = || quorum?.silent_for(broker.node_id);
            UnavailableBroker { silent_for: broker.silent_for.or_else(known), ..broker.clone() }
        };
        let fenced = self.fenced.iter().map(|broker| since(broker).to_string()).collect();
        let advice = match self.fenced.iter().any(|broker| broker.takes_connections) {
            true => {
                "where the process runs, `milena debug` on its machine says what it hangs on. \
                 Start the others, or take them out with `milena cluster remove NODE`"
            }
            false => "start them, or take them out with `milena cluster remove NODE`",
        };
        let silent = self.silent.iter().map(ToString::to_string).collect();
        [
            Finding::of("fenced brokers", fenced, advice),
            Finding::of(
                "brokers that do not answer",
                silent,
                "start them if they do not run; else `milena debug` on their machine says what \
                 they hang on. Partitions that they lead wait until others lead",
            ),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The advice must not be to start a second process next to a hung one, or to collect stacks
    /// from a dead one.
    #[test]
    fn a_broker_that_hangs_is_not_to_be_started() {
        let broker = |takes_connections| UnavailableBroker {
            node_id: NodeId(2),
            address: "b:9092".to_owned(),
            silent_for: Some(Duration::from_secs(180)),
            takes_connections,
        };
        let told = |fenced| {
            let [fenced, _] = UnavailableBrokers { fenced, silent: Vec::new() }.findings(None);
            (fenced.which.join(" "), fenced.advice.starts_with("start them"))
        };
        assert_eq!(told(vec![broker(false)]), ("2 at b:9092 for 3 min".to_owned(), true));
        let hangs = "2 at b:9092 for 3 min, whose process runs".to_owned();
        assert_eq!(told(vec![broker(true)]), (hangs, false));
    }
}
