//! TLS and SASL for connections, configured with the same properties as Kafka's own clients.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use milena_auth::redact;
use milena_auth::tls::{
    AllowedChanges, CertificateStore, HostCheck, Identity, KeyStoreFile, LiveIdentity,
    LiveTruststore, StorePasswords, TlsError, TlsVersions, TruststoreFiles, live_client_config,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::{self, AlertDescription, CertificateError, ClientConfig};

use crate::login::Login;
use crate::security_keys;
use crate::server_trust::ServerTrust;
use crate::stream::{ReadHalf, WriteHalf, join_for_tls};
use crate::tcp::TcpStream;

/// The encryption and authentication settings of connections. The default has neither.
#[derive(Clone, Default)]
pub struct Security {
    tls: Option<Arc<ClientConfig>>,
    identity: Option<Arc<LiveIdentity>>,
    truststore: Option<Arc<LiveTruststore>>,
    /// Notifies open connections of a change of the truststore; `None` without TLS.
    trust_changes: Option<watch::Sender<()>>,
    login: Option<Arc<Login>>,
    follows_files: bool,
}

impl fmt::Debug for Security {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mechanism = self.login.as_ref().map(|login| login.mechanism());
        f.debug_struct("Security")
            .field("is_encrypted", &self.tls.is_some())
            .field("mechanism", &mechanism)
            .finish()
    }
}

/// An error in the security properties. The message names keys and files, but no secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SecurityError(String);

impl Security {
    /// Reads `security.protocol`, `ssl.*` and `sasl.*` as Kafka's clients do. Other keys are left
    /// to others. Stores are PEM, PKCS12 or JKS; `milena.ssl.crl.location` names a file with
    /// revocation lists. Files are read here, once.
    ///
    /// # Errors
    /// When a value is invalid, or a file cannot be used.
    pub fn from_properties(properties: &BTreeMap<String, String>) -> Result<Self, SecurityError> {
        Self::read(&Properties(properties))
            .map_err(|error| SecurityError(security_keys::scrub(error.0, properties)))
    }

    fn read(properties: &Properties<'_>) -> Result<Self, SecurityError> {
        let protocol = properties.get("security.protocol").unwrap_or("PLAINTEXT");
        let (is_encrypted, has_login) = match protocol.to_ascii_uppercase().as_str() {
            "PLAINTEXT" => (false, false),
            "SSL" => (true, false),
            "SASL_PLAINTEXT" => (false, true),
            "SASL_SSL" => (true, true),
            _ => {
                return Err(SecurityError(format!(
                    "security.protocol={protocol} is not valid; expected PLAINTEXT, SSL, \
                     SASL_PLAINTEXT or SASL_SSL"
                )));
            }
        };
        security_keys::check(properties.0, is_encrypted, has_login).map_err(SecurityError)?;
        let tls = if is_encrypted { properties.tls()? } else { Self::default() };
        let login = if has_login {
            {
                let login = Login::from_properties(properties.0).map_err(SecurityError)?;
                Some(Arc::new(login))
            }
        } else {
            None
        };
        Ok(Self { login, ..tls })
    }

    /// Returns the client's own key and certificate, which can be replaced at runtime.
    pub fn identity(&self) -> Option<&Arc<LiveIdentity>> {
        self.identity.as_ref()
    }

    /// The trusted CAs and their revocation lists, which can be replaced or reloaded too.
    pub fn truststore(&self) -> Option<&Arc<LiveTruststore>> {
        self.truststore.as_ref()
    }

    /// Verifies the servers of all open Kafka connections with these settings against the current
    /// [`Self::truststore`], and closes the connections to those that it rejects.
    pub fn recheck_servers(&self) {
        if let Some(changes) = &self.trust_changes {
            changes.send_replace(());
        }
    }

    /// Call it before the TLS handshake, so that no change of the truststore is missed.
    pub(crate) fn server_trust(&self) -> Option<ServerTrust> {
        let changes = self.trust_changes.as_ref()?.subscribe();
        Some(ServerTrust { truststore: self.truststore.clone()?, changes })
    }

    /// Rereads the keystore and the truststore before each connection, for files that are replaced
    /// while the client runs. A file that cannot be used leaves its previous content in use.
    #[must_use]
    pub fn following_files(self) -> Self {
        Self { follows_files: true, ..self }
    }

    pub(crate) fn into_tls(self) -> Option<Arc<ClientConfig>> {
        self.tls
    }

    /// Opens a connection to `HOST:PORT` for another protocol than Kafka's: with TLS if that is
    /// configured, and never with SASL.
    ///
    /// # Errors
    /// When the connection or the TLS handshake fails.
    pub async fn connect(
        &self,
        address: &str,
    ) -> io::Result<(impl AsyncRead + Unpin + use<>, impl AsyncWrite + Unpin + use<>)> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (read, write, _) = self.encrypt(address, stream).await.map_err(io::Error::other)?;
        Ok((read, write))
    }

    fn reload_files(&self) {
        if let Some(truststore) = &self.truststore {
            let _ = truststore.reload();
        }
        if let Some(identity) = &self.identity {
            let _ = identity.reload(AllowedChanges { subject: true, alternative_names: true });
        }
    }

    /// Encrypts a new connection to `HOST:PORT`, if that is wanted. Also returns the server's
    /// certificate chain, leaf first.
    pub(crate) async fn encrypt(
        &self,
        address: &str,
        stream: TcpStream,
    ) -> Result<(ReadHalf, WriteHalf, Vec<CertificateDer<'static>>), String> {
        let (read, write) = stream.into_split();
        let Some(config) = &self.tls else {
            return Ok((ReadHalf::Plain(read), WriteHalf::Plain(write), Vec::new()));
        };
        if self.follows_files {
            let security = self.clone();
            let _ = tokio::task::spawn_blocking(move || security.reload_files()).await;
        }
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let name = ServerName::try_from(host.to_owned())
            .map_err(|_| format!("{host:?} is not a valid host name for TLS"))?;
        let connector = TlsConnector::from(Arc::clone(config));
        let stream = connector.connect(name, join_for_tls(read, write)).await;
        let stream = stream.map_err(|error| describe_handshake_failure(&error))?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
        let (read, write) = tokio::io::split(stream);
        Ok((ReadHalf::Tls(read), WriteHalf::Tls(write), chain))
    }

    /// Returns the SASL credentials, if any are configured.
    pub(crate) fn login(&self) -> Option<&Login> {
        self.login.as_deref()
    }
}

/// How the description of a failed TLS handshake begins.
pub(crate) const HANDSHAKE_FAILED: &str = "the TLS handshake failed";

/// Describes a connection with a client certificate that ends before its first response. Brokers
/// send no reason.
pub(crate) const CLOSED_AFTER_HANDSHAKE: &str = "the broker closed it after the TLS handshake, as \
    it does if the client certificate matches none of its ssl.principal.mapping.rules; its log \
    has the reason";

fn describe_handshake_failure(error: &io::Error) -> String {
    if error.kind() == io::ErrorKind::UnexpectedEof {
        return format!(
            "{HANDSHAKE_FAILED}: the server closed the connection; check that this port uses TLS"
        );
    }
    let remedy = match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(cause)) => match cause {
            CertificateError::UnknownIssuer | CertificateError::BadSignature => {
                "; set ssl.ca.location or ssl.truststore.location to the cluster's CA certificate"
            }
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
                "; connect by a name that the broker's certificate lists"
            }
            _ => "",
        },
        Some(rustls::Error::AlertReceived(
            AlertDescription::HandshakeFailure | AlertDescription::ProtocolVersion,
        )) => "; compare ssl.enabled.protocols and ssl.cipher.suites with those of the broker",
        _ => "",
    };
    format!("{HANDSHAKE_FAILED}: {error}{remedy}")
}

struct Properties<'a>(&'a BTreeMap<String, String>);

impl Properties<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    /// Reads a keystore or truststore, either inline from the key `inline` or from the file that
    /// the key `location` names.
    fn store(&self, inline: &str, location: &str) -> Result<Option<Vec<u8>>, SecurityError> {
        if let Some(text) = self.get(inline) {
            return Ok(Some(text.as_bytes().to_vec()));
        }
        let Some(path) = self.get(location) else { return Ok(None) };
        milena_auth::text::read_bytes(path).map(Some).map_err(|error| {
            let path = if redact::may_contain_secret(path) { redact::HIDDEN } else { path };
            SecurityError(format!("{location}={path}: {error}"))
        })
    }

    /// The file of a store, unless its text is inline.
    fn file(&self, inline: &str, location: &str) -> Option<PathBuf> {
        self.get(location).filter(|_| self.get(inline).is_none()).map(PathBuf::from)
    }

    fn tls(&self) -> Result<Security, SecurityError> {
        let wrong = |key: &str, error: &dyn fmt::Display| SecurityError(format!("{key}: {error}"));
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
                return Err(SecurityError(
                    "ssl.keystore.key and ssl.keystore.certificate.chain must be set together"
                        .into(),
                ));
            }
        };
        let host_check = match self.0.get("ssl.endpoint.identification.algorithm") {
            Some(algorithm) if algorithm.trim().is_empty() => HostCheck::Off,
            Some(algorithm) if !algorithm.trim().eq_ignore_ascii_case("https") => {
                return Err(SecurityError(format!(
                    "ssl.endpoint.identification.algorithm={algorithm} is not valid; expected \
                     https, or empty to disable host name verification"
                )));
            }
            _ => HostCheck::Https,
        };
        let protocols = self.get("ssl.enabled.protocols").unwrap_or("TLSv1.2,TLSv1.3");
        let versions = TlsVersions::of_names(protocols.split(',')).ok_or_else(|| {
            SecurityError(format!(
                "ssl.enabled.protocols={protocols} has no supported protocol; use TLSv1.2 or \
                 TLSv1.3"
            ))
        })?;
        let names = self.get("ssl.cipher.suites").unwrap_or_default();
        let suites = versions.cipher_suites().select(names.split(',')).map_err(|expected| {
            SecurityError(format!("ssl.cipher.suites={names} is not valid; expected {expected}"))
        })?;
        let authorities = authorities.map_err(|error| wrong("ssl.truststore", &error))?;
        let owned = |key: &str| self.get(key).map(str::to_owned);
        let files = TruststoreFiles {
            truststore: self.file("ssl.truststore.certificates", "ssl.truststore.location"),
            password: owned("ssl.truststore.password"),
            crl: self.get("milena.ssl.crl.location").map(PathBuf::from),
        };
        let failed = |error: TlsError| SecurityError(error.to_string());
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
        let tls = Some(config.map_err(failed)?);
        let (truststore, trust_changes) = (Some(truststore), Some(watch::Sender::new(())));
        Ok(Security { tls, identity, truststore, trust_changes, ..Security::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(pairs: &[(&str, &str)]) -> Result<Security, SecurityError> {
        let pairs = pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        Security::from_properties(&pairs.collect())
    }

    const JAAS: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required \
                        username=\"alice\" password=\"hidden\";";

    #[test]
    fn an_unknown_issuer_names_the_setting_and_does_not_doubt_the_broker() {
        let cause = rustls::Error::from(CertificateError::UnknownIssuer);
        let why = describe_handshake_failure(&io::Error::new(io::ErrorKind::InvalidData, cause));
        let error = crate::ClientError::Unreachable { tried: vec![("a:1".to_owned(), why)] };
        let message = error.to_string();
        assert!(message.contains("ssl.ca.location") && !message.contains("running"), "{message}");
    }

    #[test]
    fn kafkas_properties_take_effect_and_errors_reveal_no_secret() {
        let scram = [
            ("security.protocol", "sasl_plaintext"),
            ("sasl.mechanism", "SCRAM-SHA-512"),
            ("sasl.jaas.config", JAAS),
        ];
        let displayed = format!("{:?}", read(&scram).unwrap());
        assert!(
            displayed.contains("SCRAM-SHA-512") && !displayed.contains("hidden"),
            "{displayed}"
        );
        for (change, says) in [
            (("security.protocol", "TLS"), "security.protocol=TLS"),
            (("sasl.mechanism", "GSSAPI"), "SCRAM-SHA-256"),
            (("sasl.mechanism", "PLAIN"), "login module"),
            (("sasl.jaas.config", "hidden"), "sasl.jaas.config"),
            (("sasl.jaas.config", " "), "missing"),
        ] {
            let changed = scram.map(|pair| if pair.0 == change.0 { change } else { pair });
            let error = read(&changed).unwrap_err().to_string();
            assert!(error.contains(says), "{error}");
        }
        let missing = [("security.protocol", "SSL"), ("ssl.truststore.location", "/missing.pem")];
        assert!(read(&missing).unwrap_err().to_string().contains("/missing.pem"));
        assert!(read(&[]).unwrap().tls.is_none());
    }

    #[test]
    fn a_handshake_without_a_common_suite_names_the_settings() {
        for alert in [AlertDescription::HandshakeFailure, AlertDescription::ProtocolVersion] {
            let error = io::Error::other(rustls::Error::AlertReceived(alert));
            assert!(describe_handshake_failure(&error).contains("ssl.cipher.suites"));
        }
    }
}
