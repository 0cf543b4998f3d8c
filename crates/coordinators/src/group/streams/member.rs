//! A member of a streams group: a thread of a Streams application.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_protocol::codec::Text;

use super::task::{HeldTasks, TaskId, TaskRole};
use crate::group::membership::{LENGTH_BYTES, MemberState};

/// The size of a member in its records, excluding strings: epochs, timeouts and length prefixes.
const MEMBER_BYTES: usize = 200;

/// The endpoint at which a member serves interactive queries.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UserEndpoint {
    pub host: Text,
    pub port: u16,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamsGroupMember {
    /// The member id, which the client chooses.
    pub id: Text,
    pub instance_id: Option<Text>,
    pub rack_id: Option<Text>,
    pub client_id: Text,
    pub client_host: Text,
    /// The time that it may take to revoke tasks, in milliseconds; −1 if unknown.
    pub rebalance_timeout_ms: i32,
    pub topology_epoch: i32,
    /// Identifies the process, which may have several members.
    pub process_id: Text,
    pub user_endpoint: Option<UserEndpoint>,
    /// Tags for rack-aware assignment.
    pub client_tags: BTreeMap<Text, Text>,
    pub epoch: i32,
    pub previous_epoch: i32,
    pub state: MemberState,
    pub assigned: HeldTasks,
    /// The tasks that it still has to revoke.
    pub pending: HeldTasks,
}

impl StreamsGroupMember {
    pub fn new(id: Text) -> Self {
        Self { id, rebalance_timeout_ms: -1, previous_epoch: -1, ..Self::default() }
    }

    /// Upper bound on the size of its metadata in its records.
    pub(super) fn metadata_bytes(&self) -> usize {
        let optional = [&self.instance_id, &self.rack_id].into_iter().flatten();
        let optional: usize = optional.map(|text| text.len()).sum();
        let tag = |(key, value): (&Text, &Text)| key.len() + value.len() + 2 * LENGTH_BYTES;
        let tags: usize = self.client_tags.iter().map(tag).sum();
        let endpoint = self.user_endpoint.as_ref().map_or(0, |endpoint| endpoint.host.len());
        let names = self.client_id.len() + self.client_host.len() + self.process_id.len();
        // The keys of three records contain the member id.
        MEMBER_BYTES + 3 * self.id.len() + optional + tags + endpoint + names
    }

    /// Returns how long it may take to revoke tasks.
    pub fn rebalance_timeout(&self) -> Duration {
        Duration::from_millis(u64::try_from(self.rebalance_timeout_ms).unwrap_or(0))
    }

    /// Whether it has reached an assignment epoch and has all its tasks there.
    pub fn is_reconciled_to(&self, epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == epoch
    }

    /// Returns all tasks that it owns, including those pending revocation.
    pub fn held(&self) -> impl Iterator<Item = &(TaskRole, TaskId)> {
        self.assigned.keys().chain(self.pending.keys())
    }

    /// Returns the member's process id. A member without one counts as its own process.
    pub fn process(&self) -> &Text {
        if self.process_id.is_empty() { &self.id } else { &self.process_id }
    }

    /// Whether its metadata equals another member's; tasks are not compared.
    pub(super) fn has_same_metadata(&self, other: &Self) -> bool {
        self.id == other.id
            && self.instance_id == other.instance_id
            && self.client_id == other.client_id
            && self.client_host == other.client_host
            && self.rebalance_timeout_ms == other.rebalance_timeout_ms
            && self.user_endpoint == other.user_endpoint
            && self.has_same_assignment_inputs(other)
    }

    pub(super) fn has_same_assignment_inputs(&self, other: &Self) -> bool {
        self.rack_id == other.rack_id
            && self.topology_epoch == other.topology_epoch
            && self.process_id == other.process_id
            && self.client_tags == other.client_tags
    }

    /// Whether its tasks, state and epochs equal another member's.
    pub(super) fn has_same_assignment(&self, other: &Self) -> bool {
        self.epoch == other.epoch
            && self.previous_epoch == other.previous_epoch
            && self.state == other.state
            && self.assigned == other.assigned
            && self.pending == other.pending
    }
}
