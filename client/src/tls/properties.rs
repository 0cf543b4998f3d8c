//! Reads the TLS settings from Kafka's client properties.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use milena_auth::redact;
use milena_auth::tls::{
    CertificateStore, HostCheck, Identity, KeyStoreFile, LiveIdentity, LiveTruststore,
    StorePasswords, TlsError, TlsVersions, TruststoreFiles, live_client_config,
};
use tokio::sync::watch;

use super::connector::Tls;

impl Tls {
    /// Reads `ssl.*`, and the files that they name.
    pub(crate) fn from_properties(properties: &BTreeMap<String, String>) -> Result<Self, String> {
        Properties(properties).tls()
    }
}

struct Properties<'a>(&'a BTreeMap<String, String>);

impl Properties<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    /// Reads a keystore or truststore, either inline from the key `inline` or from the file that
    /// the key `location` names.
    fn store(&self, inline: &str, location: &str) -> Result<Option<Vec<u8>>, String> {
        if let Some(text) = self.get(inline) {
            return Ok(Some(text.as_bytes().to_vec()));
        }
        let Some(path) = self.get(location) else { return Ok(None) };
        milena_auth::text::read_bytes(path).map(Some).map_err(|error| {
            let path = if redact::may_contain_secret(path) { redact::HIDDEN } else { path };
            format!("{location}={path}: {error}")
        })
    }

    /// The file of a store, unless its text is inline.
    fn file(&self, inline: &str, location: &str) -> Option<PathBuf> {
        self.get(location).filter(|_| self.get(inline).is_none()).map(PathBuf::from)
    }

    fn tls(&self) -> Result<Tls, String> {
        let wrong = |key: &str, error: &dyn fmt::Display| format!("{key}: {error}");
        let trusted = self.store("ssl.truststore.certificates", "ssl.truststore.location")?;
        let authorities = trusted
            .map(|bytes| CertificateStore::open(&bytes, self.get("ssl.truststore.password")));
        let authorities = authorities.transpose();
        let key = self.store("ssl.keystore.key", "ssl.keystore.location")?;
        let chain = self.store("ssl.keystore.certificate.chain", "ssl.keystore.location")?;
        let identity = match (key, chain) {
            (Some(key), Some(chain)) => {
                let passwords = StorePasswords {
                    store: self.get("ssl.keystore.password"),
                    key: self.get("ssl.key.password"),
                };
                let identity = Identity::open(&key, &chain, passwords);
                Some(identity.map_err(|error| wrong("ssl.keystore", &error))?)
            }
            (None, None) => None,
            _ => {
                return Err(
                    "ssl.keystore.key and ssl.keystore.certificate.chain must be set together"
                        .into(),
                );
            }
        };
        let host_check = match self.0.get("ssl.endpoint.identification.algorithm") {
            Some(algorithm) if algorithm.trim().is_empty() => HostCheck::Off,
            Some(algorithm) if !algorithm.trim().eq_ignore_ascii_case("https") => {
                return Err(format!(
                    "ssl.endpoint.identification.algorithm={algorithm} is not valid; expected \
                     https, or empty to disable host name verification"
                ));
            }
            _ => HostCheck::Https,
        };
        let protocols = self.get("ssl.enabled.protocols").unwrap_or("TLSv1.2,TLSv1.3");
        let versions = TlsVersions::of_names(protocols.split(',')).ok_or_else(|| {
            format!(
                "ssl.enabled.protocols={protocols} has no supported protocol; use TLSv1.2 or \
                 TLSv1.3"
            )
        })?;
        let names = self.get("ssl.cipher.suites").unwrap_or_default();
        let suites = versions.cipher_suites().select(names.split(',')).map_err(|expected| {
            format!("ssl.cipher.suites={names} is not valid; expected {expected}")
        })?;
        let authorities = authorities.map_err(|error| wrong("ssl.truststore", &error))?;
        let owned = |key: &str| self.get(key).map(str::to_owned);
        let files = TruststoreFiles {
            truststore: self.file("ssl.truststore.certificates", "ssl.truststore.location"),
            password: owned("ssl.truststore.password"),
            crl: self.get("milena.ssl.crl.location").map(PathBuf::from),
        };
        let failed = |error: TlsError| error.to_string();
        let truststore = LiveTruststore::new(authorities.as_ref(), files).map_err(failed)?;
        let file =
            self.file("ssl.keystore.key", "ssl.keystore.location").map(|path| KeyStoreFile {
                path,
                store_password: owned("ssl.keystore.password"),
                key_password: owned("ssl.key.password"),
                trusted: None,
            });
        let configured = authorities.map(|_| truststore.clone());
        let identity = identity.map(|one| LiveIdentity::with_truststore(one, file, configured));
        let identity = identity.transpose().map_err(|error| wrong("ssl.keystore", &error))?;
        let config = live_client_config(identity.clone(), truststore.clone(), host_check, &suites);
        let (config, trust_changes) = (config.map_err(failed)?, watch::Sender::new(()));
        Ok(Tls { config, identity, truststore, trust_changes, follows_files: false })
    }
}
