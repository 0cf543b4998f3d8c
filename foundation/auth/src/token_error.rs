//! The rejection of a token. SASL names it also in a build that cannot validate tokens.

/// Why a token is rejected. The message has nothing of the token's content.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// The text is not a signed token.
    #[error("the token is malformed: {0}")]
    Malformed(&'static str),
    /// The key set has no key with this `kid`, which is empty if the token has none. A newer set
    /// may have it.
    #[error("the token's signing key is not in the identity provider's key set")]
    UnknownKey(String),
    /// The key is not for the token's algorithm, which may be one that is never accepted.
    #[error("the token is unsigned, or signed with an algorithm that does not match its key")]
    Algorithm,
    /// The signature is invalid.
    #[error("the token's signature is invalid")]
    Signature,
    /// The token is not currently valid, is not for this cluster, or lacks a required claim.
    #[error("{0}")]
    Claim(&'static str),
}
