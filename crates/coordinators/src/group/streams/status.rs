//! Conditions of the group that a member should know.

use milena_protocol::api::streams_group_heartbeat::StreamsGroupHeartbeatStatus;

use super::group::StreamsGroup;
use super::member::StreamsGroupMember;
use super::partition_counts::TopologyProblem;
use super::rules::StreamsGroupRules;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatusCode {
    /// The member runs an older topology than the group.
    StaleTopology = 0,
    /// Topics that the application reads do not exist.
    MissingSourceTopics = 1,
    IncorrectlyPartitionedTopics = 2,
    MissingInternalTopics = 3,
    ShutdownApplication = 4,
    AssignmentDelayed = 5,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct GroupStatus {
    pub list: Vec<(StatusCode, String)>,
    /// Whether source topics are missing, in which case the application will soon fail.
    pub lacks_sources: bool,
}

pub(super) fn statuses(list: &[(StatusCode, String)]) -> Vec<StreamsGroupHeartbeatStatus> {
    let each = list.iter().map(|(code, detail)| StreamsGroupHeartbeatStatus {
        status_code: *code as i8,
        status_detail: detail.as_str().into(),
    });
    each.collect()
}

impl<R: StreamsGroupRules> StreamsGroup<R> {
    /// Returns the conditions to report to a member, or `None` if there are none.
    pub(super) fn status(&self, member: &StreamsGroupMember) -> Option<GroupStatus> {
        let mut status = GroupStatus::default();
        let mut report = |code, detail| status.list.push((code, detail));
        let state = &self.volatile_state;
        if let Some(topology) = &self.topology
            && member.topology_epoch < topology.epoch
        {
            let detail = format!(
                "The member's topology epoch {} is behind the group's topology epoch {}.",
                member.topology_epoch, topology.epoch
            );
            report(StatusCode::StaleTopology, detail);
        }
        if state.gathers_until.is_some() {
            let detail = "Assignment delayed due to the configured initial rebalance delay.";
            report(StatusCode::AssignmentDelayed, detail.to_owned());
        }
        match state.resolved.as_ref().and_then(|resolved| resolved.problem.as_ref()) {
            None => {}
            Some(TopologyProblem::MissingSourceTopics(detail)) => {
                report(StatusCode::MissingSourceTopics, detail.clone());
            }
            Some(TopologyProblem::IncorrectlyPartitioned(detail)) => {
                report(StatusCode::IncorrectlyPartitionedTopics, detail.clone());
            }
            Some(TopologyProblem::MissingInternalTopics(missing)) => {
                let names: Vec<&str> = missing.iter().map(|topic| &*topic.name).collect();
                let detail = format!("Internal topics are missing: {}", names.join(", "));
                report(StatusCode::MissingInternalTopics, detail);
            }
        }
        if let Some(member) = &state.stopped_by {
            let detail = format!(
                "Streams group member {member} encountered a fatal error and requested a shutdown \
                 for the entire application."
            );
            report(StatusCode::ShutdownApplication, detail);
        }
        status.lacks_sources =
            status.list.iter().any(|(code, _)| *code == StatusCode::MissingSourceTopics);
        (!status.list.is_empty()).then_some(status)
    }
}
