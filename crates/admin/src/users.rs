//! Users with SCRAM credentials. A user exists as long as it has a credential.

use std::time::Duration;

use milena_auth::sasl::scram::ScramCredential;
use milena_client::ClientError;
use milena_client::admin::{
    Acl, AclFilter, Admin, MIN_ITERATIONS, ScramMechanism, UserChange, UserCredential,
};
use milena_cluster::previous_password::{PasswordKeys, PasswordRotation};
use milena_protocol::acl::AclPermission;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Timestamp;
use milena_reports::command::{self, Command};

use crate::error::OperationError;
use crate::teams::{self, TeamChange};

/// Mechanisms, each with its number of hash iterations.
pub type Mechanisms = Vec<(ScramMechanism, u32)>;

/// What to do if [`set_password`] may have set only some of the mechanisms.
pub const PARTIAL_PASSWORD_ADVICE: &str =
    "repeat it with `milena user password NAME --mechanism sha-256 --mechanism sha-512`";

/// Parses the name of a mechanism: `SCRAM-SHA-512` or `sha-512`, in any case.
pub fn parse_mechanism(text: &str) -> Result<ScramMechanism, String> {
    let name = text.to_ascii_uppercase();
    let known = |it: &ScramMechanism| it.name() == name || it.name() == format!("SCRAM-{name}");
    ScramMechanism::ALL
        .into_iter()
        .find(known)
        .ok_or_else(|| format!("{text:?} is not a mechanism; use SCRAM-SHA-256 or SCRAM-SHA-512"))
}

/// Returns all users with their credentials, ordered by name.
pub async fn list(admin: &Admin) -> Result<Vec<(String, Vec<UserCredential>)>, ClientError> {
    let users = admin.users(&[]).await?.into_iter();
    Ok(users.filter_map(|(user, found)| Some((user, found.ok()?))).collect())
}

/// Returns the credentials of a user; empty if the user does not exist.
///
/// # Errors
/// As [`list`].
pub async fn credentials(admin: &Admin, user: &str) -> Result<Vec<UserCredential>, ClientError> {
    let found = admin.users(&[user]).await?.into_iter().next();
    match found.map(|(_, credentials)| credentials) {
        None => Ok(Vec::new()),
        Some(Err(refused)) if refused.code == ErrorCode::RESOURCE_NOT_FOUND => Ok(Vec::new()),
        Some(credentials) => credentials.map_err(|refused| refused.of(format!("user {user}"))),
    }
}

/// Returns until when a user's previous password is valid too, if it still is.
pub fn old_password_expiry(credentials: &[UserCredential]) -> Option<Timestamp> {
    credentials.iter().filter_map(|it| it.old_password_expires_at).max()
}

/// Returns the mechanisms for a new user: `only`, or else all.
///
/// # Errors
/// [`OperationError::Invalid`] if the user exists.
pub async fn new_mechanisms(
    admin: &Admin,
    user: &str,
    only: Option<ScramMechanism>,
) -> Result<Mechanisms, OperationError> {
    if !credentials(admin, user).await?.is_empty() {
        return Err(OperationError::Invalid(format!("user {user} exists")));
    }
    let all = ScramMechanism::ALL.into_iter().filter(|it| only.is_none_or(|only| only == *it));
    Ok(all.map(|mechanism| (mechanism, MIN_ITERATIONS)).collect())
}

/// Returns the mechanisms that a user has: `only`, or else all.
///
/// # Errors
/// [`OperationError::NotFound`] if there is none.
pub async fn existing_mechanisms(
    admin: &Admin,
    user: &str,
    only: Option<ScramMechanism>,
) -> Result<Mechanisms, OperationError> {
    let mut mechanisms = Mechanisms::new();
    for credential in credentials(admin, user).await? {
        let iterations = u32::try_from(credential.iterations).unwrap_or(MIN_ITERATIONS);
        let mechanism = ScramMechanism::of_name(&credential.mechanism);
        let mechanism = mechanism.filter(|it| only.is_none_or(|only| only == *it));
        mechanisms.extend(mechanism.map(|mechanism| (mechanism, iterations)));
    }
    if mechanisms.is_empty() {
        return Err(OperationError::NotFound(format!("there is no user {user} with a password")));
    }
    Ok(mechanisms)
}

/// Sets a user's password for each mechanism. `iterations` replaces those of `mechanisms`.
///
/// # Errors
/// [`OperationError::Incomplete`] if it is set for only some of them.
pub async fn set_password(
    admin: &Admin,
    user: &str,
    password: &str,
    mechanisms: &[(ScramMechanism, u32)],
    iterations: Option<u32>,
) -> Result<(), OperationError> {
    let changes = mechanisms.iter().map(|&(mechanism, previous)| UserChange::SetPassword {
        user: user.to_owned(),
        mechanism,
        password: password.to_owned(),
        iterations: iterations.unwrap_or(previous),
    });
    apply(admin, changes.collect(), "set", PARTIAL_PASSWORD_ADVICE).await
}

/// Sets a user's password for all its mechanisms, and keeps the previous one valid for `keep_old`.
/// With the current password, it only moves that time. Returns when the previous one expires.
///
/// # Errors
/// [`OperationError::Invalid`] if the user still has two passwords, or the time is too long.
pub async fn rotate_password(
    admin: &Admin,
    user: &str,
    password: &str,
    keep_old: Duration,
) -> Result<Timestamp, OperationError> {
    let salts = command::execute(admin, &Command::ReadSalts(user.to_owned())).await?.result;
    let mut keys: Vec<PasswordKeys> = serde_json::from_slice(&salts).unwrap_or_default();
    for it in &mut keys {
        let Some(mechanism) = ScramMechanism::of_id(it.mechanism) else { continue };
        let iterations = it.iterations.unsigned_abs();
        let salted = mechanism.salted_password(password, &it.salt, iterations);
        let new = ScramCredential::of_salted_password(mechanism, &salted, &it.salt, iterations);
        (it.stored_key, it.server_key) = (new.stored_key, new.server_key);
    }
    let keep_old_ms = i64::try_from(keep_old.as_millis()).unwrap_or(i64::MAX);
    let rotation = PasswordRotation { user: user.to_owned(), keys, keep_old_ms };
    match command::execute(admin, &Command::RotatePassword(rotation)).await {
        Ok(response) => Ok(Timestamp(response.records)),
        Err(ClientError::Refused { refused, .. }) if refused.code == ErrorCode::INVALID_REQUEST => {
            Err(OperationError::Invalid(refused.message.unwrap_or_default()))
        }
        Err(error) => Err(error.into()),
    }
}

/// Removes a user's credential for one mechanism, or else all of them with the user's ALLOW
/// entries, memberships and ownerships. A certificate, a token or a later user of the same name
/// would inherit those. Returns the removed ACLs.
///
/// # Errors
/// [`OperationError::NotFound`] if there is none.
pub async fn remove(
    admin: &Admin,
    user: &str,
    only: Option<ScramMechanism>,
) -> Result<Vec<Acl>, OperationError> {
    let mut changes = Vec::new();
    for (mechanism, _) in existing_mechanisms(admin, user, only).await? {
        changes.push(UserChange::Remove { user: user.to_owned(), mechanism });
    }
    let filter = AclFilter {
        principal: Some(format!("User:{user}")),
        permission: Some(AclPermission::Allow),
        ..AclFilter::default()
    };
    // In ACLs, the name `*` stands for all users.
    let acls =
        if only.is_some() || user == "*" { Vec::new() } else { acls(admin, &filter).await? };
    let is_in_teams = only.is_none() && is_in_teams(admin, user).await?;
    // First, because users who remove themselves need their permission for it.
    apply(admin, changes, "removed", "repeat it").await?;
    if is_in_teams {
        let left = "the user is removed, but not its ACLs, and not from its groups and namespaces";
        match teams::change(admin, vec![TeamChange::ForgetUser(user.to_owned())], false).await {
            Err(OperationError::Client(error)) => {
                return Err(OperationError::Incomplete(error, left.to_owned()));
            }
            result => result?,
        }
    }
    if acls.is_empty() {
        return Ok(acls);
    }
    let deleted = admin.delete_acls(&[filter]).await.and_then(|results| {
        results.into_iter().try_for_each(|it| it.map(drop).map_err(|it| it.of("ACLs")))
    });
    let left = format!("the user is removed, but not its ACLs; run `milena acl remove {user}`");
    deleted.map(|()| acls).map_err(|error| OperationError::Incomplete(error, left))
}

async fn is_in_teams(admin: &Admin, user: &str) -> Result<bool, ClientError> {
    let teams = teams::query_definitions(admin).await?.unwrap_or_default();
    let mut owners = teams.namespaces.values().flat_map(|it| &it.definition.owners);
    Ok(teams.user_groups.values().any(|members| members.contains(user))
        || owners.any(|owner| owner.strip_prefix("User:") == Some(user)))
}

/// Returns none if the cluster has no authorizer.
async fn acls(admin: &Admin, filter: &AclFilter) -> Result<Vec<Acl>, ClientError> {
    match admin.describe_acls(filter).await {
        Err(error) if error.code() == Some(ErrorCode::SECURITY_DISABLED) => Ok(Vec::new()),
        found => found,
    }
}

/// Brokers accept only one change per user in a request.
async fn apply(
    admin: &Admin,
    changes: Vec<UserChange>,
    verb: &str,
    advice: &str,
) -> Result<(), OperationError> {
    let mut done = Vec::new();
    for change in changes {
        let (UserChange::SetPassword { mechanism, .. } | UserChange::Remove { mechanism, .. }) =
            change;
        let result = admin.alter_users(&[change]).await.and_then(|results| {
            let mut results = results.into_iter();
            results.try_for_each(|(user, it)| it.map_err(|it| it.of(format!("user {user}"))))
        });
        match result {
            Ok(()) => done.push(mechanism.name()),
            Err(error) if done.is_empty() => return Err(error.into()),
            Err(error) => {
                let done = format!("the password is {verb} for {} only; {advice}", done.join(", "));
                return Err(OperationError::Incomplete(error, done));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mechanisms_are_parsed_with_or_without_their_prefix() {
        for text in ["SCRAM-SHA-512", "scram-sha-512", "sha-512"] {
            assert_eq!(parse_mechanism(text), Ok(ScramMechanism::Sha512), "{text}");
        }
        assert_eq!(parse_mechanism("sha-256"), Ok(ScramMechanism::Sha256));
        for bad in ["", "sha-1", "PLAIN", "512"] {
            assert!(parse_mechanism(bad).is_err(), "{bad}");
        }
    }
}
