//! Certificate revocation lists (RFC 5280), in PEM or DER.

use std::fmt;
use std::time::SystemTime;

use openssl::x509::{CrlStatus, X509, X509Crl, X509KeyUsage};

use super::certificate::system_time;
use super::pem;
use super::subject::distinguished_name;

/// Revocation lists whose signatures have been verified.
#[derive(Default)]
pub(super) struct RevocationLists {
    lists: Vec<X509Crl>,
    /// The content of the file.
    source: Vec<u8>,
}

/// Why a file of revocation lists cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum CrlError {
    #[error("it is not a certificate revocation list in PEM (BEGIN X509 CRL) or DER")]
    Malformed,
    #[error(
        "the revocation list of {0} is not signed by a CA of the truststore; add that CA's \
         certificate to the truststore, also if it is an intermediate CA"
    )]
    Unverified(String),
}

impl fmt::Debug for RevocationLists {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RevocationLists").field("lists", &self.lists.len()).finish_non_exhaustive()
    }
}

impl PartialEq for RevocationLists {
    fn eq(&self, other: &Self) -> bool {
        self.source == other.source
    }
}

impl RevocationLists {
    /// Reads one or more lists, each of which must be signed by one of the `trusted` CAs.
    pub fn read(source: Vec<u8>, trusted: &[X509]) -> Result<Self, CrlError> {
        let lists = parse(&source).filter(|lists| !lists.is_empty()).ok_or(CrlError::Malformed)?;
        let is_verified = |list: &&X509Crl| trusted.iter().any(|ca| is_signed_by(list, ca));
        if let Some(list) = lists.iter().find(|list| !is_verified(list)) {
            let issuer = list.issuer_name().to_der().ok();
            let issuer = issuer.and_then(|name| distinguished_name(&name));
            return Err(CrlError::Unverified(issuer.unwrap_or_default()));
        }
        Ok(Self { lists, source })
    }

    pub fn is_empty(&self) -> bool {
        self.lists.is_empty()
    }

    /// Whether a list of the certificate's issuer has its serial number.
    pub fn revokes(&self, certificate: &X509) -> bool {
        self.lists.iter().any(|list| matches!(list.get_by_cert(certificate), CrlStatus::Revoked(_)))
    }

    /// The earliest time at which a CA has announced its next list.
    pub fn next_update(&self) -> Option<SystemTime> {
        self.lists.iter().filter_map(|list| system_time(list.next_update()?)).min()
    }
}

fn parse(source: &[u8]) -> Option<Vec<X509Crl>> {
    if let [0x30, 0x80..=0xFF, ..] = source {
        // OpenSSL ignores what follows a list, which may be another one.
        let mut lists = Vec::new();
        let mut rest = source;
        while !rest.is_empty() {
            let list = X509Crl::from_der(rest).ok()?;
            rest = rest.strip_prefix(&list.to_der().ok()?[..])?;
            lists.push(list);
        }
        return Some(lists);
    }
    let blocks = pem::blocks(source).ok()?.into_iter().filter(|block| block.label == "X509 CRL");
    blocks.map(|block| X509Crl::from_der(&block.decode().ok()?).ok()).collect()
}

fn is_signed_by(list: &X509Crl, ca: &X509) -> bool {
    list.issuer_name().try_cmp(ca.subject_name()).is_ok_and(|order| order.is_eq())
        && ca.key_usage().is_none_or(|usage| usage.contains(X509KeyUsage::CRL_SIGN))
        && ca.public_key().and_then(|key| list.verify(&key)).unwrap_or(false)
}
