//! Enforces the caller's produce and fetch quotas. A remote broker sees this node as its client, so
//! usage is counted here.

use milena_broker::admission::ClientQuota;
use milena_cluster::quota::QuotaKind;
use milena_protocol::api::fetch::FetchRequest;

use crate::context::request_context::HttpRequestContext;

impl HttpRequestContext {
    /// Waits until the caller is within its quota. Returns the quota, for charging the next
    /// operation, or `None` if the caller has none.
    pub async fn within_quota(&self, kind: QuotaKind) -> Option<ClientQuota> {
        let quotas = self.broker.limits.quotas();
        if !quotas.are_limited(kind) {
            return None;
        }
        let quota = quotas.find(kind, &self.context::<FetchRequest>())?;
        let wait = quota.wait();
        if !wait.is_zero() {
            tokio::time::sleep(wait).await;
        }
        Some(quota)
    }
}
