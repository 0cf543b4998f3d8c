//! DescribeDelegationToken (41), versions 1–3: the delegation tokens that a client may see, with
//! their secrets (KIP-48).

use std::collections::BTreeSet;
use std::sync::Arc;

use milena_auth::sasl::token::TokenKey;
use milena_protocol::api::describe_delegation_token::{
    DescribeDelegationTokenRenewer, DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse, DescribeDelegationTokenToken,
};
use milena_protocol::codec::{SecretBytes, Text};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::metadata_record::DelegationTokenRecord;
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};

use crate::broker::Broker;

/// Describes the tokens of the owners that are named, or of all.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: DescribeDelegationTokenRequest,
) -> DescribeDelegationTokenResponse {
    match describe(&broker, &context, &request) {
        Ok(tokens) => DescribeDelegationTokenResponse { tokens, ..Default::default() },
        Err(error_code) => DescribeDelegationTokenResponse { error_code, ..Default::default() },
    }
}

fn describe(
    broker: &Broker,
    context: &RequestContext,
    request: &DescribeDelegationTokenRequest,
) -> Result<Vec<DescribeDelegationTokenToken>, ErrorCode> {
    let requester = &context.peer.requester;
    if !requester.principal.may_use_tokens() {
        return Err(ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED);
    }
    let key = broker.security.token_key.get().ok_or(ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED)?;
    let name = |kind: &str, name: &str| format!("{kind}:{name}");
    let owners: Option<BTreeSet<String>> = request.owners.as_ref().map(|owners| {
        owners.iter().map(|owner| name(&owner.principal_type, &owner.principal_name)).collect()
    });
    let belongs_to = |token: &DelegationTokenRecord, principal: &str| {
        token.owner == principal || token.renewers.iter().any(|renewer| renewer == principal)
    };
    let own_name = requester.principal.to_string();
    let may_see = |token: &&DelegationTokenRecord| {
        let allows =
            |operation, resource| broker.security.authorizer.sees(requester, operation, resource);
        let is_wanted = owners.as_ref().is_none_or(|owners| {
            token.renewers.iter().chain([&token.owner]).any(|name| owners.contains(name.as_str()))
        });
        is_wanted
            && (belongs_to(token, &own_name)
                || allows(AclOperation::Describe, AclResource::DelegationToken(&token.token_id))
                || allows(AclOperation::DescribeTokens, AclResource::User(&token.owner)))
    };
    let image = broker.metadata.image_owned();
    Ok(image.tokens().filter(may_see).map(|token| description(token, key)).collect())
}

fn description(token: &DelegationTokenRecord, key: &TokenKey) -> DescribeDelegationTokenToken {
    let (principal_type, principal_name) = parts(&token.owner);
    let (requester_type, requester_name) = parts(&token.requester);
    let renewer = |renewer: &Text| {
        let (principal_type, principal_name) = parts(renewer);
        DescribeDelegationTokenRenewer { principal_type, principal_name }
    };
    DescribeDelegationTokenToken {
        principal_type,
        principal_name,
        token_requester_principal_type: requester_type,
        token_requester_principal_name: requester_name,
        issue_timestamp: token.issue_timestamp,
        expiry_timestamp: token.expiration_timestamp,
        max_timestamp: token.max_timestamp,
        token_id: token.token_id.clone(),
        hmac: SecretBytes::from(key.secret_of(&token.token_id)),
        renewers: token.renewers.iter().map(renewer).collect(),
    }
}

/// Type and name of a principal such as `User:alice`.
fn parts(principal: &str) -> (Text, Text) {
    let (kind, name) = principal.split_once(':').unwrap_or_default();
    (kind.into(), name.into())
}
