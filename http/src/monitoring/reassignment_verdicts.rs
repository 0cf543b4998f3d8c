//! The active controller's verdicts on reassignments. Callers need DESCRIBE on the cluster.

use std::sync::Arc;
use std::time::Duration;

use milena_admin::reassignment::{ClusterSnapshot, ControllerVerdicts};
use milena_protocol::ids::NodeId;

use crate::context::request_context::HttpRequestContext;

/// A plan has lasting effects, so it waits longer for the controller than a page does.
const PLAN_TIMEOUT: Duration = Duration::from_secs(1);

impl HttpRequestContext {
    /// Returns the cluster's state for a plan, with the brokers to avoid as far as they are known.
    pub async fn placement_snapshot(&self) -> ClusterSnapshot {
        let avoided = self.controller_verdicts(PLAN_TIMEOUT).await.avoided.clone();
        ClusterSnapshot { avoided, ..ClusterSnapshot::of(&self.broker.metadata.image_owned()) }
    }

    /// Returns the latest verdicts, which are empty if the controller does not respond.
    pub(super) async fn controller_verdicts(&self, max_wait: Duration) -> Arc<ControllerVerdicts> {
        let (cache, admin) = (&self.nodes.verdicts, self.admin());
        let verdicts = cache.refresh(NodeId::NONE, max_wait, &admin, |admin, _| async move {
            ControllerVerdicts::query(&admin).await
        });
        verdicts.await.current().unwrap_or_default()
    }
}
