//! Delegation tokens (KIP-48), which let an application authenticate as the token's owner for a
//! limited time.

use std::fmt;
use std::time::Duration;

use milena_protocol::api::create_delegation_token::{
    CreateDelegationTokenRenewer, CreateDelegationTokenRequest,
};
use milena_protocol::api::describe_delegation_token::{
    DescribeDelegationTokenOwner, DescribeDelegationTokenRequest, DescribeDelegationTokenToken,
};
use milena_protocol::api::expire_delegation_token::ExpireDelegationTokenRequest;
use milena_protocol::api::renew_delegation_token::RenewDelegationTokenRequest;
use milena_protocol::codec::SecretBytes;
use milena_protocol::ids::Timestamp;

use super::ask::Admin;
use crate::error::{ClientError, Refused};

/// The principal type of users, the only one that owns tokens.
const USER: &str = "User";

/// The secret of a token. Its base64 text is the password that goes with the token's id.
#[derive(Clone, PartialEq, Eq)]
pub struct TokenSecret(pub Vec<u8>);

impl fmt::Debug for TokenSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// A delegation token. Principals are written as `User:alice`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DelegationToken {
    /// The token id, which serves as the user name for authentication.
    pub id: String,
    /// The token's secret, which serves as the password.
    pub secret: TokenSecret,
    /// The principal that the token authenticates as.
    pub owner: String,
    /// The principal that requested the token; the owner if the broker does not report it.
    pub requester: String,
    /// The principals that may renew it, in addition to the owner.
    pub renewers: Vec<String>,
    /// When it was created.
    pub issued_at: Timestamp,
    /// When it expires unless it is renewed.
    pub expires_at: Timestamp,
    /// The end of its maximum lifetime, beyond which it cannot be renewed.
    pub max_at: Timestamp,
}

impl Admin {
    /// Creates a token for the user of this connection, or for `owner`. `max_lifetime` limits how
    /// long it can be renewed; brokers have a limit too.
    ///
    /// # Errors
    /// When the controller does not respond or rejects the request. Tokens must be enabled, and the
    /// client must have authenticated by other means than a token.
    pub async fn create_token(
        &self,
        owner: Option<&str>,
        renewers: &[&str],
        max_lifetime: Option<Duration>,
    ) -> Result<DelegationToken, ClientError> {
        let renewer = |name: &&str| CreateDelegationTokenRenewer {
            principal_type: USER.into(),
            principal_name: (*name).into(),
        };
        let request = CreateDelegationTokenRequest {
            owner_principal_type: owner.map(|_| USER.into()),
            owner_principal_name: owner.map(Into::into),
            renewers: renewers.iter().map(renewer).collect(),
            max_lifetime_ms: max_lifetime.map_or(-1, milliseconds),
            ..Default::default()
        };
        let response = self.client.ask_controller(&request).await?;
        Refused::check(response.error_code, None)
            .map_err(|rejected| rejected.of("a delegation token"))?;
        let owner = principal(&response.principal_type, &response.principal_name);
        let requester = principal(
            &response.token_requester_principal_type,
            &response.token_requester_principal_name,
        );
        Ok(DelegationToken {
            id: response.token_id.to_string(),
            secret: TokenSecret(response.hmac.to_vec()),
            requester: requester.unwrap_or_else(|| owner.clone().unwrap_or_default()),
            owner: owner.unwrap_or_default(),
            renewers: renewers.iter().map(|name| format!("{USER}:{name}")).collect(),
            issued_at: response.issue_timestamp_ms,
            expires_at: response.expiry_timestamp_ms,
            max_at: response.max_timestamp_ms,
        })
    }

    /// Returns the tokens that this client may see, or those of the given owners, ordered by owner
    /// and expiry.
    ///
    /// # Errors
    /// When no broker responds, or the request is rejected.
    pub async fn tokens(&self, owners: &[&str]) -> Result<Vec<DelegationToken>, ClientError> {
        let owner = |name: &&str| DescribeDelegationTokenOwner {
            principal_type: USER.into(),
            principal_name: (*name).into(),
        };
        let owners = (!owners.is_empty()).then(|| owners.iter().map(owner).collect());
        let response = self.client.ask_any(&DescribeDelegationTokenRequest { owners }).await?;
        Refused::check(response.error_code, None)
            .map_err(|rejected| rejected.of("the list of delegation tokens"))?;
        let mut tokens: Vec<DelegationToken> = response.tokens.iter().map(described).collect();
        tokens.sort_by(|one, other| {
            (&one.owner, one.expires_at, &one.id).cmp(&(&other.owner, other.expires_at, &other.id))
        });
        Ok(tokens)
    }

    /// Renews a token until `period` from now, or for the broker's default period. Returns the new
    /// expiry time.
    ///
    /// # Errors
    /// When the controller does not respond or rejects the request. Only the owner and the renewers
    /// may renew a token.
    pub async fn renew_token(
        &self,
        secret: &TokenSecret,
        period: Option<Duration>,
    ) -> Result<Timestamp, ClientError> {
        let request = RenewDelegationTokenRequest {
            hmac: SecretBytes::from(secret.0.clone()),
            renew_period_ms: period.map_or(-1, milliseconds),
        };
        let response = self.client.ask_controller(&request).await?;
        Refused::check(response.error_code, None)
            .map_err(|rejected| rejected.of("the delegation token"))?;
        Ok(response.expiry_timestamp_ms)
    }

    /// Expires a token `period` from now, or immediately with `None`. Returns the expiry time.
    ///
    /// # Errors
    /// When the controller does not respond or rejects the request. Only the owner and the renewers
    /// may expire a token.
    pub async fn expire_token(
        &self,
        secret: &TokenSecret,
        period: Option<Duration>,
    ) -> Result<Timestamp, ClientError> {
        let request = ExpireDelegationTokenRequest {
            hmac: SecretBytes::from(secret.0.clone()),
            expiry_time_period_ms: period.map_or(-1, milliseconds),
        };
        let response = self.client.ask_controller(&request).await?;
        Refused::check(response.error_code, None)
            .map_err(|rejected| rejected.of("the delegation token"))?;
        Ok(response.expiry_timestamp_ms)
    }
}

fn milliseconds(span: Duration) -> i64 {
    i64::try_from(span.as_millis()).unwrap_or(i64::MAX)
}

/// Formats a principal; `None` if the broker sent none.
fn principal(kind: &str, name: &str) -> Option<String> {
    (!kind.is_empty()).then(|| format!("{kind}:{name}"))
}

fn described(token: &DescribeDelegationTokenToken) -> DelegationToken {
    let owner = principal(&token.principal_type, &token.principal_name).unwrap_or_default();
    let requester =
        principal(&token.token_requester_principal_type, &token.token_requester_principal_name);
    let renewers = token.renewers.iter();
    DelegationToken {
        id: token.token_id.to_string(),
        secret: TokenSecret(token.hmac.to_vec()),
        requester: requester.unwrap_or_else(|| owner.clone()),
        owner,
        renewers: renewers
            .filter_map(|it| principal(&it.principal_type, &it.principal_name))
            .collect(),
        issued_at: token.issue_timestamp,
        expires_at: token.expiry_timestamp,
        max_at: token.max_timestamp,
    }
}
