//! The tagged fields of BrokerHeartbeat (63) that carry a broker's report.

use milena_protocol::api::node_heartbeat::BrokerHeartbeatRequest;

use crate::eligibility::{BrokerReport, ReplicaCondition};
use crate::liveness::DegradedDirectory;

impl BrokerReport {
    pub(super) fn in_request(request: &BrokerHeartbeatRequest) -> Self {
        Self {
            low: request.low_log_dirs.clone(),
            full: request.full_log_dirs.clone(),
            degraded: request.degraded_log_dirs.iter().map(DegradedDirectory::from_wire).collect(),
            logs: Default::default(),
            any_log: request.has_unsynced_replacement.then_some(ReplicaCondition::Unconfirmed),
        }
    }

    /// A heartbeat with only the fields of this report.
    pub(super) fn to_request(&self) -> BrokerHeartbeatRequest {
        BrokerHeartbeatRequest {
            low_log_dirs: self.low.clone(),
            full_log_dirs: self.full.clone(),
            degraded_log_dirs: self.degraded.iter().map(DegradedDirectory::to_wire).collect(),
            has_unsynced_replacement: self.any_log.is_some(),
            ..Default::default()
        }
    }
}
