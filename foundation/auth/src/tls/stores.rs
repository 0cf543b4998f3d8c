//! Reads keystores and truststores in PEM, PKCS12, JKS and JCEKS. The first bytes determine the
//! format, because file names and `ssl.keystore.type` are often wrong.

use std::fmt;

use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::encryption::IterationBudget;
use super::store_entries::{KeyEntry, StoreEntries, StoredKey};
use super::store_error::StoreError;
use super::{jks, pem, pkcs12};

/// Java's maximum of five million, for each of the MAC, the certificates and the key.
const MAX_ITERATIONS: u32 = 15_000_000;

/// A private key and its certificate.
#[derive(Debug)]
pub struct Identity {
    /// The certificate, followed by those of the intermediate CAs.
    pub chain: Vec<CertificateDer<'static>>,
    /// The key. Its `Debug` output is redacted.
    pub key: PrivateKeyDer<'static>,
}

impl Clone for Identity {
    fn clone(&self) -> Self {
        Self { chain: self.chain.clone(), key: self.key.clone_key() }
    }
}

/// Trusted certificates: those of CAs, or of single peers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CertificateStore(pub Vec<CertificateDer<'static>>);

/// The passwords of a keystore. An empty password is the same as none.
#[derive(Clone, Copy, Default)]
pub struct StorePasswords<'a> {
    /// `ssl.keystore.password`, for PKCS12 and JKS.
    pub store: Option<&'a str>,
    /// `ssl.key.password`, for the private key. The default is the password of the store.
    pub key: Option<&'a str>,
}

impl fmt::Debug for StorePasswords<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StorePasswords").finish_non_exhaustive()
    }
}

impl Identity {
    /// Reads a key and its certificates, which need no password.
    pub fn read(key: &[u8], chain: &[u8]) -> Result<Self, StoreError> {
        Self::open(key, chain, StorePasswords::default())
    }

    /// Reads a private key and its certificates. In PEM they may be in two texts or in one, which
    /// is then given twice. A PKCS12 or JKS store is given as `key`, and `chain` is ignored.
    ///
    /// # Errors
    /// When the key or the certificate is missing, a password is wrong or missing, or the format is
    /// not supported.
    pub fn open(
        key: &[u8],
        chain: &[u8],
        passwords: StorePasswords<'_>,
    ) -> Result<Self, StoreError> {
        let entries = parse_store(key, passwords.store, MAX_ITERATIONS)?;
        let password = non_empty(passwords.key).or(non_empty(passwords.store));
        let private_key = entries.private_key(password)?;
        let chain = match StoreFormat::of(key) {
            StoreFormat::Pem => pem_certificates(chain)?,
            StoreFormat::Pkcs12 | StoreFormat::Jks => entries.chain(),
        };
        if chain.is_empty() {
            return Err(StoreError::NoCertificate);
        }
        Ok(Self { chain, key: private_key })
    }
}

impl CertificateStore {
    /// Reads a truststore that needs no password.
    pub fn read(bytes: &[u8]) -> Result<Self, StoreError> {
        Self::open(bytes, None)
    }

    /// Reads a truststore. Without a password, the integrity of PKCS12 and JKS is not checked.
    ///
    /// # Errors
    /// When there is no certificate, the password is wrong or missing, or the format is not
    /// supported.
    pub fn open(bytes: &[u8], password: Option<&str>) -> Result<Self, StoreError> {
        let trusted = match StoreFormat::of(bytes) {
            StoreFormat::Pem if non_empty(password).is_none() => pem_certificates(bytes)?,
            _ => parse_store(bytes, password, MAX_ITERATIONS)?.trusted,
        };
        if trusted.is_empty() { Err(StoreError::NoCertificate) } else { Ok(Self(trusted)) }
    }
}

/// Reads the entries of a store in any format. At most `max_iterations` of key derivation are
/// spent on the store and its key together.
///
/// # Errors
/// When the store is malformed, the password is wrong or missing, or the encryption is not
/// supported.
pub fn parse_store(
    bytes: &[u8],
    password: Option<&str>,
    max_iterations: u32,
) -> Result<StoreEntries, StoreError> {
    let (password, budget) = (non_empty(password), IterationBudget(max_iterations));
    match StoreFormat::of(bytes) {
        StoreFormat::Jks => jks::read(bytes, password, budget),
        StoreFormat::Pkcs12 => pkcs12::read(bytes, password, budget),
        StoreFormat::Pem if password.is_some() => Err(StoreError::PasswordForPem),
        StoreFormat::Pem => pem_key(bytes, budget),
    }
}

enum StoreFormat {
    Pem,
    Pkcs12,
    Jks,
}

impl StoreFormat {
    fn of(bytes: &[u8]) -> Self {
        match bytes {
            [0xFE, 0xED, 0xFE, 0xED, ..] | [0xCE, 0xCE, 0xCE, 0xCE, ..] => Self::Jks,
            // A text can begin with 0x30 too, which is the digit 0.
            [0x30, 0x80..=0xFF, ..] => Self::Pkcs12,
            _ => Self::Pem,
        }
    }
}

fn non_empty(password: Option<&str>) -> Option<&str> {
    password.filter(|password| !password.is_empty())
}

fn pem_certificates(text: &[u8]) -> Result<Vec<CertificateDer<'static>>, StoreError> {
    let blocks = pem::blocks(text)?.into_iter();
    let blocks = blocks.filter(|block| matches!(&*block.label, "CERTIFICATE" | "X509 CERTIFICATE"));
    blocks.map(|block| block.decode().map(CertificateDer::from)).collect()
}

/// Reads the only private key of a text. Its chain may be in another text.
fn pem_key(text: &[u8], budget: IterationBudget) -> Result<StoreEntries, StoreError> {
    let mut entries = StoreEntries::new(budget);
    for block in pem::blocks(text)? {
        let key = match &*block.label {
            "PRIVATE KEY" => StoredKey::Plain(PrivateKeyDer::Pkcs8(block.decode()?.into())),
            "RSA PRIVATE KEY" => StoredKey::Plain(PrivateKeyDer::Pkcs1(block.decode()?.into())),
            "EC PRIVATE KEY" => StoredKey::Plain(PrivateKeyDer::Sec1(block.decode()?.into())),
            "ENCRYPTED PRIVATE KEY" => StoredKey::Encrypted(block.decode()?),
            _ => continue,
        };
        entries.keys.push(KeyEntry { alias: String::new(), key, chain: Vec::new() });
    }
    if entries.keys.len() > 1 { Err(StoreError::SeveralKeys) } else { Ok(entries) }
}
