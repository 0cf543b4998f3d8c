//! AlterUserScramCredentials (51), version 0: sets and removes SCRAM credentials (KIP-554).

use std::collections::BTreeSet;
use std::sync::Arc;

use milena_auth::sasl::scram::{ScramCredential, ScramMechanism};
use milena_cluster::controller::ControllerError;
use milena_cluster::controller::scram::CredentialChange;
use milena_protocol::api::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    AlterUserScramCredentialsResult, AlterUserScramCredentialsUpsertion,
};
use milena_protocol::codec::{SecretBytes, Text};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::metadata_record::{
    RemoveUserScramCredentialRecord, UserScramCredentialRecord,
};
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource, Principal};

use crate::broker::Broker;
use crate::request_steps::{client_change, forward};

/// Changes the credentials of each named user. An error for one user does not affect the others.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    keep_own_session(&broker, &context, &request);
    forward::forward_to_controller(broker, context, request, decide).await
}

/// Keeps the connection of an administrator that changes its own credentials open, for as long as
/// the user has any: it cannot reconnect to change the next mechanism.
fn keep_own_session(
    broker: &Broker,
    context: &RequestContext,
    request: &AlterUserScramCredentialsRequest,
) {
    let (peer, requester) = (&context.peer, &context.peer.requester);
    let Some(session) = peer.session.as_ref().filter(|_| !peer.is_forwarded) else { return };
    if !broker.security.authorizer.sees(requester, AclOperation::Alter, AclResource::Cluster) {
        return;
    }
    let user = &*requester.principal.name;
    let upsertion = request.upsertions.iter().find(|upsertion| upsertion.name == user);
    let keys = match upsertion.map(new_credential) {
        Some(CredentialChange::Set(record)) => vec![record.stored_key],
        _ if request.deletions.iter().any(|deletion| deletion.name == user) => {
            let image = broker.metadata.image();
            image.credentials_of(user).map(|record| record.stored_key.clone()).collect()
        }
        _ => return,
    };
    session.accept_stored_keys(user, keys);
}

async fn decide(
    broker: Arc<Broker>,
    context: RequestContext,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    if !broker.allows(&context, AclOperation::Alter, AclResource::Cluster) {
        return rejected(&request, ErrorCode::CLUSTER_AUTHORIZATION_FAILED, None);
    }
    let changes = changes(&request);
    let is_reserved = |user: &str| Principal::user(user).is_of_nodes();
    let decided = client_change::decide(&broker, &context, move |controller, _| {
        controller.alter_credentials(changes, is_reserved)
    });
    let results = match decided.await {
        Ok(results) => results,
        Err(error) => {
            return rejected(&request, error.code, client_change::message_of(&error).as_deref());
        }
    };
    let result = |(user, result): (Text, Result<(), ControllerError>)| {
        let rejected = result.err();
        AlterUserScramCredentialsResult {
            user,
            error_code: rejected.as_ref().map_or(ErrorCode::NONE, |rejected| rejected.code),
            error_message: rejected.map(|rejected| rejected.message.into()),
        }
    };
    AlterUserScramCredentialsResponse {
        results: results.into_iter().map(result).collect(),
        ..Default::default()
    }
}

fn changes(request: &AlterUserScramCredentialsRequest) -> Vec<CredentialChange> {
    let removals = request.deletions.iter().map(|deletion| {
        CredentialChange::Remove(RemoveUserScramCredentialRecord {
            name: deletion.name.clone(),
            mechanism: deletion.mechanism,
        })
    });
    removals.chain(request.upsertions.iter().map(new_credential)).collect()
}

/// Derives a credential's keys from the salted password. An unknown mechanism yields no keys, and
/// the controller rejects it.
fn new_credential(upsertion: &AlterUserScramCredentialsUpsertion) -> CredentialChange {
    let AlterUserScramCredentialsUpsertion { name, mechanism, iterations, salt, salted_password } =
        upsertion;
    let keys = ScramMechanism::of_id(*mechanism)
        .map(|mechanism| ScramCredential::of_salted_password(mechanism, salted_password, salt, 0));
    let (stored_key, server_key) =
        keys.map(|keys| (keys.stored_key, keys.server_key)).unwrap_or_default();
    CredentialChange::Set(UserScramCredentialRecord {
        name: name.clone(),
        mechanism: *mechanism,
        salt: salt.clone(),
        stored_key: SecretBytes::from(stored_key),
        server_key: SecretBytes::from(server_key),
        iterations: *iterations,
    })
}

/// Builds a response with the same error for every user.
fn rejected(
    request: &AlterUserScramCredentialsRequest,
    error_code: ErrorCode,
    message: Option<&str>,
) -> AlterUserScramCredentialsResponse {
    let removed = request.deletions.iter().map(|deletion| &deletion.name);
    let users: BTreeSet<&Text> =
        removed.chain(request.upsertions.iter().map(|upsertion| &upsertion.name)).collect();
    let result = |user: &Text| AlterUserScramCredentialsResult {
        user: user.clone(),
        error_code,
        error_message: message.map(Text::from),
    };
    AlterUserScramCredentialsResponse {
        results: users.into_iter().map(result).collect(),
        ..Default::default()
    }
}
