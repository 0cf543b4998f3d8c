//! Users with SCRAM passwords. No response contains a password or its hash.

use std::ops::RangeInclusive;
use std::time::Duration;

use axum::Json;
use axum::http::StatusCode;
use axum::http::header::LOCATION;
use axum::response::{IntoResponse, Response};
use milena_admin::users::{self, Mechanisms};
use milena_client::admin::{MIN_ITERATIONS, UserCredential};
use milena_protocol::api::ApiKey;
use milena_reports::format::timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::context::body::JsonBody;
use crate::context::error::Failure;
use crate::context::path::{ClusterPath, ClusterRequest, UserPath};
use crate::context::permissions::{ALTER_CLUSTER, DESCRIBE_CLUSTER};
use crate::context::request_context::{HttpRequestContext, run_to_completion};
use crate::context::resource::{List, ResourceMetadata, encode_path_segment};

/// The iteration counts that brokers accept. They are checked here too, because this node hashes.
const ITERATIONS: RangeInclusive<u32> = MIN_ITERATIONS..=16_384;

/// A user with a password.
#[derive(Serialize, ToSchema)]
pub struct User {
    kind: &'static str,
    metadata: ResourceMetadata,
    cluster_id: String,
    user_name: String,
    credentials: Vec<Credential>,
    /// Until when the previous password is valid too; null if it is not.
    old_password_expires_at: Option<String>,
}

/// A user's credential for one mechanism.
#[derive(Serialize, ToSchema)]
pub struct Credential {
    #[schema(example = "SCRAM-SHA-512")]
    mechanism: String,
    /// The number of hash iterations.
    iterations: i32,
}

/// A user to create.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewUser {
    #[schema(example = "alice")]
    pub user_name: String,
    #[schema(format = Password)]
    pub password: String,
    /// `SCRAM-SHA-256` or `SCRAM-SHA-512`; both by default.
    pub mechanism: Option<String>,
    /// The number of hash iterations, from 4096, the default, to 16384.
    pub iterations: Option<u32>,
}

/// A user's new password.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewPassword {
    #[schema(format = Password)]
    pub password: String,
    /// The number of hash iterations, from 4096 to 16384; by default the previous one.
    pub iterations: Option<u32>,
    /// How long the old password stays valid, in milliseconds. By default it ends at once.
    pub keep_old_ms: Option<u64>,
}

impl User {
    fn of(call: &HttpRequestContext, user_name: String, credentials: Vec<UserCredential>) -> Self {
        let name = encode_path_segment(&user_name);
        let credential =
            |it: UserCredential| Credential { mechanism: it.mechanism, iterations: it.iterations };
        Self {
            kind: "KafkaUser",
            metadata: call.resource(&format!("/users/{name}"), &format!("/user={name}")),
            cluster_id: call.broker.cluster_id.to_string(),
            user_name,
            old_password_expires_at: users::old_password_expiry(&credentials)
                .and_then(timestamp::write),
            credentials: credentials.into_iter().map(credential).collect(),
        }
    }
}

impl HttpRequestContext {
    pub async fn create_user(&self, new: NewUser) -> Result<(), Failure> {
        self.check(ApiKey::AlterUserScramCredentials, ALTER_CLUSTER)?;
        let NewUser { user_name, password, mechanism, iterations } = new;
        let only = mechanism.as_deref().map(users::parse_mechanism).transpose();
        let only = only.map_err(Failure::bad_request)?;
        let mechanisms = users::new_mechanisms(&self.admin(), &user_name, only).await;
        let mechanisms = mechanisms.map_err(|error| self.failure(error, DESCRIBE_CLUSTER))?;
        let password = NewPassword { password, iterations, keep_old_ms: None };
        self.set_password(&user_name, mechanisms, password).await
    }

    /// Changes a user's password for all its mechanisms.
    ///
    /// # Errors
    /// If the user does not exist, a field is invalid, or the caller is not authorized.
    pub async fn change_password(&self, user: &str, new: NewPassword) -> Result<(), Failure> {
        self.check(ApiKey::AlterUserScramCredentials, ALTER_CLUSTER)?;
        let mechanisms = users::existing_mechanisms(&self.admin(), user, None).await;
        let mechanisms = mechanisms.map_err(|error| self.failure(error, DESCRIBE_CLUSTER))?;
        self.set_password(user, mechanisms, new).await
    }

    pub async fn delete_user(&self, user: &str) -> Result<(), Failure> {
        self.check(ApiKey::AlterUserScramCredentials, ALTER_CLUSTER)?;
        // It takes several requests, and the first ends the session of a user who removes itself.
        let (context, user) = (self.clone(), user.to_owned());
        run_to_completion(async move {
            let result = users::remove(&context.admin(), &user, None).await.map(drop);
            result.map_err(|error| context.failure(error, ALTER_CLUSTER))
        })
        .await
    }

    async fn set_password(
        &self,
        user: &str,
        mechanisms: Mechanisms,
        NewPassword { password, iterations, keep_old_ms }: NewPassword,
    ) -> Result<(), Failure> {
        if password.is_empty() {
            return Err(Failure::bad_request("the password is empty"));
        }
        if iterations.is_some_and(|count| !ITERATIONS.contains(&count)) {
            let (min, max) = ITERATIONS.into_inner();
            return Err(Failure::bad_request(format!("iterations must be from {min} to {max}")));
        }
        if keep_old_ms.is_some() && iterations.is_some() {
            return Err(Failure::bad_request("iterations cannot change with keep_old_ms"));
        }
        // Each mechanism takes a request. One that is left out would keep the old password.
        let (context, user) = (self.with_session(), user.to_owned());
        run_to_completion(async move {
            let admin = context.admin();
            let result = if let Some(time) = keep_old_ms.map(Duration::from_millis) {
                users::rotate_password(&admin, &user, &password, time).await.map(drop)
            } else {
                users::set_password(&admin, &user, &password, &mechanisms, iterations).await
            };
            result.map_err(|error| context.failure(error, ALTER_CLUSTER))
        })
        .await
    }
}

/// Lists the users that have a SCRAM password.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/users", operation_id = "listUsers",
    tag = "Users", params(ClusterPath),
    responses((status = 200, description = "The users.", body = List<User>), Failure))]
pub async fn list(at: ClusterRequest<ClusterPath>) -> Result<Json<List<User>>, Failure> {
    let users = users::list(&at.admin()).await.map_err(|it| at.failure(it, DESCRIBE_CLUSTER))?;
    let data = users.into_iter().map(|(name, credentials)| User::of(&at, name, credentials));
    Ok(Json(at.list("KafkaUserList", "/users", data.collect())))
}

/// Creates a user with a password. Send it over HTTPS only.
#[utoipa::path(post, path = "/v3/clusters/{cluster_id}/users", operation_id = "createUser",
    tag = "Users", params(ClusterPath), request_body = NewUser,
    responses((status = 201, description = "Created; `Location` has its URL."), Failure))]
pub async fn create(
    at: ClusterRequest<ClusterPath>,
    JsonBody(new): JsonBody<NewUser>,
) -> Result<Response, Failure> {
    let location = at.url(&format!("/users/{}", encode_path_segment(&new.user_name)));
    at.create_user(new).await?;
    Ok((StatusCode::CREATED, [(LOCATION, location)]).into_response())
}

/// Describes a user.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/users/{user_name}",
    operation_id = "getUser", tag = "Users", params(UserPath),
    responses((status = 200, description = "The user.", body = User), Failure))]
pub async fn one(at: ClusterRequest<UserPath>) -> Result<Json<User>, Failure> {
    let name = &at.path.user_name;
    let credentials = users::credentials(&at.admin(), name).await;
    let credentials = credentials.map_err(|error| at.failure(error, DESCRIBE_CLUSTER))?;
    if credentials.is_empty() {
        return Err(Failure::not_found(format!("there is no user {name} with a password")));
    }
    Ok(Json(User::of(&at, name.clone(), credentials)))
}

/// Changes the password of a user. The connections that used the old one close when it ends.
#[utoipa::path(put, path = "/v3/clusters/{cluster_id}/users/{user_name}/password",
    operation_id = "updateUserPassword", tag = "Users", params(UserPath),
    request_body = NewPassword,
    responses((status = 204, description = "Changed."), Failure))]
pub async fn set_password(
    at: ClusterRequest<UserPath>,
    JsonBody(new): JsonBody<NewPassword>,
) -> Result<StatusCode, Failure> {
    at.change_password(&at.path.user_name, new).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Deletes a user's passwords, and the ACLs that allow it something. DENYs and quotas stay.
#[utoipa::path(delete, path = "/v3/clusters/{cluster_id}/users/{user_name}",
    operation_id = "deleteUser", tag = "Users", params(UserPath),
    responses((status = 204, description = "Deleted."), Failure))]
pub async fn delete(at: ClusterRequest<UserPath>) -> Result<StatusCode, Failure> {
    at.delete_user(&at.path.user_name).await?;
    Ok(StatusCode::NO_CONTENT)
}
