//! The stored credentials of users.

use milena_client::admin::{Admin, ScramMechanism, UserCredential};
use milena_protocol::error_code::ErrorCode;

use crate::output::CliError;

/// Parses the name of a mechanism: `SCRAM-SHA-512` or `sha-512`, in any case.
pub(super) fn mechanism(text: &str) -> Result<ScramMechanism, String> {
    let name = text.to_ascii_uppercase();
    let known = |it: &ScramMechanism| it.name() == name || it.name() == format!("SCRAM-{name}");
    ScramMechanism::ALL.into_iter().find(known).ok_or_else(|| {
        format!("{text:?} is no mechanism; there are SCRAM-SHA-256 and SCRAM-SHA-512")
    })
}

/// Returns the credentials of a user; empty if the user does not exist.
pub(super) async fn credentials(
    admin: &Admin,
    user: &str,
) -> Result<Vec<UserCredential>, CliError> {
    let found = admin.users(&[user]).await?.into_iter().next();
    match found.map(|(_, credentials)| credentials) {
        None => Ok(Vec::new()),
        Some(Err(refused)) if refused.code == ErrorCode::RESOURCE_NOT_FOUND => Ok(Vec::new()),
        Some(credentials) => Ok(credentials.map_err(|it| it.of(format!("user {user}")))?),
    }
}

/// Returns the error for a user that does not exist.
pub(super) fn unknown(user: &str) -> CliError {
    CliError::Cannot(format!(
        "there is no user {user} with a password; `milena user list` shows the users, \
         `milena user add {user}` adds this one"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mechanisms_are_read() {
        for text in ["SCRAM-SHA-512", "scram-sha-512", "sha-512"] {
            assert_eq!(mechanism(text), Ok(ScramMechanism::Sha512), "{text}");
        }
        assert_eq!(mechanism("sha-256"), Ok(ScramMechanism::Sha256));
        for bad in ["", "sha-1", "PLAIN", "512"] {
            assert!(mechanism(bad).is_err(), "{bad}");
        }
    }
}
