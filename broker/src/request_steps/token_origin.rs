//! The credentials with which a delegation token was created. It ends when they are revoked.
//!
//! They are stored with the token as JSON. Only nodes that have the listener can judge them, by
//! their own truststore, key set and PLAIN users. SCRAM passwords are not among them: the
//! controller removes a token together with the password.

use std::fmt::Write as _;
use std::net::{IpAddr, Ipv4Addr};
use std::time::{Duration, UNIX_EPOCH};

use milena_auth::rustls::pki_types::CertificateDer;
use milena_auth::sasl::token::TokenKey;
use milena_auth::token::SigningKeyId;
use milena_protocol::codec::Text;
use milena_protocol::ids::NodeId;
use milena_protocol::metadata_record::DelegationTokenRecord;
use milena_runtime::config::ListenerSecurity;
use milena_runtime::request::ConnectionPeer;
use milena_runtime::security::{
    AclOperation, AclResource, Credential, CredentialKind, Principal, Requester,
};
use milena_runtime::system::clock::WallClock;
use serde::{Deserialize, Serialize};

use crate::broker::Broker;

/// The longest stored form. It has room for a chain of six certificates with 4096-bit keys.
const MAX_BYTES: usize = 24 << 10;

/// Where and how the requester of a token had authenticated.
#[derive(Debug, Serialize, Deserialize)]
pub struct TokenOrigin {
    /// The node that accepted the credentials.
    pub node: i32,
    /// When it did, in milliseconds since 1970. A certificate's later expiry revokes nothing.
    pub accepted_at_ms: i64,
    listener: String,
    address: IpAddr,
    credentials: Vec<OriginCredential>,
}

/// A credential without its secret. Bytes are in hexadecimal.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum OriginCredential {
    /// A client's chain, leaf first.
    Certificate(Vec<String>),
    /// The key that signed a bearer token.
    SigningKey(String),
    /// A digest under the key of the tokens, so the metadata alone allows no guessing.
    PlainPassword(String),
}

impl TokenOrigin {
    /// The stored form for a token that this client requests; `None` if it is too long.
    pub fn encode(broker: &Broker, peer: &ConnectionPeer) -> Option<Text> {
        let presented = peer.session.as_ref().map(|it| it.credentials()).unwrap_or_default();
        let describe = |credential: &Credential| match credential {
            Credential::Certificate { chain, .. } => {
                Some(OriginCredential::Certificate(chain.iter().map(|it| to_hex(it)).collect()))
            }
            Credential::BearerToken { signing_key, .. } => {
                signing_key.map(|key| OriginCredential::SigningKey(to_hex(&key.0)))
            }
            _ => None,
        };
        let mut credentials: Vec<_> = presented.iter().filter_map(|it| describe(it)).collect();
        // PLAIN is the only mechanism that leaves no credential in the session.
        if !presented.iter().any(|it| CredentialKind::SASL.contains(&it.kind()))
            && let Some(security) = broker.listeners.config().listener_security.get(&*peer.listener)
            && let Some(key) = broker.security.token_key.get()
        {
            let digest = plain_digest(security, key, &peer.requester.principal.name);
            credentials.extend(digest.map(OriginCredential::PlainPassword));
        }
        let origin = Self {
            node: broker.node_id.0,
            accepted_at_ms: WallClock.now().0,
            listener: peer.listener.to_string(),
            address: peer.requester.address,
            credentials,
        };
        let json = serde_json::to_string(&origin).ok()?;
        (json.len() <= MAX_BYTES).then(|| json.into())
    }

    /// Of a token that was stored without its origin, only the permission to create it for another
    /// user can be judged. It counts as revoked once a node has seen it granted, and then denied.
    pub fn of(token: &DelegationTokenRecord) -> Option<Self> {
        let unknown = || Self {
            node: NodeId::NONE.0,
            accepted_at_ms: i64::MAX,
            listener: String::new(),
            address: Ipv4Addr::UNSPECIFIED.into(),
            credentials: Vec::new(),
        };
        let stored = serde_json::from_str(&token.origin).ok();
        stored.or_else(|| (token.owner != token.requester).then(unknown))
    }

    /// Whether this node would still let the requester create the token; `None` if it cannot tell.
    pub fn is_accepted(&self, broker: &Broker, token: &DelegationTokenRecord) -> Option<bool> {
        let principal = Principal::parse(&token.requester)?;
        let requester = Requester { principal, address: self.address };
        let owner = AclResource::User(&token.owner);
        if token.owner != token.requester
            && !broker.security.authorizer.sees(&requester, AclOperation::CreateTokens, owner)
        {
            return Some(false);
        }
        let config = broker.listeners.config();
        let Some(security) = config.listener_security.get(&self.listener) else {
            // Other nodes may never have had the listener.
            return Some(self.credentials.is_empty() || self.node != broker.node_id.0);
        };
        for credential in &self.credentials {
            let is_accepted = match credential {
                OriginCredential::Certificate(chain) => self.is_trusted(security, chain)?,
                OriginCredential::SigningKey(key) => {
                    let key = SigningKeyId(from_hex(key)?.try_into().ok()?);
                    match security.sasl.as_ref().and_then(|it| it.tokens.as_ref()) {
                        Some(verifier) => verifier.has_key(&key)?,
                        None => false,
                    }
                }
                OriginCredential::PlainPassword(digest) => {
                    let key = broker.security.token_key.get()?;
                    plain_digest(security, key, &requester.principal.name).as_ref() == Some(digest)
                }
            };
            if !is_accepted {
                return Some(false);
            }
        }
        Some(true)
    }

    fn is_trusted(&self, security: &ListenerSecurity, chain: &[String]) -> Option<bool> {
        let chain = chain.iter().map(|it| from_hex(it).map(CertificateDer::from));
        let chain: Vec<CertificateDer<'static>> = chain.collect::<Option<_>>()?;
        let at = UNIX_EPOCH + Duration::from_millis(u64::try_from(self.accepted_at_ms).ok()?);
        Some(security.truststore.as_ref().is_some_and(|it| it.still_accepts_client(&chain, at)))
    }
}

/// Returns `None` if the listener has no such PLAIN user.
fn plain_digest(security: &ListenerSecurity, key: &TokenKey, user: &str) -> Option<String> {
    let password = security.sasl.as_ref()?.plain_users.get(user)?.reveal();
    // No token's id has a NUL, so this is no token's secret.
    Some(to_hex(&key.secret_of(&format!("{user}\0{password}"))))
}

fn to_hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    let byte = |at: usize| u8::from_str_radix(text.get(at..at + 2)?, 16).ok();
    (0..text.len()).step_by(2).map(byte).collect()
}
