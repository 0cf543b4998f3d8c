//! Ends the share sessions of a closed connection. Only a crash costs their records an attempt.

use std::sync::Arc;
use std::time::Duration;

use milena_coordinators::group::GroupRequest;
use milena_protocol::api::share_group_describe::{
    ShareGroupDescribeGroup, ShareGroupDescribeRequest,
};
use milena_protocol::codec::Text;
use tokio::time::timeout;

use crate::broker::Broker;
use crate::request_steps::groups;

/// How long the records wait for the group's coordinator. The member then counts as crashed.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(1);

/// `is_sent_away` says that this node has closed the connection through no fault of the client.
pub(super) async fn end_sessions(broker: Arc<Broker>, connection: u64, is_sent_away: bool) {
    for member in broker.share.sessions.members_on(connection) {
        // A member that has crashed stays in its group until its session timeout.
        let is_orderly = is_sent_away || {
            let group = timeout(DESCRIBE_TIMEOUT, describe(&broker, &member.group)).await;
            let group = group.ok().flatten().filter(|group| group.error_code.is_none());
            group.is_some_and(|group| group.members.iter().all(|it| it.member_id != member.id))
        };
        broker.share.sessions.disconnected(&member, connection, is_orderly);
    }
}

async fn describe(broker: &Broker, group: &Text) -> Option<ShareGroupDescribeGroup> {
    let coordinator = broker.coordinators.groups.leader_of(group)?;
    if coordinator == broker.node_id {
        let request = GroupRequest::ShareDescribe(group.clone());
        return groups::call_group_coordinator(broker, group, request).await.ok();
    }
    let request =
        ShareGroupDescribeRequest { group_ids: vec![group.clone()], ..Default::default() };
    broker.peers.questions.send(coordinator, &request, 1).await?.groups.pop()
}
