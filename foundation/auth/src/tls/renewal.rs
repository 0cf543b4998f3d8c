//! Whether a certificate may replace another one while a node runs, as in Kafka.

use std::time::SystemTime;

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

/// The reason why a certificate may not replace another.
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
        "the truststore (ssl.truststore.location) does not have the CA of the new certificate, or \
         it is not valid now; other nodes would reject it. Add the CA to the truststore of every \
         node first"
    )]
    Authority,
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

/// Checks that a node with this truststore accepts the new certificate if it accepts the old one.
/// Nodes share the same truststore, so they could otherwise no longer reach each other.
pub fn check_authority(
    old: &Identity,
    new: &Identity,
    trusted: &CertificateStore,
) -> Result<(), RenewalError> {
    if accepts(trusted, old) && !accepts(trusted, new) {
        return Err(RenewalError::Authority);
    }
    Ok(())
}

fn accepts(trusted: &CertificateStore, identity: &Identity) -> bool {
    let (Ok(trusted), [leaf, intermediates @ ..]) = (Truststore::new(trusted), &*identity.chain)
    else {
        return false;
    };
    trusted.verify(leaf, intermediates, PeerRole::Server(None), SystemTime::now()).is_ok()
}
