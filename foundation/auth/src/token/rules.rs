//! Token validation. No claim is read before the token's signature is verified.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::digest::{SHA256, digest};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Map, Value};

use super::key_set::{KeySet, SignatureError};
use super::signature::SigningKeyId;
use crate::token_error::TokenError;

/// The maximum size of a token. Identity providers keep theirs below the 8 KiB that many servers
/// allow.
const MAX_TOKEN_BYTES: usize = 32 * 1024;

/// The rules for accepting signed tokens, and the claims that identify their owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenRules {
    /// The required issuer (`iss`). `None` accepts any issuer that signs with a key of the set.
    pub issuer: Option<String>,
    /// The accepted audiences (`aud`), one of which the token must name. `None` accepts any
    /// audience.
    pub audiences: Option<Vec<String>>,
    /// How far the clocks of the identity provider and of this node may differ.
    pub clock_skew: Duration,
    /// The claim that names the user, `sub` by default.
    pub subject_claim: String,
    /// The claim with the scopes, `scope` by default.
    pub scope_claim: String,
    /// The claim with the user's groups, if any.
    pub groups_claim: Option<String>,
}

/// The user that a token authenticates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenOwner {
    pub name: String,
    pub scopes: Vec<String>,
    pub groups: Vec<String>,
    /// When the session must end, in milliseconds since 1970. It is always in the future.
    pub valid_until_ms: i64,
    /// The key that signed the token; `None` for an unsigned token. The session must also end when
    /// this key leaves the key set.
    pub signing_key: Option<SigningKeyId>,
    /// A digest of what was signed; empty for an unsigned token. It omits the signature, of which
    /// anyone can derive another valid one.
    pub token_id: String,
}

impl TokenRules {
    /// Creates rules with Kafka's defaults: 30 s clock skew, and the claims `sub` and `scope`.
    pub fn new(issuer: String, audiences: Vec<String>) -> Self {
        Self {
            issuer: Some(issuer),
            audiences: Some(audiences),
            clock_skew: Duration::from_secs(30),
            subject_claim: "sub".to_owned(),
            scope_claim: "scope".to_owned(),
            groups_claim: None,
        }
    }

    /// Validates a token. `exp`, `iat` and the user name are required, as are the issuer and
    /// audience unless the rules omit them. `nbf` is respected.
    pub fn check(&self, token: &str, keys: &KeySet, now_ms: i64) -> Result<TokenOwner, TokenError> {
        let parts = TokenParts::read(token)?;
        let TokenHeader { alg, kid, .. } = &parts.header;
        let signature = decode(parts.signature)?;
        let verified = keys.verify(kid.as_deref(), alg, parts.signed.as_bytes(), &signature);
        let signing_key = verified.map_err(|error| match error {
            SignatureError::UnknownKey => TokenError::UnknownKey(kid.clone().unwrap_or_default()),
            SignatureError::Algorithm => TokenError::Algorithm,
            SignatureError::Invalid => TokenError::Signature,
        })?;
        let claims = parts.claims()?;
        if self.issuer.as_deref().is_some_and(|ours| claims.text("iss") != Some(ours)) {
            return Err(TokenError::Claim("the token is from another issuer (iss)"));
        }
        let is_for = |ours: &Vec<String>| {
            claims.list("aud").iter().any(|audience| ours.iter().any(|our| our == audience))
        };
        if !self.audiences.as_ref().is_none_or(is_for) {
            return Err(TokenError::Claim("the token is for another audience (aud)"));
        }
        if !claims.0.contains_key("iat") {
            return Err(TokenError::Claim("the token has no issue time (iat)"));
        }
        let owner =
            claims.owner(&self.subject_claim, &self.scope_claim, self.clock_skew, now_ms)?;
        let groups = self.groups_claim.iter().flat_map(|claim| claims.list(claim));
        let groups = groups.map(str::to_owned).collect();
        let token_id = URL_SAFE_NO_PAD.encode(digest(&SHA256, parts.signed.as_bytes()));
        Ok(TokenOwner { signing_key: Some(signing_key), groups, token_id, ..owner })
    }
}

/// Accepts tokens without a signature, as Kafka does by default. **Every client can make such a
/// token and authenticate as any user.** This is for tests on one machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnsafeUnsignedTokens {
    /// The claim that names the user.
    pub subject_claim: String,
    pub scope_claim: String,
    /// The scopes that a token must have.
    pub required_scopes: Vec<String>,
    /// How far the clocks of the client and of this node may differ.
    pub clock_skew: Duration,
}

impl Default for UnsafeUnsignedTokens {
    fn default() -> Self {
        Self {
            subject_claim: "sub".to_owned(),
            scope_claim: "scope".to_owned(),
            required_scopes: Vec::new(),
            clock_skew: Duration::ZERO,
        }
    }
}

impl UnsafeUnsignedTokens {
    /// Reads the user from a token that has the algorithm `none`.
    ///
    /// # Errors
    /// When the token is malformed, signed, not valid now, or lacks a scope.
    pub fn check(&self, token: &str, now_ms: i64) -> Result<TokenOwner, TokenError> {
        let parts = TokenParts::read(token)?;
        if parts.header.alg != "none" || !parts.signature.is_empty() {
            return Err(TokenError::Algorithm);
        }
        let claims = parts.claims()?;
        let owner =
            claims.owner(&self.subject_claim, &self.scope_claim, self.clock_skew, now_ms)?;
        if !self.required_scopes.iter().all(|scope| owner.scopes.contains(scope)) {
            return Err(TokenError::Claim("the token lacks a required scope"));
        }
        Ok(owner)
    }
}

#[derive(Deserialize)]
struct TokenHeader {
    alg: String,
    kid: Option<String>,
    crit: Option<IgnoredAny>,
}

/// A token, split at its dots.
struct TokenParts<'a> {
    header: TokenHeader,
    /// The signed part: header and claims exactly as they were sent.
    signed: &'a str,
    claims: &'a str,
    signature: &'a str,
}

fn decode(part: &str) -> Result<Vec<u8>, TokenError> {
    URL_SAFE_NO_PAD.decode(part).map_err(|_| TokenError::Malformed("a part is not base64url"))
}

impl<'a> TokenParts<'a> {
    fn read(token: &'a str) -> Result<Self, TokenError> {
        if token.len() > MAX_TOKEN_BYTES {
            return Err(TokenError::Malformed("it is too long"));
        }
        let parts = token.rsplit_once('.').and_then(|(signed, signature)| {
            let (header, claims) = signed.split_once('.')?;
            Some((signed, header, claims, signature))
        });
        let (signed, header, claims, signature) = parts
            .ok_or(TokenError::Malformed("a token must have three parts separated by dots"))?;
        // serde would also read the struct from an array.
        let header = Some(decode(header)?).filter(|json| json.trim_ascii_start().starts_with(b"{"));
        let header: TokenHeader = header
            .and_then(|json| serde_json::from_slice(&json).ok())
            .ok_or(TokenError::Malformed("the header is not a JSON object with an \"alg\""))?;
        if header.crit.is_some() {
            return Err(TokenError::Malformed("it has unsupported critical extensions"));
        }
        Ok(Self { header, signed, claims, signature })
    }

    fn claims(&self) -> Result<Claims, TokenError> {
        serde_json::from_slice(&decode(self.claims)?)
            .map(Claims)
            .map_err(|_| TokenError::Malformed("the claims are not a JSON object"))
    }
}

struct Claims(Map<String, Value>);

impl Claims {
    fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name)?.as_str()
    }

    /// Returns the values of a claim that is a string or a list of strings.
    fn list(&self, name: &str) -> Vec<&str> {
        match self.0.get(name) {
            Some(Value::String(text)) => vec![text],
            Some(Value::Array(texts)) => texts.iter().filter_map(Value::as_str).collect(),
            _ => Vec::new(),
        }
    }

    /// Returns a time claim in milliseconds since 1970; `None` if the claim is missing.
    fn time_ms(&self, name: &str) -> Result<Option<i64>, TokenError> {
        let Some(value) = self.0.get(name) else { return Ok(None) };
        let seconds = value.as_f64().filter(|seconds| *seconds >= 0.0);
        let seconds = seconds.ok_or(TokenError::Claim("a time claim is not a number"))?;
        // Casting a float saturates at the largest integer.
        Ok(Some((seconds * 1000.0) as i64))
    }

    /// Returns the owner of a token, if it is currently valid.
    fn owner(
        &self,
        subject_claim: &str,
        scope_claim: &str,
        clock_skew: Duration,
        now_ms: i64,
    ) -> Result<TokenOwner, TokenError> {
        let skew_ms = i64::try_from(clock_skew.as_millis()).unwrap_or(i64::MAX);
        let latest_ms = now_ms.saturating_add(skew_ms);
        let expires_ms = self.time_ms("exp")?;
        let expires_ms =
            expires_ms.ok_or(TokenError::Claim("the token has no expiration time (exp)"))?;
        let last_ms = expires_ms.saturating_add(skew_ms);
        if last_ms <= now_ms {
            return Err(TokenError::Claim("the token has expired"));
        }
        if self.time_ms("nbf")?.is_some_and(|begin_ms| begin_ms > latest_ms) {
            return Err(TokenError::Claim("the token is not valid yet; check the clocks"));
        }
        if self.time_ms("iat")?.is_some_and(|issued_ms| issued_ms > latest_ms) {
            return Err(TokenError::Claim("the token was issued in the future; check the clocks"));
        }
        let name = self.text(subject_claim).map(str::trim).filter(|name| !name.is_empty());
        let name = name.ok_or(TokenError::Claim("the token has no subject claim"))?;
        let scopes = self.list(scope_claim).into_iter().flat_map(str::split_whitespace);
        Ok(TokenOwner {
            name: name.to_owned(),
            scopes: scopes.map(str::to_owned).collect(),
            groups: Vec::new(),
            // A token that is accepted only thanks to the clock skew would otherwise expire
            // immediately.
            valid_until_ms: if expires_ms > now_ms { expires_ms } else { last_ms },
            signing_key: None,
            token_id: String::new(),
        })
    }
}
