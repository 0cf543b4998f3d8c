//! Requests of a node with a degraded disk. Its controller thread may be blocked, and then neither
//! sends anything nor learns of a new leader.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::quorum::EndQuorumEpochRequest;
use milena_cluster::wire::WireMessage;
use milena_protocol::api::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_runtime::system::tasks;
use tokio::time::timeout;

use super::{ActiveController, listener_address};
use crate::controller::handle::QuorumView;

/// How long each voter has to respond to a heartbeat.
const VOTER_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the controller thread has to resign by itself.
const RESIGN_TIMEOUT: Duration = Duration::from_millis(50);

impl ActiveController {
    /// Offers a heartbeat to each voter, until the active controller takes it.
    ///
    /// # Errors
    /// NOT_CONTROLLER if none did.
    pub async fn heartbeat_to_any_voter(
        &self,
        request: BrokerHeartbeatRequest,
    ) -> Result<BrokerHeartbeatResponse, ErrorCode> {
        let view = self.local.quorum();
        if view.members.is_empty() {
            return self.decided(request).await;
        }
        let has_resigned = *self.local.disks().resigned_in.lock() == Some(view.epoch);
        if view.is_leading
            && !has_resigned
            && let Ok(Ok(response)) = timeout(VOTER_TIMEOUT, self.decided(request.clone())).await
        {
            return Ok(response);
        }
        let connected = self.connection.lock().await.as_ref().map(|(node, _)| *node);
        let mut candidates = other_voters(&view, self.local.node());
        candidates.sort_by_key(|it| (Some(it.leader) != connected, it.leader != view.leader));
        for candidate in candidates {
            let exchange =
                async { self.connection(&candidate).await.ok()?.ask(&request).await.ok() };
            if let Ok(Some(response)) = timeout(VOTER_TIMEOUT, exchange).await
                && response.error_code != ErrorCode::NOT_CONTROLLER
            {
                return Ok(response);
            }
        }
        Err(ErrorCode::NOT_CONTROLLER)
    }

    /// Resigns as leader of the epoch in `view`. If the thread is blocked, this notifies the voters
    /// in its place. That is as safe as their fetch timeout, which starts the same election later.
    pub async fn hand_over(&self, view: &QuorumView) {
        *self.local.disks().resigned_in.lock() = Some(view.epoch);
        self.local.resign(RESIGN_TIMEOUT).await;
        if !self.local.is_active() {
            return;
        }
        let leader = self.local.node();
        let preferred = view.members.iter().map(|it| it.key).filter(|it| it.id != leader).collect();
        let notice = EndQuorumEpochRequest { leader, epoch: view.epoch, preferred };
        let request = Arc::new(notice.to_api_request(&self.link));
        for voter in other_voters(view, leader) {
            let address = listener_address(&voter.leader_endpoints, &self.link.listener);
            let (dialer, request) = (self.dialer.clone(), Arc::clone(&request));
            tasks::spawn(async move {
                if let Some(address) = address
                    && let Ok(connection) = dialer.dial(&address).await
                {
                    let _ = connection.ask(&*request).await;
                }
            });
        }
    }
}

/// Returns for each other voter the view in which it leads.
fn other_voters(view: &QuorumView, node: NodeId) -> Vec<QuorumView> {
    let others = view.members.iter().filter(|voter| voter.key.id != node);
    let views = others.map(|voter| QuorumView {
        leader: voter.key.id,
        leader_endpoints: view.moved.get(&voter.key.id).unwrap_or(&voter.endpoints).clone(),
        ..QuorumView::unknown()
    });
    views.collect()
}
