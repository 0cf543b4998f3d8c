//! SCRAM users and their credentials (KIP-554).

use std::fmt;

pub use milena_auth::sasl::scram::{MIN_ITERATIONS, ScramMechanism};
use milena_protocol::api::alter_user_scram_credentials::{
    AlterUserScramCredentialsDeletion, AlterUserScramCredentialsRequest,
    AlterUserScramCredentialsResult, AlterUserScramCredentialsUpsertion,
};
use milena_protocol::api::describe_user_scram_credentials::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsUser,
};
use milena_protocol::codec::SecretBytes;
use milena_protocol::ids::Timestamp;

use super::ask::{Admin, Each};
use crate::error::{ClientError, Refused};

/// A credential of a user, without its secrets.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UserCredential {
    /// The mechanism: `SCRAM-SHA-256` or `SCRAM-SHA-512`.
    pub mechanism: String,
    /// The number of hash iterations.
    pub iterations: i32,
    /// Until when the user's previous password is valid too, if it still is.
    pub old_password_expires_at: Option<Timestamp>,
}

/// A change to one user's credential. Brokers accept one change per user in a request.
#[derive(Clone, PartialEq, Eq)]
pub enum UserChange {
    /// Sets the password for a mechanism. Only its salted hash is sent.
    SetPassword {
        /// The user name.
        user: String,
        /// The SCRAM mechanism whose credential is removed.
        mechanism: ScramMechanism,
        /// The password in plain text.
        password: String,
        /// The number of hash iterations; Kafka accepts 4096 to 16384.
        iterations: u32,
    },
    /// Removes the credential for a mechanism.
    Remove {
        /// The user name.
        user: String,
        /// The SCRAM mechanism whose credential is removed.
        mechanism: ScramMechanism,
    },
}

impl UserChange {
    /// Creates a change that sets a password with the default number of iterations.
    pub fn set_password(user: &str, mechanism: ScramMechanism, password: &str) -> Self {
        let (user, password) = (user.to_owned(), password.to_owned());
        Self::SetPassword { user, mechanism, password, iterations: MIN_ITERATIONS }
    }
}

impl fmt::Debug for UserChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, user, mechanism) = match self {
            Self::SetPassword { user, mechanism, .. } => ("SetPassword", user, mechanism),
            Self::Remove { user, mechanism } => ("Remove", user, mechanism),
        };
        let mut displayed = f.debug_struct(name);
        displayed.field("user", user).field("mechanism", mechanism).finish_non_exhaustive()
    }
}

/// Generates a random password of 32 letters, digits, `-` and `_`.
///
/// # Errors
/// When the system's random number generator fails.
pub fn generated_password() -> Result<String, ClientError> {
    Ok(random_text()?.replace('+', "-").replace('/', "_"))
}

fn random_text() -> Result<String, ClientError> {
    let no_entropy = ClientError::Misused { what: "the system provides no random bytes" };
    milena_auth::sasl::nonce().map_err(|_| no_entropy)
}

impl Admin {
    /// Returns the named users, or all users with credentials if `names` is empty, ordered by name.
    ///
    /// # Errors
    /// When no broker responds, or the request is rejected.
    pub async fn users(&self, names: &[&str]) -> Result<Each<Vec<UserCredential>>, ClientError> {
        let user = |name: &&str| DescribeUserScramCredentialsUser { name: (*name).into() };
        let users = (!names.is_empty()).then(|| names.iter().map(user).collect());
        let response = self.client.ask_any(&DescribeUserScramCredentialsRequest { users }).await?;
        Refused::check(response.error_code, response.error_message.as_deref())
            .map_err(|rejected| rejected.of("the list of users"))?;
        let mut each: Each<Vec<UserCredential>> = Vec::new();
        for result in response.results {
            let checked = Refused::check(result.error_code, result.error_message.as_deref());
            let credentials = result.credential_infos.iter().map(|info| UserCredential {
                mechanism: ScramMechanism::of_id(info.mechanism)
                    .map_or_else(|| format!("mechanism {}", info.mechanism), |it| it.name().into()),
                iterations: info.iterations,
                old_password_expires_at: Some(info.old_password_expires_at)
                    .filter(|at| *at != Timestamp::NONE),
            });
            each.push((result.user.to_string(), checked.map(|()| credentials.collect())));
        }
        each.sort_by(|(one, _), (other, _)| one.cmp(other));
        Ok(each)
    }

    /// Changes credentials. The result for each user comes in the broker's order.
    ///
    /// # Errors
    /// When the controller does not respond, or no random salt can be generated.
    pub async fn alter_users(&self, changes: &[UserChange]) -> Result<Each<()>, ClientError> {
        let mut request = AlterUserScramCredentialsRequest::default();
        for change in changes {
            match change {
                UserChange::SetPassword { user, mechanism, password, iterations } => {
                    let salt = random_text()?.into_bytes();
                    let salted = mechanism.salted_password(password, &salt, *iterations);
                    request.upsertions.push(AlterUserScramCredentialsUpsertion {
                        name: user.as_str().into(),
                        mechanism: mechanism.id(),
                        iterations: i32::try_from(*iterations).unwrap_or(i32::MAX),
                        salt: SecretBytes::from(salt),
                        salted_password: SecretBytes::from(salted),
                    });
                }
                UserChange::Remove { user, mechanism } => {
                    request.deletions.push(AlterUserScramCredentialsDeletion {
                        name: user.as_str().into(),
                        mechanism: mechanism.id(),
                    });
                }
            }
        }
        let response = self.client.ask_controller(&request).await?;
        let result = |result: AlterUserScramCredentialsResult| {
            let checked = Refused::check(result.error_code, result.error_message.as_deref());
            (result.user.to_string(), checked)
        };
        Ok(response.results.into_iter().map(result).collect())
    }
}
