//! Trusted certificates and revocation lists, and the verification of peers against them.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use openssl::stack::Stack;
use openssl::x509::{X509, X509VerifyResult};
use rustls::CertificateError;
use rustls::pki_types::CertificateDer;

use super::certificate::{self, MAX_CHAIN_LENGTH};
use super::chain::{PeerRole, PresentedChain, rejection, unix_time};
use super::crl::{CrlError, RevocationLists};
use super::error::TlsError;
use super::stores::CertificateStore;
use super::subject::subject;
use super::webpki_path;

/// A parsed truststore. It does not change; see `LiveTruststore` for one that does.
#[derive(Clone)]
pub struct Truststore {
    certificates: CertificateStore,
    /// The same certificates, by OpenSSL's hash of their subject.
    by_subject: HashMap<u32, Vec<X509>>,
    pub(super) revocations: Arc<RevocationLists>,
}

impl fmt::Debug for Truststore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Truststore")
            .field("certificates", &self.certificates.0.len())
            .field("revocations", &self.revocations)
            .finish_non_exhaustive()
    }
}

impl Truststore {
    /// Parses the certificates of a truststore.
    ///
    /// # Errors
    /// When there is none, or one is malformed.
    pub fn new(certificates: &CertificateStore) -> Result<Self, TlsError> {
        let store = Self::without_malformed(certificates);
        if let Some(index) =
            certificates.0.iter().position(|one| !store.certificates.0.contains(one))
        {
            return Err(TlsError::Verifier(format!("its certificate {} is malformed", index + 1)));
        }
        if certificates.0.is_empty() {
            return Err(TlsError::Verifier("it has no certificate".to_owned()));
        }
        Ok(store)
    }

    /// Parses certificates, and skips those that are malformed or repeated.
    pub(super) fn without_malformed(certificates: &CertificateStore) -> Self {
        let mut store = Self {
            certificates: CertificateStore::default(),
            by_subject: HashMap::new(),
            revocations: Arc::default(),
        };
        for der in &certificates.0 {
            let Some(parsed) = certificate::parse(der) else { continue };
            let same_name = store.by_subject.entry(parsed.subject_name_hash()).or_default();
            if !same_name.contains(&parsed) {
                same_name.push(parsed);
                store.certificates.0.push(der.clone());
            }
        }
        store
    }

    /// The trusted certificates.
    pub fn certificates(&self) -> &CertificateStore {
        &self.certificates
    }

    /// Replaces the revocation lists by those of a file.
    pub(super) fn read_revocations(&mut self, file: Vec<u8>) -> Result<(), CrlError> {
        let trusted: Vec<X509> = self.by_subject.values().flatten().cloned().collect();
        self.revocations = Arc::new(RevocationLists::read(file, &trusted)?);
        Ok(())
    }

    /// The subjects of the trusted certificates in DER, sorted.
    pub(super) fn subjects(&self) -> Vec<Vec<u8>> {
        let all = self.by_subject.values().flatten();
        let mut subjects: Vec<_> = all.filter_map(|one| one.subject_name().to_der().ok()).collect();
        subjects.sort();
        subjects.dedup();
        subjects
    }

    /// Verifies the chain that a peer has sent, at the time `now`.
    ///
    /// # Errors
    /// When the chain is malformed, untrusted, expired, revoked, weak, or not valid for the role.
    pub fn verify(
        &self,
        leaf_der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        role: PeerRole<'_>,
        now: SystemTime,
    ) -> Result<(), CertificateError> {
        if intermediates.len() >= MAX_CHAIN_LENGTH {
            return Err(rejection(format!("the chain has over {MAX_CHAIN_LENGTH} certificates")));
        }
        // A client whose subject cannot be formatted would be anonymous.
        let leaf = subject(leaf_der).and_then(|_| certificate::parse_cached(leaf_der));
        let leaf = leaf.ok_or(CertificateError::BadEncoding)?;
        let is_trusted_itself = self.named(leaf.subject_name_hash()).contains(&leaf);
        let mut issuers = Stack::new().map_err(|_| CertificateError::BadEncoding)?;
        let mut names = vec![leaf.issuer_name_hash()];
        for der in intermediates.iter().filter(|_| !is_trusted_itself) {
            let issuer = certificate::parse_cached(der).ok_or(CertificateError::BadEncoding)?;
            if !names.contains(&issuer.issuer_name_hash()) {
                names.push(issuer.issuer_name_hash());
            }
            issuers.push(issuer).map_err(|_| CertificateError::BadEncoding)?;
        }
        let chain = PresentedChain { leaf: &leaf, intermediates: &issuers, role, now };
        if is_trusted_itself {
            return self.check_revocation(chain.verify(&leaf).map_err(|failure| failure.error)?);
        }
        // OpenSSL tries only one of several CAs with the same name, so each gets its own attempt.
        let mut failure = CertificateError::UnknownIssuer;
        let mut disputed = Vec::new();
        for anchor in names.into_iter().flat_map(|name| self.named(name)) {
            let rejected = match chain.verify(anchor) {
                Ok(path) => return self.check_revocation(path),
                Err(rejected) => rejected,
            };
            if rejected.is_disputed {
                disputed.push(anchor);
            }
            if is_inconclusive(&failure) {
                failure = rejected.error;
            }
        }
        if disputed.is_empty() {
            return Err(failure);
        }
        let path = webpki_path::verify(leaf_der, intermediates, &disputed, role, unix_time(now))
            .map_err(|error| webpki_path::specific_error(&error).unwrap_or(failure))?;
        chain.check_restrictions(&path)?;
        self.check_revocation(path)
    }

    fn named(&self, subject_hash: u32) -> &[X509] {
        self.by_subject.get(&subject_hash).map_or(&[], Vec::as_slice)
    }

    /// Checks a verified path, and the trusted CAs above it: a root may revoke an intermediate CA
    /// that is in the truststore itself.
    fn check_revocation(&self, mut path: Vec<X509>) -> Result<(), CertificateError> {
        if self.revocations.is_empty() {
            return Ok(());
        }
        while let Some(last) = path.last()
            && let Some(issuer) = self.named(last.issuer_name_hash()).iter().find(|issuer| {
                !path.contains(issuer) && issuer.issued(last) == X509VerifyResult::OK
            })
        {
            path.push(issuer.clone());
        }
        let is_revoked = path.iter().any(|certificate| self.revocations.revokes(certificate));
        if is_revoked { Err(CertificateError::Revoked) } else { Ok(()) }
    }
}

/// Whether an error only says that the chain belongs to another CA.
fn is_inconclusive(error: &CertificateError) -> bool {
    matches!(error, CertificateError::UnknownIssuer | CertificateError::BadSignature)
}
