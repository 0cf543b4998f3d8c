//! The state of a share group while the share coordinators change the states of its partitions.
//!
//! Only one change is in progress at a time, and it is recorded before it is requested. Members
//! that join meanwhile wait for it. Any other request that needs a change is rejected, and the
//! client retries.

use std::time::Duration;

use milena_cluster::coordinator::RequestTicket;
use milena_cluster::time::MonotonicTime;
use milena_protocol::api::alter_share_group_offsets::AlterShareGroupOffsetsResponse;
use milena_protocol::api::delete_share_group_offsets::DeleteShareGroupOffsetsResponse;
use milena_protocol::api::share_group_heartbeat::ShareGroupHeartbeatRequest;

use super::settings::ShareGroupSettings;
use super::states::StatesByTopic;
use crate::group::request_context::GroupRequestContext;

/// The maximum time that a member waits for its partitions before it gets a response without them.
pub(super) const MAX_WAIT: Duration = Duration::from_secs(5);
/// The initial backoff after partition states could not be created.
const FIRST_PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
pub(super) struct PendingStates {
    pub purpose: StatesPurpose,
    /// Whether its record was written. If not, no request was sent to the share coordinators.
    pub is_recorded: bool,
}

/// Why the states change, and which request awaits the result.
#[derive(Clone, Debug)]
pub(super) enum StatesPurpose {
    /// Members need to read these partitions.
    Membership(StatesByTopic),
    /// The group is being deleted: by an administrator's request, or because it expired if there is
    /// no ticket.
    GroupDeletion(Option<RequestTicket>),
    /// An administrator sets the offsets of these partitions.
    OffsetAlteration(RequestTicket, StatesByTopic, AlterShareGroupOffsetsResponse),
    /// An administrator deletes the offsets of topics.
    OffsetDeletion(RequestTicket, DeleteShareGroupOffsetsResponse),
}

/// A heartbeat whose response is delayed until the partitions of its topics have a state.
#[derive(Clone, Debug)]
pub(super) struct WaitingMember {
    pub ticket: RequestTicket,
    pub caller: GroupRequestContext,
    pub request: ShareGroupHeartbeatRequest,
    pub until: MonotonicTime,
}

/// The backoff after partition states could not be created.
#[derive(Clone, Copy, Debug)]
pub(super) struct RetryPause {
    pub until: MonotonicTime,
    length: Duration,
}

impl RetryPause {
    /// Returns the backoff after another failure, doubling the previous one.
    pub(super) fn after(
        before: Option<Self>,
        now: MonotonicTime,
        settings: &ShareGroupSettings,
    ) -> Self {
        let length = before.map_or(FIRST_PAUSE, |before| before.length.saturating_mul(2));
        let length = length.min(settings.initialize_retry_interval);
        Self { until: now.plus(length), length }
    }
}
