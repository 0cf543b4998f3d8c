//! The description of a classic group for DescribeGroups and monitoring.

use milena_protocol::api::describe_groups::{DescribeGroupsGroup, DescribeGroupsMember};
use milena_protocol::partition::TopicPartition;

use super::group::{ClassicGroup, ClassicGroupState};
use crate::group::classic_assignment::parse_assignment;

impl ClassicGroup {
    /// Returns the partitions in the members' latest assignments, if they are consumers.
    pub(crate) fn assigned_partitions(&self) -> Vec<TopicPartition> {
        let consumers = self.members.values().filter(|_| self.is_of_consumers());
        let assignments = consumers.filter_map(|member| parse_assignment(&member.assignment));
        let mut assigned = Vec::new();
        for part in assignments.flat_map(|assignment| assignment.assigned_partitions) {
            assigned.extend(
                part.partitions.iter().map(|it| TopicPartition::new(part.topic.clone(), *it)),
            );
        }
        assigned
    }

    /// Describes the group. The members' metadata and assignments are included only if it is
    /// stable.
    pub fn describe(&self) -> DescribeGroupsGroup {
        let is_stable = self.state == ClassicGroupState::Stable;
        let protocol = self.protocol.clone().filter(|_| is_stable).unwrap_or_default();
        let members = self.members.iter().map(|(id, member)| DescribeGroupsMember {
            member_id: id.clone(),
            group_instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            member_metadata: member.metadata(&protocol),
            member_assignment: if is_stable {
                member.assignment.clone()
            } else {
                Default::default()
            },
        });
        DescribeGroupsGroup {
            group_id: self.id.clone(),
            group_state: self.state.name().into(),
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            members: members.collect(),
            protocol_data: protocol,
            ..Default::default()
        }
    }
}
