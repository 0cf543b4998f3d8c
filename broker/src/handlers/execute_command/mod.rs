//! ExecuteCommand (24002), version 0: routes, authorizes and audits operators' commands. What a
//! command does is up to its feature.

mod alter_jobs;
mod skip_damaged;

use std::sync::Arc;

use milena_cluster::controller::ControllerError;
use milena_protocol::api::ApiKey;
use milena_protocol::api::execute_command::{ExecuteCommandRequest, ExecuteCommandResponse};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_reports::command::Command;
use milena_reports::command::legacy::{self, LegacyRequest};
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};

use crate::broker::Broker;
use crate::request_steps::forward::try_forward;
use crate::request_steps::{client_change, groups, resolve};
use crate::services::backup::restore_topic;
use crate::services::{balancer, ca, mirror};

/// Executes a command here, or forwards it to the active controller.
pub async fn handle(
    broker: Arc<Broker>,
    mut context: RequestContext,
    request: ExecuteCommandRequest,
) -> ExecuteCommandResponse {
    let Some(command) = Command::from_json(&request.command) else {
        return malformed("the command is malformed, or needs a later release of Milena");
    };
    if matches!(command, Command::RestoreTopic(_)) {
        // The audit log has all new topics under one API.
        context.api = ApiKey::CreateTopics;
    }
    if command.broker().is_none() {
        let forwarded = match try_forward(&broker, &context, &request).await {
            Err(ErrorCode::UNSUPPORTED_VERSION) => {
                forward_legacy(&broker, &context, &command).await
            }
            forwarded => forwarded,
        };
        if let Ok(response) = forwarded {
            return response;
        }
    }
    execute(&broker, &context, command, false).await
}

/// Forwards a command to an active controller that does not have this API.
async fn forward_legacy(
    broker: &Broker,
    context: &RequestContext,
    command: &Command,
) -> Result<ExecuteCommandResponse, ErrorCode> {
    let in_version = |version| RequestContext { version, ..context.clone() };
    match LegacyRequest::of(command).ok_or(ErrorCode::UNSUPPORTED_VERSION)? {
        LegacyRequest::Setting(request) => {
            try_forward(broker, &in_version(1), &request).await.map(legacy::setting_result)
        }
        LegacyRequest::Topic(request) => {
            try_forward(broker, &in_version(7), &request).await.map(legacy::topic_result)
        }
    }
}

pub(super) fn malformed(message: &str) -> ExecuteCommandResponse {
    let (error_code, error_message) = (ErrorCode::INVALID_REQUEST, Some(message.into()));
    ExecuteCommandResponse { error_code, error_message, ..Default::default() }
}

/// Authorizes, executes and audits a command on this node, whichever request has carried it.
pub(super) async fn execute(
    broker: &Arc<Broker>,
    context: &RequestContext,
    command: Command,
    validate_only: bool,
) -> ExecuteCommandResponse {
    let (broker, context) = (broker.clone(), context.clone());
    let executed = client_change::to_its_end(async move {
        let mut response = ExecuteCommandResponse::default();
        if let Err(error) = run(&broker, &context, command, validate_only, &mut response).await {
            response.error_code = error.code;
            response.error_message = Some(error.message.into());
        }
        response
    });
    let error_code = ErrorCode::UNKNOWN_SERVER_ERROR;
    executed.await.unwrap_or(ExecuteCommandResponse { error_code, ..Default::default() })
}

async fn run(
    broker: &Broker,
    context: &RequestContext,
    command: Command,
    validate_only: bool,
    response: &mut ExecuteCommandResponse,
) -> Result<(), ControllerError> {
    authorize(broker, context, &command)?;
    let change = match command {
        Command::Balance(_) | Command::Ca(_) if validate_only => None,
        Command::Balance(command) => Some(balancer::execute(&broker.balancer, command).await?),
        Command::Ca(command) => ca::execute(broker, context, command).await?,
        Command::Mirror(command) => {
            Some(mirror::execute(&broker.controllers.local, &broker.cluster_id, command).await?)
        }
        Command::LinkStep(step) => mirror::apply_step(&broker.controllers.local, step).await?,
        Command::SkipDamaged(command) => skip_damaged::execute(broker, &command, validate_only)?,
        Command::AlterJobs(command) => {
            response.records = Box::pin(alter_jobs::execute(broker, context, &command)).await?;
            None
        }
        Command::RestoreTopic(command) => {
            return restore_topic::execute(broker, context, command, validate_only, response).await;
        }
    };
    if let Some(change) = change {
        broker.security.audit.changed(context.origin(), change);
    }
    Ok(())
}

fn authorize(
    broker: &Broker,
    context: &RequestContext,
    command: &Command,
) -> Result<(), ErrorCode> {
    // The command may have waited for an active controller while its credential was revoked.
    if context.peer.session.as_ref().is_some_and(|session| session.end().is_some()) {
        return Err(ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    }
    let (authorizer, origin) = (&broker.security.authorizer, context.origin());
    let alter_cluster = |denied| {
        let is_allowed = authorizer.allows(origin, AclOperation::Alter, AclResource::Cluster);
        is_allowed.then_some(()).ok_or(denied)
    };
    match command {
        // As for reassigning partitions, or adding a voter.
        Command::Balance(_) | Command::Ca(_) => {
            alter_cluster(ErrorCode::CLUSTER_AUTHORIZATION_FAILED)
        }
        Command::Mirror(command) => {
            alter_cluster(ErrorCode::CLUSTER_AUTHORIZATION_FAILED)?;
            let deleted = mirror::deleted_topics(&broker.metadata.image(), command);
            let may_delete =
                |name: &Text| resolve::check(broker, context, AclOperation::Delete, name);
            deleted.iter().try_for_each(may_delete)
        }
        Command::LinkStep(_) => {
            let is_node =
                authorizer.allows(origin, AclOperation::ClusterAction, AclResource::Cluster);
            is_node.then_some(()).ok_or(ErrorCode::CLUSTER_AUTHORIZATION_FAILED)
        }
        // As for DeleteRecords.
        Command::SkipDamaged(skip) => {
            resolve::check(broker, context, AclOperation::Delete, &skip.topic)
        }
        // As for DeleteShareGroupOffsets, so the permissions of a worker are not enough.
        Command::AlterJobs(jobs) => {
            groups::check(broker, context, AclOperation::Delete, &jobs.group)?;
            resolve::check(broker, context, AclOperation::Read, &jobs.topic)
        }
        Command::RestoreTopic(restore) => {
            if !authorizer.sees(origin.requester, AclOperation::Create, AclResource::Cluster) {
                resolve::check(broker, context, AclOperation::Create, &restore.name)?;
            }
            // Permission to create a name must not reveal the records of its previous owner.
            alter_cluster(ErrorCode::TOPIC_AUTHORIZATION_FAILED)
        }
    }
}
