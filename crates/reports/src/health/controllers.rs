//! The reports of dedicated controllers. A broker relays them, since clients reach only brokers.

use std::collections::BTreeSet;

use milena_client::admin::QuorumStatus;
use milena_protocol::ids::NodeId;

use super::observations::NodeObservations;
use super::survey::{BrokerSurvey, RESPONSE_TIMEOUT};
use crate::status::{StatusKind, StatusQuery, json_report};

/// Requests the problems of the controller with this node id from another node.
#[derive(Clone, Copy, Debug)]
pub struct ControllerQuery<'a>(pub &'a str);

impl StatusQuery for ControllerQuery<'_> {
    const KIND: StatusKind = StatusKind::Controller;
    json_report!(NodeObservations);

    fn name(&self) -> &str {
        self.0
    }
}

/// Returns the running members of the quorum that a survey does not cover. A silent voter and a
/// quorum without a leader are findings already.
pub fn unsurveyed_controllers(
    survey: &BrokerSurvey,
    quorum: Option<&QuorumStatus>,
) -> BTreeSet<NodeId> {
    let Some(quorum) = quorum else { return BTreeSet::new() };
    let is_running = |node| quorum.silent_for(node).is_some_and(|time| time < RESPONSE_TIMEOUT);
    let is_surveyed = |node: NodeId| {
        survey.reports.iter().any(|(id, _)| *id == node)
            || survey.unavailable.contains(node)
            || survey.pending.contains(&node)
    };
    let members = quorum.voters.iter().chain(&quorum.observers).map(|it| it.node_id);
    members.filter(|node| !is_surveyed(*node) && is_running(*node)).collect()
}
