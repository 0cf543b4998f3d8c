//! Inputs and actions of the members' state machines, for both protocols. The machines have no
//! sockets and no clock: [`super::driver`] carries out their actions and feeds back the results.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milena_protocol::api::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use milena_protocol::api::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use milena_protocol::api::join_group::{JoinGroupRequest, JoinGroupResponse};
use milena_protocol::api::leave_group::LeaveGroupRequest;
use milena_protocol::api::sync_group::{SyncGroupRequest, SyncGroupResponse};
use milena_protocol::ids::Uuid;

use super::options::Subscription;
use crate::consumer::Key;
use crate::error::ClientError;

/// An input of the machine.
#[derive(Debug)]
pub enum MemberInput {
    /// The coordinator's response to the last request.
    Answered(CoordinatorResponse),
    /// The last request failed without a response.
    Unanswered,
    /// The names of the requested topic ids. Ids that do not exist are left out.
    Named(BTreeMap<Uuid, Arc<str>>),
    /// The partition counts of the requested topics. Topics that do not exist are left out.
    Counted(BTreeMap<Arc<str>, usize>),
    /// The application has given up the partitions of the notice with this number.
    Released(u64),
    /// The application has polled.
    Polled,
    /// The application has changed its subscription.
    Subscribed(Subscription),
    /// The application has closed the consumer.
    Leave,
    /// Time has passed.
    Tick,
}

/// An action of the machine, to be carried out in order.
#[derive(Debug)]
pub enum MemberAction {
    /// Send a request to the coordinator. No other request is sent until its response arrives.
    Ask(CoordinatorRequest),
    /// Look up the coordinator again before the next request.
    FindCoordinator,
    /// Drop the request in flight and send the next one on another connection: the coordinator may
    /// delay the first, which would block everything after it.
    HangUp,
    /// Look up the names of these topic ids.
    ResolveTopicNames(BTreeSet<Uuid>),
    /// Look up the partition counts of these topics.
    CountPartitions(BTreeSet<Arc<str>>),
    /// Send a notice to the application.
    Notify(MembershipNotice),
    /// Use this identity for commits from now on.
    UpdateIdentity(MemberIdentity),
    /// The machine has ended.
    End,
}

/// A request to the coordinator.
#[derive(Debug)]
pub enum CoordinatorRequest {
    Report(ConsumerGroupHeartbeatRequest),
    Join(JoinGroupRequest),
    Sync(SyncGroupRequest),
    Heartbeat(HeartbeatRequest),
    Leave(LeaveGroupRequest),
}

/// A response from the coordinator.
#[derive(Debug)]
pub enum CoordinatorResponse {
    Report(ConsumerGroupHeartbeatResponse),
    Join(JoinGroupResponse),
    Sync(SyncGroupResponse),
    Heartbeat(HeartbeatResponse),
    /// The response to a leave request. Its content does not matter.
    Left,
}

/// A notice to the application.
#[derive(Debug)]
pub enum MembershipNotice {
    /// These partitions may be read from now on.
    Assigned(BTreeSet<Key>),
    /// These partitions must be given up. The application confirms it with the number.
    Revoking(u64, BTreeSet<Key>),
    /// These partitions already belong to other members.
    Lost(BTreeSet<Key>),
    /// The membership has ended with this error.
    Failed(ClientError),
    /// The coordinator has been unresponsive for a while. Requests are still being retried.
    Troubled(ClientError),
}

/// The identity with which a member commits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberIdentity {
    /// The member id.
    pub member_id: String,
    /// The member epoch, or the generation of a classic group; −1 while it is not a member.
    pub epoch: i32,
}

impl Default for MemberIdentity {
    fn default() -> Self {
        Self { member_id: String::new(), epoch: -1 }
    }
}
