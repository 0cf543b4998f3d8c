//! The entries of a keystore or truststore, whatever its format.

use std::fmt;

use openssl::pkey::Id;
use openssl::x509::{X509, X509VerifyResult};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::certificate::{self, MAX_CHAIN_LENGTH};
use super::encryption::{IterationBudget, decrypt_key};
use super::store_error::StoreError;

/// The keys and certificates of a store. Certificates are not parsed yet.
pub struct StoreEntries {
    pub(super) keys: Vec<KeyEntry>,
    /// The certificates that are trusted if this is a truststore.
    pub(super) trusted: Vec<CertificateDer<'static>>,
    /// Certificates in no order, from which the chain of a key is completed.
    pub(super) issuers: Vec<CertificateDer<'static>>,
    pub(super) budget: IterationBudget,
}

/// A private key with its certificate chain.
pub(super) struct KeyEntry {
    pub alias: String,
    pub key: StoredKey,
    pub chain: Vec<CertificateDer<'static>>,
}

pub(super) enum StoredKey {
    Plain(PrivateKeyDer<'static>),
    /// An `EncryptedPrivateKeyInfo`.
    Encrypted(Vec<u8>),
}

impl fmt::Debug for StoreEntries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreEntries")
            .field("keys", &self.keys.len())
            .field("trusted", &self.trusted.len())
            .finish_non_exhaustive()
    }
}

impl StoreEntries {
    pub(super) fn new(budget: IterationBudget) -> Self {
        Self { keys: Vec::new(), trusted: Vec::new(), issuers: Vec::new(), budget }
    }

    /// Decrypts the private key that a node or client uses. No password means the empty one.
    ///
    /// # Errors
    /// When there is no key, or the password is wrong or missing.
    pub fn private_key(
        &self,
        password: Option<&str>,
    ) -> Result<PrivateKeyDer<'static>, StoreError> {
        let encrypted = match &self.preferred_key().ok_or(StoreError::NoKey)?.key {
            StoredKey::Plain(key) => return Ok(key.clone_key()),
            StoredKey::Encrypted(encrypted) => encrypted,
        };
        let mut budget = self.budget;
        match decrypt_key(encrypted, password.unwrap_or_default(), &mut budget) {
            Ok(key) => Ok(PrivateKeyDer::Pkcs8(key.into())),
            Err(StoreError::WrongKeyPassword) if password.is_none() => {
                Err(StoreError::KeyPasswordNeeded)
            }
            Err(error) => Err(error),
        }
    }

    /// The certificate of that key, followed by those of its CAs.
    pub(super) fn chain(&self) -> Vec<CertificateDer<'static>> {
        let mut chain = self.preferred_key().map(|entry| entry.chain.clone()).unwrap_or_default();
        let issuers = self.issuers.iter().filter_map(|der| Some((der, certificate::parse(der)?)));
        let issuers: Vec<(_, X509)> = issuers.collect();
        while chain.len() < MAX_CHAIN_LENGTH
            && let Some(last) = chain.last().and_then(|last| certificate::parse(last))
            && let Some((der, _)) = issuers.iter().find(|(der, issuer)| {
                !chain.contains(der) && issuer.issued(&last) == X509VerifyResult::OK
            })
        {
            chain.push((*der).clone());
        }
        chain
    }

    /// Of several keys, Kafka uses an EC key before others, and then the first alias in the order
    /// of a Java `HashMap`. The same choice keeps the principal and the host names of a store.
    fn preferred_key(&self) -> Option<&KeyEntry> {
        if let [only] = &self.keys[..] {
            return Some(only);
        }
        self.keys.iter().min_by_key(|entry| {
            let leaf = entry.chain.first().and_then(|leaf| certificate::parse(leaf));
            let key_type = leaf.and_then(|leaf| leaf.public_key().ok()).map(|key| key.id());
            (key_type.is_none(), key_type != Some(Id::EC), java_bucket(&entry.alias))
        })
    }
}

/// The bucket of an alias in a `HashMap` of the default size.
fn java_bucket(alias: &str) -> u32 {
    let add = |hash: u32, unit: u16| hash.wrapping_mul(31).wrapping_add(unit.into());
    let hash = alias.to_lowercase().encode_utf16().fold(0, add);
    (hash ^ (hash >> 16)) % 16
}
