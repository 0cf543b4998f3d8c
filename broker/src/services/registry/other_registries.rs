//! Notices Confluent's registry and Karapace by the groups in which they elect their writer. They
//! append without a condition, so they could assign an id that this registry has assigned.

use std::time::Duration;

use futures_util::future::join_all;
use milena_coordinators::group::{GroupRequest, GroupRequestContext, Reply};
use milena_protocol::api::describe_groups::{DescribeGroupsGroup, DescribeGroupsRequest};
use milena_protocol::api::list_groups::{ListGroupsGroup, ListGroupsRequest};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_schemas::registry::forwarding::ChangeError;
use milena_schemas::registry::{RegistryError, code};
use tokio::time::timeout;

use super::service::SchemaRegistry;

/// The default id of such a group.
const ELECTION_GROUP: &str = "schema-registry";
const ELECTION_PROTOCOL_TYPE: &str = "sr";
/// The states of a classic group with members.
const ACTIVE_STATES: [&str; 3] = ["PreparingRebalance", "CompletingRebalance", "Stable"];
/// The last version in which a group that does not exist is no error.
const DESCRIBE_GROUPS_VERSION: i16 = 5;
/// The first version that filters by state.
const LIST_GROUPS_VERSION: i16 = 4;
const LIST_TIMEOUT: Duration = Duration::from_millis(500);

impl SchemaRegistry {
    /// Fails if such a group has members, or the one with the default id cannot be described.
    pub(super) async fn check_no_other_registry(&self) -> Result<(), ChangeError> {
        let Some(coordinator) = self.groups.leader_of(ELECTION_GROUP) else { return Ok(()) };
        let group = self.describe_election_group(coordinator).await.map_err(|code| {
            format!(
                "the group {ELECTION_GROUP}, which shows other registries, has the error {code}"
            )
        })?;
        let active = match group.members.is_empty() {
            true => self.find_election_group().await,
            false => Some(ELECTION_GROUP.into()),
        };
        let Some(group) = active else { return Ok(()) };
        let message = format!(
            "Another schema registry is active: the group {group} has members. Send changes to \
             that registry, or stop it."
        );
        Err(RegistryError::new(code::NOT_PERMITTED, message).into())
    }

    /// Looks for a group with another id. A broker that does not respond is left out, because any
    /// one of them would otherwise stop all changes.
    async fn find_election_group(&self) -> Option<Text> {
        let image = self.resources.metadata.image_owned();
        let mut queries = Vec::new();
        for broker in image.brokers().filter(|broker| !broker.fenced) {
            queries.push(timeout(LIST_TIMEOUT, self.active_groups(broker.id)));
        }
        let mut groups = join_all(queries).await.into_iter().flatten().flatten();
        groups.find(|it| it.protocol_type.as_str() == ELECTION_PROTOCOL_TYPE).map(|it| it.group_id)
    }

    async fn active_groups(&self, broker: NodeId) -> Vec<ListGroupsGroup> {
        let states = Vec::from(ACTIVE_STATES.map(Text::from));
        if broker != self.node_id {
            let request = ListGroupsRequest { states_filter: states, ..Default::default() };
            let response = self.queries.send(broker, &request, LIST_GROUPS_VERSION).await;
            return response.map(|response| response.groups).unwrap_or_default();
        }
        let mut groups = Vec::new();
        for shard in self.groups.all().await.shards {
            let request = GroupRequest::List { states: states.clone(), types: Vec::new() };
            if let Ok(Reply::List(listed)) = shard.call(request).await {
                groups.extend(listed);
            }
        }
        groups
    }

    async fn describe_election_group(
        &self,
        coordinator: NodeId,
    ) -> Result<DescribeGroupsGroup, ErrorCode> {
        let group = if coordinator == self.node_id {
            let version = DESCRIBE_GROUPS_VERSION;
            let context = GroupRequestContext { version, ..Default::default() };
            let shard = self.groups.of_key(ELECTION_GROUP).await?;
            let reply = shard.call(GroupRequest::Describe(context, ELECTION_GROUP.into())).await?;
            DescribeGroupsGroup::try_from(reply).ok()
        } else {
            let groups = vec![ELECTION_GROUP.into()];
            let request = DescribeGroupsRequest { groups, include_authorized_operations: false };
            let response = self.queries.send(coordinator, &request, DESCRIBE_GROUPS_VERSION).await;
            response.and_then(|mut response| response.groups.pop())
        };
        let group = group.ok_or(ErrorCode::COORDINATOR_NOT_AVAILABLE)?;
        match group.error_code {
            ErrorCode::NONE | ErrorCode::GROUP_ID_NOT_FOUND => Ok(group),
            code => Err(code),
        }
    }
}
