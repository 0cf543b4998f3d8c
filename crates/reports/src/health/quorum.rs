//! The health of the metadata quorum.

use std::collections::BTreeSet;
use std::net::{IpAddr, UdpSocket};
use std::time::Duration;

use milena_client::admin::{Listener, QuorumStatus};
use milena_protocol::ids::NodeId;

use super::catalog::{LAGGING_VOTERS, LOOPBACK_VOTERS, QUORUM};
use super::finding::Finding;
use super::survey::RESPONSE_TIMEOUT;
use crate::format::node_ids::join_ids;

/// A voter counts as lagging once it has not been caught up for this long.
pub const LAGGING_VOTER_AFTER: Duration = Duration::from_secs(5);
/// A voter that has not fetched for this long does not count towards a majority. A running voter
/// fetches at least every half second.
const SILENT_VOTER_AFTER: Duration = Duration::from_secs(1);

/// Returns the voters that have fallen behind or have stopped fetching. The latter is the only sign
/// that a controller-only node is down.
pub(super) fn lagging_voters(quorum: &QuorumStatus) -> BTreeSet<NodeId> {
    quorum.behind(LAGGING_VOTER_AFTER).into_iter().chain(quorum.silent(RESPONSE_TIMEOUT)).collect()
}

/// Returns the finding about the quorum, which is `None` if no leader responds.
pub(super) fn quorum_finding(quorum: Option<&QuorumStatus>) -> Finding {
    let Some(quorum) = quorum else {
        return Finding::new(&QUORUM, vec!["no leader responds".to_owned()]);
    };
    let silent = quorum.silent(SILENT_VOTER_AFTER);
    if silent.len() * 2 >= quorum.voters.len().max(1) {
        let detail = format!("the leader has lost its majority: voters {}", join_ids(&silent));
        return Finding::new(&QUORUM, vec![detail]);
    }
    Finding::new(&LAGGING_VOTERS, lagging_voters(quorum).iter().map(ToString::to_string).collect())
}

/// Returns the voters that advertise only loopback addresses, if another voter has the IP address
/// of another machine. A host name is no evidence, because it may stand for this machine.
pub(super) fn loopback_finding(quorum: &QuorumStatus) -> Finding {
    let ip = |listener: &Listener| listener.host.parse::<IpAddr>().ok().map(|ip| ip.to_canonical());
    let is_loopback =
        |it: &Listener| it.host == "localhost" || ip(it).is_some_and(|ip| ip.is_loopback());
    let voters = quorum.listeners.iter().filter(|(_, all)| all.iter().all(is_loopback));
    let mut voters: Vec<String> = voters
        .filter_map(|(node, all)| Some(format!("node {node} at {}", all.first()?.address())))
        .collect();
    let mut others = quorum.listeners.values().flatten().filter(|it| !is_loopback(it));
    // Only an address of this machine can be bound.
    let is_remote = |it: &Listener| ip(it).is_some_and(|ip| UdpSocket::bind((ip, 0)).is_err());
    if !voters.is_empty() && !others.any(is_remote) {
        voters.clear();
    }
    Finding::new(&LOOPBACK_VOTERS, voters)
}
