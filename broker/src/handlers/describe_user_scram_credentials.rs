//! DescribeUserScramCredentials (50), version 0: for which mechanisms users have credentials, and
//! with how many iterations (KIP-554). Salts and keys are never sent.

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::previous_password::PreviousPassword;
use milena_protocol::api::describe_user_scram_credentials::{
    DescribeUserScramCredentialsCredential, DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse, DescribeUserScramCredentialsResult,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Timestamp;
use milena_protocol::metadata_record::UserScramCredentialRecord;
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};
use milena_runtime::system::clock::WallClock;

use crate::broker::Broker;

pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    if !broker.allows(&context, AclOperation::Describe, AclResource::Cluster) {
        return DescribeUserScramCredentialsResponse {
            error_code: ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
            ..Default::default()
        };
    }
    let image = broker.metadata.image_owned();
    let users = request.users.unwrap_or_default();
    let results = if users.is_empty() {
        all(&image)
    } else {
        let mut counts: BTreeMap<Text, usize> = BTreeMap::new();
        for user in users {
            *counts.entry(user.name).or_default() += 1;
        }
        counts.into_iter().map(|(user, count)| one(&image, user, count)).collect()
    };
    DescribeUserScramCredentialsResponse { results, ..Default::default() }
}

fn all(image: &MetadataImage) -> Vec<DescribeUserScramCredentialsResult> {
    let mut results: Vec<DescribeUserScramCredentialsResult> = Vec::new();
    for credential in image.credentials() {
        match results.last_mut().filter(|last| last.user == credential.name) {
            Some(last) => last.credential_infos.push(summary(image, credential)),
            None => results.push(DescribeUserScramCredentialsResult {
                user: credential.name.clone(),
                credential_infos: vec![summary(image, credential)],
                ..Default::default()
            }),
        }
    }
    results
}

/// Describes a user that the request names `count` times.
fn one(image: &MetadataImage, user: Text, count: usize) -> DescribeUserScramCredentialsResult {
    let credentials = image.credentials_of(&user);
    let credential_infos: Vec<_> = credentials.map(|it| summary(image, it)).collect();
    let rejection = if count > 1 {
        let why = "Cannot describe SCRAM credentials for the same user twice in a single request";
        Some((ErrorCode::DUPLICATE_RESOURCE, why))
    } else if credential_infos.is_empty() {
        let why = "Attempt to describe a user credential that does not exist";
        Some((ErrorCode::RESOURCE_NOT_FOUND, why))
    } else {
        None
    };
    match rejection {
        Some((error_code, why)) => DescribeUserScramCredentialsResult {
            error_code,
            error_message: Some(format!("{why}: {user}").into()),
            user,
            ..Default::default()
        },
        None => DescribeUserScramCredentialsResult { user, credential_infos, ..Default::default() },
    }
}

fn summary(
    image: &MetadataImage,
    credential: &UserScramCredentialRecord,
) -> DescribeUserScramCredentialsCredential {
    let previous = PreviousPassword::valid(image, &credential.name, WallClock.now())
        .filter(|it| it.keys.iter().any(|keys| keys.mechanism == credential.mechanism));
    DescribeUserScramCredentialsCredential {
        mechanism: credential.mechanism,
        iterations: credential.iterations,
        old_password_expires_at: previous.map_or(Timestamp::NONE, |it| it.expires_at()),
    }
}
