//! Loads the private key with which a node or client signs its handshakes.
//!
//! `ring` signs with the keys that it supports. OpenSSL signs with the others: P-521, Ed448, RSA
//! beyond 4096 bits, and the EC keys of Java, which lack their public half.

use std::fmt;
use std::sync::Arc;

use openssl::pkey::{PKey, Private};
use rustls::crypto::ring::sign::any_supported_type;
use rustls::sign::{CertifiedKey, Signer, SigningKey};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};

use super::algorithms::{ACCEPTED_KEYS, HandshakeScheme, KeyType, SCHEMES};
use super::certificate;
use super::error::TlsError;
use super::stores::Identity;

/// Loads a key and checks that it belongs to the first certificate of its chain.
pub(super) fn certified_key(identity: &Identity) -> Result<CertifiedKey, TlsError> {
    let invalid = |reason: &str| TlsError::Rustls(Error::General(reason.to_owned()));
    let leaf = identity.chain.first().and_then(|leaf| certificate::parse(leaf));
    let public_key = leaf.and_then(|leaf| leaf.public_key().ok());
    let public_key = public_key.ok_or_else(|| invalid("the certificate is malformed"))?;
    let key_type = KeyType::of(&public_key).ok_or_else(|| {
        invalid(&format!("the key of the certificate is weak or unsupported; use {ACCEPTED_KEYS}"))
    })?;
    let encoded = public_key.public_key_to_der().unwrap_or_default();
    if let Ok(key) = any_supported_type(&identity.key)
        && key.public_key().is_some_and(|own| own.as_ref() == encoded)
    {
        return Ok(CertifiedKey::new(identity.chain.clone(), key));
    }
    let key = PKey::private_key_from_der(identity.key.secret_der())
        .map_err(|_| invalid("the private key is malformed"))?;
    // A stored public half says nothing about the private one, so a signature is tried.
    let is_match = SCHEMES.iter().filter(|scheme| scheme.key_type == key_type).any(|scheme| {
        let signature = scheme.sign(&key, &encoded);
        signature.and_then(|signed| scheme.verify(&public_key, &encoded, &signed)).unwrap_or(false)
    });
    if !is_match {
        return Err(invalid("the private key does not match the first certificate of the chain"));
    }
    Ok(CertifiedKey::new(identity.chain.clone(), Arc::new(OpenSslKey { key, key_type })))
}

#[derive(Clone)]
struct OpenSslKey {
    key: PKey<Private>,
    key_type: KeyType,
}

impl fmt::Debug for OpenSslKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OpenSslKey").field("key_type", &self.key_type).finish_non_exhaustive()
    }
}

impl SigningKey for OpenSslKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let mut schemes = SCHEMES.into_iter().filter(|scheme| scheme.key_type == self.key_type);
        let scheme = schemes.find(|scheme| offered.contains(&scheme.name))?;
        Some(Box::new(OpenSslSigner { key: self.clone(), scheme }))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        match self.key_type {
            KeyType::Rsa | KeyType::RsaPss => SignatureAlgorithm::RSA,
            KeyType::P256 | KeyType::P384 | KeyType::P521 => SignatureAlgorithm::ECDSA,
            KeyType::Ed25519 => SignatureAlgorithm::ED25519,
            KeyType::Ed448 => SignatureAlgorithm::ED448,
        }
    }
}

#[derive(Debug)]
struct OpenSslSigner {
    key: OpenSslKey,
    scheme: HandshakeScheme,
}

impl Signer for OpenSslSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature = self.scheme.sign(&self.key.key, message);
        signature.map_err(|_| Error::General("the handshake cannot be signed".to_owned()))
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme.name
    }
}
