//! Removes a node that has been drained for that purpose. Every step can be repeated, so the next
//! active controller continues where this one stops.

use std::time::Duration;

use milena_cluster::quorum::{QuorumRequest, RemoveVoterRequest, ResponseBody};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_reports::health::LAGGING_VOTER_AFTER;
use milena_runtime::system::clock::WallClock;

use super::state::Balancer;

/// How long this node waits for a successor if it is the one to be removed.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(1);

/// Takes the node's vote and unregisters it, or does as much of that as is safe now.
pub(super) async fn remove(balancer: &Balancer, node: NodeId) -> Result<(), ErrorCode> {
    let controller = &balancer.controller;
    let voter = controller.quorum().members.iter().map(|it| it.key).find(|key| key.id == node);
    if let Some(voter) = voter {
        if !has_majority_without(balancer, node).await? {
            return Ok(());
        }
        if node == balancer.node_id {
            controller.resign(HAND_OVER_TIMEOUT).await;
            return Ok(());
        }
        let request = QuorumRequest::RemoveVoter(RemoveVoterRequest { voter });
        let error = controller.call_quorum(request).await?.error;
        if !error.is_none() {
            return Err(error);
        }
    }
    // In a secure cluster, only this lets the unregistration revoke the node's certificate.
    controller.call(move |controller, _| controller.forget_vote(node)).await?;
    if controller.call(move |controller, _| controller.finish_removal(node)).await? {
        info!(node = node.0, "removed a drained node from the cluster");
    }
    Ok(())
}

/// Whether a majority of the other voters is caught up. The drain may have taken hours, so the
/// check of `milena cluster remove` is out of date.
async fn has_majority_without(balancer: &Balancer, node: NodeId) -> Result<bool, ErrorCode> {
    let response = balancer.controller.call_quorum(QuorumRequest::DescribeQuorum).await?;
    let ResponseBody::DescribeQuorum(quorum) = response.body else { return Err(response.error) };
    let oldest = WallClock.now().0 - LAGGING_VOTER_AFTER.as_millis() as i64;
    let others = || quorum.voters.iter().filter(|voter| voter.key.id != node);
    let live =
        others().filter(|it| it.key.id == balancer.node_id || it.last_caught_up_at.0 >= oldest);
    Ok(live.count() > others().count() / 2)
}
