//! Verifies a certificate chain against one trusted certificate.
//!
//! OpenSSL builds and validates the path, and matches the host name. The rules here only narrow
//! what it accepts, with one exception: as in Java, the dates of the trusted CA are not checked.
//! A few of its rejections are left to `webpki_path`.

use std::ffi::c_int;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use openssl::error::ErrorStack;
use openssl::nid::Nid;
use openssl::stack::StackRef;
use openssl::x509::store::{X509Store, X509StoreBuilder};
use openssl::x509::verify::{X509CheckFlags, X509VerifyFlags, X509VerifyParam};
use openssl::x509::{
    X509, X509ExtendedKeyUsage, X509KeyUsage, X509PurposeId, X509Ref, X509StoreContext,
    X509StoreContextRef,
};
use rustls::pki_types::{ServerName, UnixTime};
use rustls::{CertificateError, OtherError};

use super::algorithms::{ACCEPTED_KEYS, KeyType, has_strong_signature};
use super::certificate::{alternative_names, system_time};

/// OpenSSL's level for 112 bits of security: no SHA-1, and no RSA below 2048 bits.
const SECURITY_LEVEL: c_int = 2;
const MAX_INTERMEDIATES: c_int = 6;

/// The role in which a peer presents its certificate.
#[derive(Clone, Copy, Debug)]
pub enum PeerRole<'a> {
    Client,
    /// A server, which must have this name. `None` accepts any name.
    Server(Option<&'a ServerName<'a>>),
}

/// A chain as a peer has sent it.
pub(super) struct PresentedChain<'a> {
    pub leaf: &'a X509Ref,
    pub intermediates: &'a StackRef<X509>,
    pub role: PeerRole<'a>,
    pub now: SystemTime,
}

/// Why a chain does not lead to one trusted certificate.
pub(super) struct ChainFailure {
    pub error: CertificateError,
    /// Whether Java may accept the chain, so that webpki decides.
    pub is_disputed: bool,
}

impl From<CertificateError> for ChainFailure {
    fn from(error: CertificateError) -> Self {
        Self { error, is_disputed: false }
    }
}

impl PresentedChain<'_> {
    /// Returns the verified path, from the leaf to `anchor`.
    pub fn verify(&self, anchor: &X509Ref) -> Result<Vec<X509>, ChainFailure> {
        let checks_dates = anchor == self.leaf || check_dates(anchor, self.now).is_ok();
        let outcome = self.store(anchor, checks_dates).and_then(|store| {
            X509StoreContext::new()?.init(&store, self.leaf, self.intermediates, |context| {
                Ok(if context.verify_cert()? {
                    Ok(path(context))
                } else {
                    let is_disputed = is_disputed(context, anchor);
                    Err(ChainFailure { error: self.error(context), is_disputed })
                })
            })
        });
        let path = outcome.map_err(|_| CertificateError::BadEncoding)??;
        if !checks_dates {
            let mut issued = path.iter().rev().skip(1);
            issued.try_for_each(|certificate| check_dates(certificate, self.now))?;
        }
        self.check_restrictions(&path)?;
        Ok(path)
    }

    /// Applies Milena's own rules to a verified path.
    pub fn check_restrictions(&self, path: &[X509]) -> Result<(), CertificateError> {
        let (_anchor, issued) = path.split_last().ok_or(CertificateError::UnknownIssuer)?;
        if !issued.iter().all(|certificate| has_strong_signature(certificate)) {
            return Err(rejection("a certificate is signed with a hash weaker than SHA-256"));
        }
        let is_accepted =
            |one: &X509| one.public_key().is_ok_and(|key| KeyType::of(&key).is_some());
        if !path.iter().all(is_accepted) {
            return Err(rejection(format!("the key of a certificate is not {ACCEPTED_KEYS}")));
        }
        self.check_usage()?;
        self.check_common_name()
    }

    /// The `openssl` crate takes the parameters of a verification only through its store.
    fn store(&self, anchor: &X509Ref, checks_dates: bool) -> Result<X509Store, ErrorStack> {
        let mut parameters = X509VerifyParam::new()?;
        // Every certificate of a truststore is an anchor, not only a self-signed one.
        parameters.set_flags(X509VerifyFlags::PARTIAL_CHAIN)?;
        parameters.set_auth_level(SECURITY_LEVEL);
        parameters.set_depth(MAX_INTERMEDIATES);
        if checks_dates {
            parameters.set_time(unix_time(self.now).as_secs().try_into().unwrap_or_default());
        } else {
            parameters.set_flags(X509VerifyFlags::NO_CHECK_TIME)?;
        }
        parameters.set_purpose(match self.role {
            PeerRole::Client => X509PurposeId::SSL_CLIENT,
            PeerRole::Server(_) => X509PurposeId::SSL_SERVER,
        })?;
        // OpenSSL 3 falls back to the common name by default, and 4.1 only on request.
        let mut host_flags = X509CheckFlags::NO_PARTIAL_WILDCARDS;
        host_flags.set(X509CheckFlags::ALWAYS_CHECK_SUBJECT, !has_dns_name(self.leaf));
        parameters.set_hostflags(host_flags);
        match self.role {
            PeerRole::Server(Some(ServerName::IpAddress(address))) => {
                parameters.set_ip(IpAddr::from(*address))?;
            }
            PeerRole::Server(Some(name)) => {
                parameters.set_host(name.to_str().trim_end_matches('.'))?;
            }
            PeerRole::Server(None) | PeerRole::Client => {}
        }
        let mut store = X509StoreBuilder::new()?;
        store.set_param(&parameters)?;
        store.add_cert(anchor.to_owned())?;
        Ok(store.build())
    }

    /// Every supported handshake is signed. OpenSSL would also accept keys for encryption only, and
    /// the obsolete purpose Server Gated Cryptography.
    fn check_usage(&self) -> Result<(), CertificateError> {
        let purpose = match self.role {
            PeerRole::Client => X509ExtendedKeyUsage::SSL_CLIENT,
            PeerRole::Server(_) => X509ExtendedKeyUsage::SSL_SERVER,
        };
        let (usage, purposes) = (self.leaf.key_usage(), self.leaf.extended_key_usage());
        let may_sign = usage.is_none_or(|usage| usage.contains(X509KeyUsage::DIGITAL_SIGNATURE));
        let has_purpose = purposes.is_none_or(|purposes| purposes.contains(purpose));
        if may_sign && has_purpose { Ok(()) } else { Err(CertificateError::InvalidPurpose) }
    }

    /// Without DNS names, OpenSSL matches any common name, and Java only the most specific one.
    fn check_common_name(&self) -> Result<(), CertificateError> {
        let PeerRole::Server(Some(ServerName::DnsName(host))) = self.role else { return Ok(()) };
        let host = host.as_ref().trim_end_matches('.');
        match &common_names(self.leaf)[..] {
            [_, .., last] if !has_dns_name(self.leaf) && !last.eq_ignore_ascii_case(host) => {
                Err(self.name_mismatch())
            }
            _ => Ok(()),
        }
    }

    fn name_mismatch(&self) -> CertificateError {
        let PeerRole::Server(Some(expected)) = self.role else {
            return CertificateError::NotValidForName;
        };
        let mut presented = alternative_names(self.leaf);
        if presented.is_empty() {
            presented.extend(common_names(self.leaf).pop().map(|name| format!("CN={name}")));
        }
        // The names are the peer's, and end up in logs.
        let presented = presented.iter().map(|name| name.escape_debug().to_string()).collect();
        CertificateError::NotValidForNameContext { expected: expected.to_owned(), presented }
    }

    /// Translates OpenSSL's `X509_V_ERR_*`, so that the peer gets the matching alert.
    fn error(&self, context: &X509StoreContextRef) -> CertificateError {
        match context.error().as_raw() {
            2 | 18..=21 => CertificateError::UnknownIssuer,
            7 => CertificateError::BadSignature,
            9 | 10 => {
                let dates = context.current_cert().and_then(|one| check_dates(one, self.now).err());
                dates.unwrap_or(CertificateError::Expired)
            }
            26 => CertificateError::InvalidPurpose,
            34 => CertificateError::UnhandledCriticalExtension,
            62 | 64 => self.name_mismatch(),
            _ => rejection(context.error().error_string()),
        }
    }
}

/// OpenSSL takes a certificate with its issuer's name and no key identifiers for self-signed (18,
/// 19), and applies the purposes of the trusted CA (26). Java does neither.
fn is_disputed(context: &X509StoreContextRef, anchor: &X509Ref) -> bool {
    match context.error().as_raw() {
        18 | 19 => true,
        26 => context.current_cert() == Some(anchor),
        _ => false,
    }
}

fn has_dns_name(certificate: &X509Ref) -> bool {
    let names = certificate.subject_alt_names();
    names.is_some_and(|all| all.iter().any(|one| one.dnsname().is_some()))
}

fn path(context: &X509StoreContextRef) -> Vec<X509> {
    context.chain().into_iter().flatten().map(X509Ref::to_owned).collect()
}

fn common_names(certificate: &X509Ref) -> Vec<String> {
    let entries = certificate.subject_name().entries_by_nid(Nid::COMMONNAME);
    entries.map(|entry| entry.data().to_string().unwrap_or_default()).collect()
}

fn check_dates(certificate: &X509Ref, now: SystemTime) -> Result<(), CertificateError> {
    let date = |time| system_time(time).map(unix_time).ok_or(CertificateError::BadEncoding);
    let (not_before, not_after) = (date(certificate.not_before())?, date(certificate.not_after())?);
    let time = unix_time(now);
    if time < not_before {
        Err(CertificateError::NotValidYetContext { time, not_before })
    } else if time >= not_after {
        Err(CertificateError::ExpiredContext { time, not_after })
    } else {
        Ok(())
    }
}

pub(super) fn unix_time(time: SystemTime) -> UnixTime {
    UnixTime::since_unix_epoch(time.duration_since(UNIX_EPOCH).unwrap_or_default())
}

/// An error for which rustls has no variant.
pub(super) fn rejection(reason: impl Into<String>) -> CertificateError {
    CertificateError::Other(OtherError(Arc::new(Rejection(reason.into()))))
}

#[derive(thiserror::Error)]
#[error("{0}")]
struct Rejection(String);

/// rustls displays such errors through `Debug`.
impl fmt::Debug for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
