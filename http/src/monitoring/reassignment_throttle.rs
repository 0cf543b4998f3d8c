//! The replication throttle that the console sets for an operator's reassignments. This node
//! removes it when none is left. If the node stops first, the throttle stays, and the page says so.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use milena_admin::reassignment::{
    ClusterSnapshot, PlannedMove, RATE_KEYS, REPLICA_LIST_KEYS, ReplicationThrottle, remove_limits,
    set_rates,
};
use milena_broker::access::{AclOperation, AclResource};
use milena_broker::api::PeerPurpose;
use milena_client::ClientError;
use milena_client::admin::{Admin, Resource};
use milena_cluster::metadata::image::{ConfigResource, MetadataImage};
use milena_protocol::api::ApiKey;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_reports::health::ProblemKind;
use milena_runtime::system::tasks;
use milena_runtime::telemetry::problems::{self, ProblemSource};
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The throttle set from this node's console, if any. Clones share it.
#[derive(Clone, Default)]
pub struct ConsoleThrottle(Arc<Mutex<Option<AppliedThrottle>>>);

/// Exclusive access to the throttle, which does not expire meanwhile.
pub struct LockedThrottle<'a> {
    applied: OwnedMutexGuard<Option<AppliedThrottle>>,
    caller: &'a HttpRequestContext,
    /// Makes its changes as the caller.
    pub admin: Admin,
}

/// A throttle is extended and removed as the user who set it.
struct AppliedThrottle {
    throttle: ReplicationThrottle,
    owner: HttpRequestContext,
    admin: Admin,
    /// Whether it was extended since the last check, to moves that this node may not know yet.
    is_extended: bool,
}

impl ConsoleThrottle {
    pub async fn lock<'a>(
        &self,
        caller: &'a HttpRequestContext,
    ) -> Result<LockedThrottle<'a>, Failure> {
        let client = caller.client(PeerPurpose::HttpAdministration).await;
        let admin = Admin::new(client.map_err(|error| caller.redacted_failure(&error))?);
        Ok(LockedThrottle { applied: self.0.clone().lock_owned().await, caller, admin })
    }

    async fn remove_when_idle(self, source: Arc<ProblemSource>) {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let mut applied = self.0.lock().await;
            let Some(AppliedThrottle { throttle, owner, admin, is_extended }) = &mut *applied
            else {
                return;
            };
            if std::mem::take(is_extended) {
                continue;
            }
            if owner.broker.metadata.image().reassignments().next().is_some() {
                source.report(Vec::new());
                continue;
            }
            match throttle.restore(admin).await {
                Ok(()) => {
                    *applied = None;
                    return;
                }
                Err(error) => source.report(vec![removal_failure(&error)]),
            }
        }
    }
}

impl LockedThrottle<'_> {
    /// Sets the bytes per second that each broker sends and receives for reassignments. A throttle
    /// that someone else has set is updated, and left for them to remove.
    pub async fn set_rate(&mut self, rate: i64) -> Result<(), Failure> {
        let (caller, admin) = (self.caller, &self.admin);
        let failure = |error| caller.redacted_failure(&error);
        if let Some(applied) = &mut *self.applied {
            return applied.throttle.change_rate(admin, rate).await.map_err(failure);
        }
        let image = caller.broker.metadata.image_owned();
        if !broker_rates(&image).is_empty() {
            for node in caller.live_brokers() {
                set_rates(admin, node, rate).await.map_err(failure)?;
            }
            return Ok(());
        }
        let (mut throttle, cluster) = (ReplicationThrottle::new(rate), ClusterSnapshot::of(&image));
        let moves = cluster.ongoing_moves();
        check_permissions(caller, &moves)?;
        if let Err(error) = throttle.apply(admin, &moves, &cluster).await {
            // What was set before the failure would stay.
            let _ = throttle.restore(admin).await;
            return Err(failure(error));
        }
        let (owner, admin) = (caller.clone(), admin.clone());
        *self.applied = Some(AppliedThrottle { throttle, owner, admin, is_extended: true });
        let shared = ConsoleThrottle(OwnedMutexGuard::mutex(&self.applied).clone());
        let board = &caller.broker.metrics.observed.problems;
        let source = board.source(ProblemKind::FailingAuxiliaryJob, "throttle removal");
        tasks::spawn(shared.remove_when_idle(source));
        Ok(())
    }

    /// Checks that the throttle, if there is one, can be extended to these moves. The caller takes
    /// it over from an owner who lacks the permissions.
    pub fn authorize(&mut self, moves: &[PlannedMove]) -> Result<(), Failure> {
        let Some(AppliedThrottle { owner, admin, .. }) = &mut *self.applied else { return Ok(()) };
        if !throttled_resources(moves).all(|it| owner.may(AclOperation::AlterConfigs, it)) {
            check_permissions(self.caller, moves)?;
            (*owner, *admin) = (self.caller.clone(), self.admin.clone());
        }
        Ok(())
    }

    /// Applies the throttle, if there is one, to moves that are about to start.
    pub async fn extend(
        &mut self,
        moves: &[PlannedMove],
        cluster: &ClusterSnapshot,
    ) -> Result<(), Failure> {
        self.authorize(moves)?;
        let Some(applied) = &mut *self.applied else { return Ok(()) };
        applied.is_extended = true;
        let outcome = applied.throttle.apply(&applied.admin, moves, cluster).await;
        outcome.map_err(|error| self.caller.redacted_failure(&error))
    }

    pub async fn remove(&mut self) -> Result<(), Failure> {
        let (caller, admin) = (self.caller, &self.admin);
        let failure = |error| caller.redacted_failure(&error);
        if let Some(applied) = &*self.applied {
            applied.throttle.restore(admin).await.map_err(failure)?;
            *self.applied = None;
            return Ok(());
        }
        let image = caller.broker.metadata.image_owned();
        for node in broker_rates(&image).into_keys() {
            remove_limits(admin, &Resource::Broker(node)).await.map_err(failure)?;
        }
        for name in image.topics().map(|topic| topic.name()) {
            let is_set = |key| image.config_entry(ConfigResource::TOPIC, name, key).is_some();
            if REPLICA_LIST_KEYS.into_iter().any(is_set) {
                remove_limits(admin, &Resource::Topic(name.to_string())).await.map_err(failure)?;
            }
        }
        Ok(())
    }
}

/// Leaves out the error's message, which may name a topic or a user.
fn removal_failure(error: &ClientError) -> problems::Failure {
    let code = error.code().unwrap_or(ErrorCode::BROKER_NOT_AVAILABLE);
    let cause = format!("{code}; remove the reassignment throttle in this node's console");
    let failure = problems::Failure::new(&cause);
    let denials = [ErrorCode::TOPIC_AUTHORIZATION_FAILED, ErrorCode::CLUSTER_AUTHORIZATION_FAILED];
    if denials.contains(&code) { failure.permanent() } else { failure }
}

/// A throttle that has recorded a denied topic could never be removed from it.
fn check_permissions(caller: &HttpRequestContext, moves: &[PlannedMove]) -> Result<(), Failure> {
    for resource in throttled_resources(moves) {
        let permission = (AclOperation::AlterConfigs, resource);
        caller.check(ApiKey::IncrementalAlterConfigs, permission).map_err(|denial| {
            Failure::forbidden(caller.visibility().redact(&denial.into_body().message))
        })?;
    }
    Ok(())
}

fn throttled_resources(moves: &[PlannedMove]) -> impl Iterator<Item = AclResource<'_>> {
    moves.iter().map(|it| AclResource::Topic(&it.id.topic)).chain([AclResource::Cluster])
}

/// Returns each broker's throttle in bytes per second: the lower of its send and receive rates.
pub fn broker_rates(image: &MetadataImage) -> BTreeMap<NodeId, i64> {
    let rate = |node: NodeId| {
        let overrides = image.config(&ConfigResource::broker(node.to_string().into()))?;
        RATE_KEYS.iter().filter_map(|key| overrides.get(*key)?.parse::<i64>().ok()).min()
    };
    image.brokers().filter_map(|broker| Some((broker.id, rate(broker.id)?))).collect()
}
