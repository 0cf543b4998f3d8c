//! Whether a certificate may replace another one while a node runs, as in Kafka.

use std::time::SystemTime;

use rustls::CertificateError;

use super::certificate::{alternative_names, parse};
use super::chain::PeerRole;
use super::stores::{CertificateStore, Identity};
use super::subject::subject;
use super::truststore::Truststore;

/// Which changes of a certificate are allowed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AllowedChanges {
    /// `ssl.allow.dn.changes`: the subject may differ.
    pub subject: bool,
    /// `ssl.allow.san.changes`: alternative names may be missing.
    pub alternative_names: bool,
}

/// The reason why a certificate or a truststore may not replace another.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RenewalError {
    /// The subject has changed. ACLs identify nodes by it.
    #[error(
        "the new certificate is for {new}, the old one for {old}; ssl.allow.dn.changes=true allows \
         that"
    )]
    Subject {
        /// The subject in use.
        old: String,
        /// The subject of the new certificate.
        new: String,
    },
    /// The new certificate lacks names under which clients reach this node.
    #[error(
        "the new certificate does not name {}; ssl.allow.san.changes=true allows that",
        .0.join(", ")
    )]
    AlternativeNames(Vec<String>),
    /// The truststore trusts only the CA of the old certificate.
    #[error(
        "the truststore (ssl.truststore.location) rejects the new certificate ({0}), so other \
         nodes would too. Include its intermediate CAs in the keystore, and add a new CA to the \
         truststore of every node first"
    )]
    Authority(String),
    /// The certificate lacks this extended key usage, or may not sign.
    #[error(
        "the certificate needs the extended key usage {0} and the key usage digitalSignature; \
         request one that has both"
    )]
    Purpose(&'static str),
    /// Peers reject the new certificate for this reason, even if they trust its CA.
    #[error("peers would reject the new certificate ({0}); replace it with one that is valid now")]
    Invalid(String),
    /// A new truststore rejects the certificate of this node.
    #[error(
        "the new truststore rejects the certificate of this node, so nodes would reject each \
         other. Keep the old CA in it until the keystores are replaced"
    )]
    OwnCertificate,
    /// The new certificate is malformed.
    #[error("the new certificate is malformed")]
    Malformed,
}

/// Checks that a certificate may replace the one in use. Additional alternative names are always
/// allowed.
///
/// # Errors
/// When the subject differs or an alternative name is missing, unless that is allowed.
pub fn check_renewal(
    old: &Identity,
    new: &Identity,
    allowed: AllowedChanges,
) -> Result<(), RenewalError> {
    let (Some(old), Some(new)) = (old.chain.first(), new.chain.first()) else {
        return Err(RenewalError::Malformed);
    };
    let Some(fields) = parse(new) else { return Err(RenewalError::Malformed) };
    if !allowed.subject {
        let (old, new) = (subject(old).unwrap_or_default(), subject(new).unwrap_or_default());
        if old != new {
            return Err(RenewalError::Subject { old, new });
        }
    }
    let old_fields = parse(old);
    if let Some(old_fields) = old_fields.filter(|_| !allowed.alternative_names) {
        let kept = alternative_names(&fields);
        let mut missing = alternative_names(&old_fields);
        missing.retain(|name| !kept.contains(name));
        if !missing.is_empty() {
            return Err(RenewalError::AlternativeNames(missing));
        }
    }
    Ok(())
}

/// Checks that peers accept the new certificate in this role if they accept the old one. Nodes
/// share the same truststore, so `trusted` stands for theirs.
pub(super) fn check_role(
    old: &Identity,
    new: &Identity,
    role: PeerRole<'_>,
    trusted: Option<&Truststore>,
) -> Result<(), RenewalError> {
    if check_alone(old, role).is_ok() {
        check_alone(new, role)?;
    }
    let Some(trusted) = trusted.filter(|it| verify(it, old, role).is_ok()) else { return Ok(()) };
    verify(trusted, new, role).map_err(|error| match error {
        CertificateError::Revoked => RenewalError::Invalid("it is revoked".to_owned()),
        error => RenewalError::Authority(error.to_string()),
    })
}

/// Checks what does not depend on the truststore of a peer: the dates, the key and the purposes.
pub(super) fn check_alone(identity: &Identity, role: PeerRole<'_>) -> Result<(), RenewalError> {
    let itself = Truststore::without_malformed(&CertificateStore(identity.chain.clone()));
    verify(&itself, identity, role).map_err(|error| match (error, role) {
        (CertificateError::InvalidPurpose, PeerRole::Client) => RenewalError::Purpose("clientAuth"),
        (CertificateError::InvalidPurpose, _) => RenewalError::Purpose("serverAuth"),
        (error, _) => RenewalError::Invalid(error.to_string()),
    })
}

pub(super) fn verify(
    trusted: &Truststore,
    identity: &Identity,
    role: PeerRole<'_>,
) -> Result<(), CertificateError> {
    let (leaf, intermediates) =
        identity.chain.split_first().ok_or(CertificateError::BadEncoding)?;
    trusted.verify(leaf, intermediates, role, SystemTime::now())
}
