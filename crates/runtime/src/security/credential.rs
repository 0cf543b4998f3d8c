//! The credentials on which open sessions rest, and whether each is still valid.

use std::fmt;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use milena_auth::rustls::pki_types::CertificateDer;
use milena_auth::tls::Validity;
use milena_auth::token::SigningKeyId;
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::previous_password::PreviousPassword;
use milena_protocol::codec::{SecretBytes, Text};
use milena_protocol::ids::Timestamp;

/// Whether a credential is still accepted by what verified it: a key set, a truststore with its
/// CRLs, or the registrations in the image. It may be called on any thread and must not block.
pub type CredentialCheck = Arc<dyn Fn(&MetadataImage) -> bool + Send + Sync>;

/// What a client authenticated with. PLAIN has no variant: its users are in the configuration,
/// which does not change while the node runs.
#[derive(Clone)]
pub enum Credential {
    /// The password of a SCRAM user.
    Password {
        user: Text,
        /// Valid while the user has one of these stored keys. There are several only after the
        /// session has itself changed the password.
        stored_keys: Vec<SecretBytes>,
    },
    /// A delegation token. Its expiry is read from the metadata, because it can change.
    DelegationToken { id: Text },
    /// A bearer token of an identity provider.
    BearerToken {
        /// When the token expires.
        expires_at: Timestamp,
        signing_key: Option<SigningKeyId>,
        /// Whether the current key set accepts it, and its user has not signed out.
        check: CredentialCheck,
    },
    /// A client's certificate chain.
    Certificate {
        /// The certificates as the client sent them, leaf first.
        chain: Vec<CertificateDer<'static>>,
        /// When the first certificate of the chain expires.
        expires_at: Option<Timestamp>,
        /// Whether the current truststore and CRLs accept it.
        check: CredentialCheck,
    },
    /// The identity of another node, checked against every new metadata image.
    Node {
        /// Whether the node still belongs to the cluster.
        check: CredentialCheck,
    },
}

/// The kind of a [`Credential`]. A session has at most one of each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CredentialKind {
    /// [`Credential::Password`].
    Password,
    /// [`Credential::DelegationToken`].
    DelegationToken,
    /// [`Credential::BearerToken`].
    BearerToken,
    /// [`Credential::Certificate`].
    Certificate,
    /// [`Credential::Node`].
    Node,
}

/// The result of checking a credential.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CredentialStatus {
    /// Valid until this time, which may have passed; `None` if it does not expire.
    ValidUntil(Option<Timestamp>),
    Revoked,
}

impl CredentialKind {
    /// The kinds that a SASL exchange can result in.
    pub const SASL: [Self; 3] = [Self::Password, Self::DelegationToken, Self::BearerToken];
    /// The kinds that a TLS handshake can result in.
    pub(super) const TLS: [Self; 2] = [Self::Certificate, Self::Node];
}

impl fmt::Display for CredentialKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Password => "password",
            Self::DelegationToken => "delegation token",
            Self::BearerToken => "bearer token",
            Self::Certificate => "certificate",
            Self::Node => "node identity",
        })
    }
}

impl Credential {
    /// The password that matched this stored key of a SCRAM credential.
    pub fn password(user: &str, stored_key: &[u8]) -> Self {
        Self::Password { user: user.into(), stored_keys: vec![stored_key.to_vec().into()] }
    }

    /// A certificate chain, leaf first, that is valid until its certificates in `path` expire or
    /// `check` rejects it.
    pub fn certificate(
        chain: &[CertificateDer<'static>],
        path: &[CertificateDer<'_>],
        check: CredentialCheck,
    ) -> Self {
        let expires_at = Validity::of_chain(path).map(|validity| {
            let since_epoch = validity.ends_at.duration_since(UNIX_EPOCH).unwrap_or_default();
            Timestamp(i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX))
        });
        Self::Certificate { chain: chain.to_vec(), expires_at, check }
    }

    pub fn kind(&self) -> CredentialKind {
        match self {
            Self::Password { .. } => CredentialKind::Password,
            Self::DelegationToken { .. } => CredentialKind::DelegationToken,
            Self::BearerToken { .. } => CredentialKind::BearerToken,
            Self::Certificate { .. } => CredentialKind::Certificate,
            Self::Node { .. } => CredentialKind::Node,
        }
    }

    pub(super) fn status(&self, image: &MetadataImage) -> CredentialStatus {
        let (is_valid, expires_at) = match self {
            Self::Password { user, stored_keys } => {
                let mut current = image.credentials_of(user);
                if current.any(|record| stored_keys.contains(&record.stored_key)) {
                    return CredentialStatus::ValidUntil(None);
                }
                let previous = PreviousPassword::of(image, user)
                    .filter(|previous| stored_keys.iter().any(|key| previous.has_stored_key(key)));
                (previous.is_some(), previous.map(|it| it.expires_at()))
            }
            Self::DelegationToken { id } => {
                let token = image.token(id);
                (token.is_some(), token.map(|it| it.expiration_timestamp.min(it.max_timestamp)))
            }
            Self::BearerToken { expires_at, check, .. } => (check(image), Some(*expires_at)),
            Self::Certificate { expires_at, check, .. } => (check(image), *expires_at),
            Self::Node { check } => (check(image), None),
        };
        if is_valid { CredentialStatus::ValidUntil(expires_at) } else { CredentialStatus::Revoked }
    }
}

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.kind())
    }
}
