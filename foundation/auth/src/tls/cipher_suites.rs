//! The cipher suites that a listener or a client may use.

use std::sync::Arc;

use rustls::SupportedCipherSuite;
use rustls::crypto::CryptoProvider;
use rustls::sign::CertifiedKey;

use super::provider::provider;

/// `ssl.cipher.suites`. The default has all supported suites.
#[derive(Clone, Debug)]
pub struct CipherSuites(pub(super) Vec<SupportedCipherSuite>);

impl Default for CipherSuites {
    fn default() -> Self {
        Self(provider().cipher_suites.clone())
    }
}

impl CipherSuites {
    /// Keeps the suites with these standard names, or all if there is no name. Other names are
    /// ignored, because lists for Java often include weaker suites.
    ///
    /// # Errors
    /// The expected value, if no suite would remain.
    pub fn select<'a>(self, names: impl IntoIterator<Item = &'a str>) -> Result<Self, String> {
        let names: Vec<&str> =
            names.into_iter().map(str::trim).filter(|it| !it.is_empty()).collect();
        let mut selected = self.0.clone();
        selected
            .retain(|suite| names.is_empty() || names.contains(&standard_name(*suite).as_str()));
        if selected.is_empty() {
            let supported: Vec<String> = self.0.into_iter().map(standard_name).collect();
            let supported = supported.join(", ");
            return Err(format!("at least one suite of ssl.enabled.protocols: {supported}"));
        }
        Ok(Self(selected))
    }

    /// Whether a server can use this key. A suite of TLS 1.2 is either for RSA or for other keys.
    pub(super) fn can_sign_with(&self, certified: &CertifiedKey) -> bool {
        let algorithm = certified.key.algorithm();
        self.0.iter().any(|suite| suite.usable_for_signature_algorithm(algorithm))
    }

    pub(super) fn restrict(&self, mut provider: Arc<CryptoProvider>) -> Arc<CryptoProvider> {
        Arc::make_mut(&mut provider).cipher_suites.clone_from(&self.0);
        provider
    }
}

/// The name that IANA and Java use.
fn standard_name(suite: SupportedCipherSuite) -> String {
    format!("{:?}", suite.suite()).replace("TLS13_", "TLS_")
}
