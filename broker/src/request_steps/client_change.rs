//! Changes requested by clients. All of them pass through here, so that each is audited, and
//! none makes the metadata outgrow the memory of a node.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use milena_cluster::client_state::ClientState;
use milena_cluster::controller::{Controller, ControllerDecision, ControllerError};
use milena_cluster::metadata::image::ConfigResource;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Timestamp;
use milena_protocol::metadata_record::MetadataRecord;
use milena_runtime::limits::state_budget::{Origin, StateBudget};
use milena_runtime::request::RequestContext;
use milena_runtime::security::audit::{AuditLog, AuditedChange, changes_in};
use milena_runtime::system::erased::Erased;
use milena_runtime::system::tasks;
use milena_runtime::telemetry::otlp::stages;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::broker::Broker;
use crate::controller::{DecisionContext, ErasedDecision, erase_decision};

/// How long the response to a group config change waits for all brokers to learn of it.
const GROUP_CHANGE_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs a decision on the active controller for a client. Returns once it is committed and has
/// taken effect on this node's broker.
///
/// # Errors
/// POLICY_VIOLATION if a node has no memory for it; nothing is changed then. Only that error has a
/// message.
pub async fn decide<A: Send + 'static>(
    broker: &Broker,
    context: &RequestContext,
    decide: impl FnOnce(&Controller, Timestamp) -> ControllerDecision<A> + Send + 'static,
) -> Result<A, ControllerError> {
    let budget = Arc::clone(broker.state_budgets.of(ClientState::Metadata));
    let client = context.clone();
    let decided = decide_with(broker, context, move |it| {
        let ControllerDecision { records, response } = decide(it.controller, it.now.wall);
        match admit(&budget, &Origin::of(&client), it.controller, &records) {
            Ok(()) => ControllerDecision { records, response: Ok(response) },
            Err(error) => ControllerDecision { records: Vec::new(), response: Err(error) },
        }
    });
    decided.await.map_err(|code| ControllerError::new(code, ""))?
}

/// Counts the growth of the metadata for `origin`, if every node has the memory for it.
pub(super) fn admit(
    budget: &StateBudget,
    origin: &dyn Display,
    controller: &Controller,
    records: &[MetadataRecord],
) -> Result<(), ControllerError> {
    let Some(growth) = controller.tightest_growth(records, budget.level().limit_bytes) else {
        return Ok(());
    };
    // An operator who has created topics must still be able to stop another client.
    let has_partitions = records.iter().any(|it| matches!(it, MetadataRecord::Partition(_)));
    let what = if has_partitions { "topics" } else { "settings, ACLs, users or tokens" };
    let (origin, node) = (format!("{origin} ({what})"), growth.node);
    budget.admit_at(growth.level, &origin, growth.bytes).map_err(|refusal| {
        let message = format!("Node {node} cannot hold this change. {refusal}");
        // The health check of a broker cannot name the origin, which only the controller knows.
        if budget.rejections().is_power_of_two() {
            warn!(?origin, reason = %message, "rejected a change of the metadata");
        }
        ControllerError::new(ErrorCode::POLICY_VIOLATION, message)
    })
}

/// The message of an error from [`decide`], if it has one.
pub fn message_of(error: &ControllerError) -> Option<String> {
    (!error.message.is_empty()).then(|| error.message.clone())
}

/// As [`decide`], for the operator's decisions about existing partitions and nodes. They get the
/// brokers' sessions, and pass whatever memory they take.
pub async fn decide_with<A: Send + 'static>(
    broker: &Broker,
    context: &RequestContext,
    decide: impl FnOnce(DecisionContext<'_>) -> ControllerDecision<A> + Send + 'static,
) -> Result<A, ErrorCode> {
    decide_and_audit(broker, context, erase_decision(decide)).await.map(Erased::into_inner)
}

async fn decide_and_audit(
    broker: &Broker,
    context: &RequestContext,
    decide: ErasedDecision,
) -> Result<Erased, ErrorCode> {
    // The request may have waited for an active controller while its credential was revoked.
    if context.peer.session.as_ref().is_some_and(|session| session.end().is_some()) {
        return Err(ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    }
    let (controller, audit) = (broker.controllers.local.clone(), broker.security.audit.clone());
    let metadata = broker.metadata.clone();
    let context = context.clone();
    let (propose, mut proposed) = oneshot::channel();
    let decide = |authority: DecisionContext<'_>| {
        let image = authority.controller.image();
        let ControllerDecision { records, response } = decide(authority);
        let _ = propose.send(changes_in(image, &records));
        let response = (response, records.iter().any(is_about_group));
        ControllerDecision { records, response }
    };
    to_its_end(async move {
        let decided = controller.call_with(decide).await;
        let changes = proposed.try_recv().unwrap_or_default();
        audit_outcome(&audit, &context, changes, decided.as_ref().err().copied());
        let (response, is_about_group) = decided?;
        if is_about_group {
            // A member that joins right after the response may connect to any broker.
            let known = metadata.image().offset().plus(1);
            controller.known_to_all(known, GROUP_CHANGE_TIMEOUT).await;
        }
        Ok(response)
    })
    .await
    .unwrap_or(Err(ErrorCode::UNKNOWN_SERVER_ERROR))
}

/// Audits the changes that this node has proposed to the quorum, unless `error` rules them out.
/// After a timeout or a change of leader, they may still be committed.
pub fn audit_outcome(
    audit: &AuditLog,
    context: &RequestContext,
    changes: Vec<AuditedChange>,
    error: Option<ErrorCode>,
) {
    let prefix = match error {
        None | Some(ErrorCode::NONE) => "",
        Some(
            ErrorCode::NOT_CONTROLLER
            | ErrorCode::NOT_LEADER_OR_FOLLOWER
            | ErrorCode::REQUEST_TIMED_OUT,
        ) => "possibly ",
        Some(_) => return,
    };
    for AuditedChange { resource, change } in changes {
        let change = AuditedChange { resource, change: format!("{prefix}{change}") };
        audit.changed(context.origin(), change);
    }
}

fn is_about_group(record: &MetadataRecord) -> bool {
    let MetadataRecord::Config(change) = record else { return false };
    change.resource_type == ConfigResource::GROUP
}

/// Runs a change in its own task, so that it is audited even if the client disconnects before the
/// response. Returns `None` if the node is shutting down.
pub async fn to_its_end<T: Send + 'static>(
    change: impl Future<Output = T> + Send + 'static,
) -> Option<T> {
    spawn_change(Box::pin(change.map(Erased::new))).await.ok().map(Erased::into_inner)
}

fn spawn_change(change: BoxFuture<'static, Erased>) -> JoinHandle<Erased> {
    tasks::spawn(stages::carry(change))
}
