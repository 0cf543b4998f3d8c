//! The configuration file of a client that authenticates with SCRAM: addresses, user, password and
//! trusted CAs, in the formats of Kafka's Java client and of librdkafka.

use std::fmt;
use std::path::Path;

use openssl::x509::{X509, X509VerifyResult};

use crate::jaas::{self, JaasConfig, LoginModule};
use crate::properties::{self, write_entry};
use crate::tls::{CertificateStore, Identity};

/// The properties of a client that authenticates with SCRAM. They display in Java's format.
#[derive(Clone, PartialEq, Eq)]
pub struct ClientProperties {
    /// `bootstrap.servers`.
    pub bootstrap: String,
    /// The mechanism, such as `SCRAM-SHA-256`.
    pub mechanism: String,
    pub user: String,
    pub password: String,
    /// The trusted CA certificates, in PEM. Without any, the client trusts its system's.
    pub authorities: Option<String>,
    /// Whether connections use TLS.
    pub is_encrypted: bool,
}

impl ClientProperties {
    /// Whether a properties file has the credentials of this user.
    pub fn is_login_of(file: &[u8], user: &str) -> bool {
        let entries = properties::parse(file).unwrap_or_default();
        entries.iter().filter(|entry| entry.key == "sasl.jaas.config").any(|entry| {
            JaasConfig::read(&entry.value).is_ok_and(|jaas| jaas.option("username") == Some(user))
        })
    }

    /// Replaces the password in a file that this type has written. Returns `None` if the file has
    /// no such entry for the user.
    pub fn with_password(file: &str, user: &str, password: &str) -> Option<String> {
        let entries = properties::parse(file.as_bytes()).ok()?;
        let stored = entries.iter().rfind(|entry| entry.key == "sasl.jaas.config")?;
        let stored = JaasConfig::read(&stored.value).ok()?;
        let entry = |password: &str| {
            let mut entry = String::new();
            let value =
                jaas::format(LoginModule::Scram, [("username", user), ("password", password)]);
            write_entry(&mut entry, "sasl.jaas.config", &value).ok().map(|()| entry)
        };
        let (old, new) = (entry(stored.option("password")?)?, entry(password)?);
        file.contains(&old).then(|| file.replace(&old, &new))
    }

    /// The same in the format of librdkafka and kcat, which read the CA certificates from
    /// `ca_file`. `None` if a value has a line break or outer white space: the format has no
    /// escapes.
    pub fn to_librdkafka(&self, ca_file: &Path) -> Option<String> {
        let mut entries = vec![
            ("bootstrap.servers", self.bootstrap.as_str()),
            ("security.protocol", self.protocol()),
            ("sasl.mechanism", &self.mechanism),
            ("sasl.username", &self.user),
            ("sasl.password", &self.password),
        ];
        if self.authorities.is_some() {
            entries.push(("ssl.ca.location", ca_file.to_str()?));
        }
        let lines = entries.into_iter().map(|(key, value)| {
            let fits = value.trim() == value && !value.contains(['\n', '\r']);
            fits.then(|| format!("{key}={value}\n"))
        });
        lines.collect()
    }

    fn protocol(&self) -> &'static str {
        if self.is_encrypted { "SASL_SSL" } else { "SASL_PLAINTEXT" }
    }
}

impl fmt::Debug for ClientProperties {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientProperties").field("user", &self.user).finish_non_exhaustive()
    }
}

impl fmt::Display for ClientProperties {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let options = [("username", self.user.as_str()), ("password", self.password.as_str())];
        write_entry(f, "bootstrap.servers", &self.bootstrap)?;
        write_entry(f, "security.protocol", self.protocol())?;
        write_entry(f, "sasl.mechanism", &self.mechanism)?;
        write_entry(f, "sasl.jaas.config", &jaas::format(LoginModule::Scram, options))?;
        let Some(authorities) = &self.authorities else { return Ok(()) };
        write_entry(f, "ssl.truststore.type", "PEM")?;
        write_entry(f, "ssl.truststore.certificates", authorities.trim_end())
    }
}

pub fn truststore_pem(truststore: &CertificateStore) -> String {
    let certificates = truststore.0.iter().filter_map(|der| X509::from_der(der).ok());
    certificates.filter_map(|certificate| to_pem(&certificate)).collect()
}

/// The root CA that clients of a server must trust, in PEM, if the server's chain or its
/// truststore has it. This selects a certificate; it verifies nothing.
pub fn root_pem(server: &Identity, truststore: &CertificateStore) -> Option<String> {
    let all = server.chain.iter().chain(&truststore.0);
    let all: Vec<X509> = all.filter_map(|der| X509::from_der(der).ok()).collect();
    let mut current = all.first()?;
    for _ in &all {
        let is_signed_by = |issuer: &X509| {
            issuer.public_key().and_then(|key| current.verify(&key)).unwrap_or(false)
        };
        if is_signed_by(current) {
            return to_pem(current);
        }
        let is_issuer = |it: &&X509| it.issued(current) == X509VerifyResult::OK && is_signed_by(it);
        current = all.iter().find(is_issuer)?;
    }
    None
}

fn to_pem(certificate: &X509) -> Option<String> {
    String::from_utf8(certificate.to_pem().ok()?).ok()
}
