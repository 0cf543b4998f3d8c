//! ExecuteCommand (24002), version 0: routes, authorizes and audits operators' commands. What a
//! command does is up to its feature.

mod alter_jobs;
mod skip_damaged;
mod validate;

use std::sync::Arc;

use milena_cluster::controller::{Controller, ControllerError};
use milena_cluster::previous_password::current_keys;
use milena_cluster::tier::RestoreRequest;
use milena_protocol::api::ApiKey;
use milena_protocol::api::execute_command::{ExecuteCommandRequest, ExecuteCommandResponse};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_reports::command::{Command, RestoreTopic};
use milena_runtime::request::RequestContext;
use milena_runtime::security::audit::{self, AuditedChange};
use milena_runtime::security::{AclOperation, AclResource, AclResourceType};
use milena_runtime::system::entropy::new_uuid;

use crate::broker::Broker;
use crate::request_steps::forward::try_forward;
use crate::request_steps::{client_change, groups, resolve, sign_out};
use crate::services::backup::restore_topic;
use crate::services::{balancer, ca, mirror};

/// A command is parsed before it is authorized.
const MAX_COMMAND_BYTES: usize = 1 << 20;

/// Executes a command here, or forwards it to the active controller.
pub async fn handle(
    broker: Arc<Broker>,
    mut context: RequestContext,
    request: ExecuteCommandRequest,
) -> ExecuteCommandResponse {
    let is_too_large = request.command.len() > MAX_COMMAND_BYTES;
    let json = str::from_utf8(&request.command).ok().filter(|_| !is_too_large);
    let Some(command) = json.and_then(Command::from_json) else {
        let message = match is_too_large {
            true => "the command has more than 1 MiB; split it into several",
            false => "the command is malformed, or needs a later release of Milena",
        };
        let (error_code, error_message) = (ErrorCode::INVALID_REQUEST, Some(message.into()));
        return ExecuteCommandResponse { error_code, error_message, ..Default::default() };
    };
    if matches!(command, Command::RestoreTopic(_) | Command::CopyTopic(_)) {
        // The audit log has all new topics under one API.
        context.api = ApiKey::CreateTopics;
    }
    if command.broker().is_none()
        && let Ok(response) = try_forward(&broker, &context, &request).await
    {
        return response;
    }
    let executed = client_change::to_its_end(async move {
        let mut response = ExecuteCommandResponse::default();
        if let Err(error) = run(&broker, &context, command, &mut response).await {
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
    response: &mut ExecuteCommandResponse,
) -> Result<(), ControllerError> {
    authorize(broker, context, &command)?;
    let change = match command {
        Command::Balance(command) => Some(balancer::execute(&broker.balancer, command).await?),
        Command::Ca(command) => ca::execute(broker, context, command).await?,
        Command::Mirror(command) => {
            Some(mirror::execute(&broker.controllers.local, &broker.cluster_id, command).await?)
        }
        Command::LinkStep(step) => mirror::apply_step(&broker.controllers.local, step).await?,
        Command::StoreSettings(settings) => {
            broker.controllers.local.call(move |it, _| it.store_file_settings(&settings)).await?;
            None
        }
        Command::Purge(request) => {
            let resource = audit::resource(AclResourceType::Topic, &request.topic);
            let begun = broker.controllers.local.call(move |it, _| it.begin_purge(request));
            response.records = begun.await??;
            Some(AuditedChange::new(resource, "purge of removed records requested".to_owned()))
        }
        Command::Teams(changes) => {
            let first_id = new_uuid();
            client_change::decide(broker, context, move |it, _| it.alter_teams(changes, first_id))
                .await??;
            None
        }
        Command::Validate(command) => return validate::command(broker, *command).await,
        Command::ValidateAcls(request) => return validate::acls(broker, context, request).await,
        Command::ReadSalts(user) => {
            let mut keys = current_keys(&broker.metadata.image(), &user);
            keys.iter_mut().for_each(|it| (it.stored_key, it.server_key) = Default::default());
            response.result = serde_json::to_vec(&keys).unwrap_or_default().into();
            None
        }
        Command::RotatePassword(rotation) => {
            let rotate = move |it: &Controller, now| it.rotate_password(now, &rotation);
            response.records = client_change::decide(broker, context, rotate).await??.0;
            None
        }
        Command::SignOut(request) => {
            sign_out::decide(broker, request).await?;
            None
        }
        Command::StoreEndpoints(endpoints) => {
            broker.controllers.local.call(move |it, _| it.store_endpoints(&endpoints)).await??;
            None
        }
        Command::CheckCertificate(check) => {
            let config = broker.listeners.config();
            let checked = config.check_peer_certificate(check.is_of_controller, &check.chain);
            checked.map_err(|why| ControllerError::new(ErrorCode::INVALID_CONFIG, why))?;
            None
        }
        Command::NoteFills(fills) => {
            broker.controllers.local.call(move |it, _| it.note_fills(&fills)).await?;
            None
        }
        Command::EndPurge { topic, number } => {
            broker.controllers.local.call(move |it, _| it.end_purge(&topic, number)).await?;
            None
        }
        Command::SkipDamaged(command) => Some(skip_damaged::execute(broker, &command)?),
        Command::AlterJobs(command) => {
            response.records = Box::pin(alter_jobs::execute(broker, context, &command)).await?;
            None
        }
        Command::RestoreTopic(RestoreTopic { name, id }) => {
            let request = RestoreRequest { target: name.clone(), name, id, until_ms: None };
            restore_topic::execute(broker, context, request, response).await?
        }
        Command::CopyTopic(request) => {
            restore_topic::execute(broker, context, request, response).await?
        }
        Command::CancelRestore(target) => Some(restore_topic::cancel(broker, target).await?),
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
    let undo = |topics: &[&str], denied| {
        let (ownership, image) = (authorizer.ownership(origin.requester), broker.metadata.image());
        match topics.iter().all(|topic| ownership.may_undo(&image, topic)) {
            true => Ok(()),
            false => alter_cluster(denied),
        }
    };
    match command {
        Command::Validate(command) => authorize(broker, context, command),
        // It depends on the ACLs, and is checked with them.
        Command::ValidateAcls(_) => Ok(()),
        // As for reassigning partitions, adding a voter, or changing ACLs or passwords.
        Command::Balance(_)
        | Command::Ca(_)
        | Command::Teams(_)
        | Command::ReadSalts(_)
        | Command::RotatePassword(_) => alter_cluster(ErrorCode::CLUSTER_AUTHORIZATION_FAILED),
        Command::CancelRestore(target) => undo(&[target], ErrorCode::CLUSTER_AUTHORIZATION_FAILED),
        Command::Mirror(command) => {
            alter_cluster(ErrorCode::CLUSTER_AUTHORIZATION_FAILED)?;
            let deleted = mirror::deleted_topics(&broker.metadata.image(), command);
            let may_delete =
                |name: &Text| resolve::check(broker, context, AclOperation::Delete, name);
            deleted.iter().try_for_each(may_delete)
        }
        Command::LinkStep(_)
        | Command::StoreSettings(_)
        | Command::StoreEndpoints(_)
        | Command::CheckCertificate(_)
        | Command::SignOut(_)
        | Command::EndPurge { .. }
        | Command::NoteFills(_) => {
            let is_node =
                authorizer.allows(origin, AclOperation::ClusterAction, AclResource::Cluster);
            is_node.then_some(()).ok_or(ErrorCode::CLUSTER_AUTHORIZATION_FAILED)
        }
        // As for DeleteRecords.
        Command::SkipDamaged(skip) => {
            resolve::check(broker, context, AclOperation::Delete, &skip.topic)
        }
        // It ends the undo of removals, and reaches the records of the name's previous owners.
        Command::Purge(request) => {
            resolve::check(broker, context, AclOperation::Delete, &request.topic)?;
            undo(&[&request.topic], ErrorCode::CLUSTER_AUTHORIZATION_FAILED)
        }
        // As for DeleteShareGroupOffsets, so the permissions of a worker are not enough.
        Command::AlterJobs(jobs) => {
            groups::check(broker, context, AclOperation::Delete, &jobs.group)?;
            resolve::check(broker, context, AclOperation::Read, &jobs.topic)
        }
        Command::RestoreTopic(RestoreTopic { name: name @ source, .. })
        | Command::CopyTopic(RestoreRequest { target: name, name: source, .. }) => {
            if !authorizer.sees(origin.requester, AclOperation::Create, AclResource::Cluster) {
                resolve::check(broker, context, AclOperation::Create, name)?;
            }
            if source != name {
                resolve::check(broker, context, AclOperation::Read, source)?;
            }
            // Permission to create a name must not reveal the records of its previous owner.
            undo(&[source, name], ErrorCode::TOPIC_AUTHORIZATION_FAILED)
        }
    }
}
