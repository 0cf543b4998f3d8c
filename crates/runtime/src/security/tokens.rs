//! Authentication with a delegation token (KIP-48).

use std::sync::OnceLock;

use milena_auth::sasl::scram::{ScramCredential, ScramMechanism};
use milena_auth::sasl::token::TokenKey;
use milena_cluster::configs::Secret;
use milena_cluster::controller::tokens::is_expired;
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::ids::Timestamp;

use super::principal::Principal;

/// The key in `delegation.token.secret.key`; unset if there are no tokens. A secure node that has
/// lost the key sets it once it has recovered it.
pub fn token_key(setting: Option<Secret<String>>) -> OnceLock<TokenKey> {
    let key = setting.filter(|key| !key.reveal().is_empty());
    key.map(|key| OnceLock::from(TokenKey::new(key.reveal()))).unwrap_or_default()
}

/// The details of a token that authentication needs.
#[derive(Debug)]
pub struct TokenLogin {
    /// The credential that checks the token's secret.
    pub credential: ScramCredential,
    /// The owner, for whom the client then makes requests.
    pub principal: Principal,
    /// When the token expires, and with it the session.
    pub expires_at: Timestamp,
}

/// Finds the token that a client names in a SCRAM exchange with `tokenauth=true`. Returns `None` if
/// there is no such token or it has expired.
pub fn token_login(
    image: &MetadataImage,
    key: &TokenKey,
    mechanism: ScramMechanism,
    token_id: &str,
    now: Timestamp,
) -> Option<TokenLogin> {
    let token = image.token(token_id).filter(|token| !is_expired(token, now))?;
    Some(TokenLogin {
        principal: Principal::parse(&token.owner)?.by_token(),
        credential: key.credential(mechanism, token_id),
        expires_at: token.expiration_timestamp.min(token.max_timestamp),
    })
}
