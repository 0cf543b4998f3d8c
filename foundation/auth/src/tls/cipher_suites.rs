//! The cipher suites that a listener or a client may use.

use std::sync::Arc;

use rustls::SupportedCipherSuite;
use rustls::crypto::CryptoProvider;
use rustls::sign::CertifiedKey;

use super::provider::provider;

/// The standard names that have no key exchange: those of TLS 1.3, and a marker that Java lists.
const SHORT_NAMES: &str = "AES_128_GCM_SHA256 AES_256_GCM_SHA384 CHACHA20_POLY1305_SHA256 \
    AES_128_CCM_SHA256 AES_128_CCM_8_SHA256 EMPTY_RENEGOTIATION_INFO_SCSV";
/// What precedes `_WITH_` in the other names.
const KEY_EXCHANGES: &str =
    "ECDHE_ECDSA ECDHE_RSA ECDH_ECDSA ECDH_RSA ECDH_anon DHE_RSA DHE_DSS DH_anon RSA";
/// What follows it.
const CIPHERS: &str = "AES_128_GCM_SHA256 AES_256_GCM_SHA384 CHACHA20_POLY1305_SHA256 \
    AES_128_CBC_SHA AES_128_CBC_SHA256 AES_256_CBC_SHA AES_256_CBC_SHA256 AES_256_CBC_SHA384 \
    3DES_EDE_CBC_SHA DES_CBC_SHA RC4_128_SHA RC4_128_MD5 NULL_SHA NULL_SHA256 NULL_MD5";

/// `ssl.cipher.suites`. The default has all supported suites.
#[derive(Clone, Debug)]
pub struct CipherSuites(pub(super) Vec<SupportedCipherSuite>);

impl Default for CipherSuites {
    fn default() -> Self {
        Self(provider().cipher_suites.clone())
    }
}

impl CipherSuites {
    /// Keeps the suites with these standard names, or all if there is no name. The names of
    /// unsupported suites are ignored, because lists for Java often include weaker ones.
    ///
    /// # Errors
    /// The expected value, if a name is unknown or no suite would remain.
    pub fn select<'a>(self, names: impl IntoIterator<Item = &'a str>) -> Result<Self, String> {
        let names: Vec<&str> =
            names.into_iter().map(str::trim).filter(|it| !it.is_empty()).collect();
        let mut selected = self.0.clone();
        selected
            .retain(|suite| names.is_empty() || names.contains(&standard_name(*suite).as_str()));
        let supported: Vec<String> = self.0.into_iter().map(standard_name).collect();
        let supported = supported.join(", ");
        // The error has the position, because a value from a config provider is not displayed.
        if let Some(index) = names.iter().position(|name| !is_known(name)) {
            let position = index + 1;
            return Err(format!("a known suite as entry {position}, such as one of {supported}"));
        }
        if selected.is_empty() {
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

/// Whether a name is that of a suite, supported or not, rather than a typing error.
fn is_known(name: &str) -> bool {
    let has = |list: &str, part: &str| list.split(' ').any(|it| it == part);
    let Some((prefix, rest)) = name.split_once('_') else { return false };
    match rest.split_once("_WITH_") {
        Some((exchange, cipher)) => {
            // Java names the suites that predate AES after SSL.
            let is_old = !cipher.starts_with("AES") && !cipher.starts_with("CHACHA20");
            (prefix == "TLS" || prefix == "SSL" && is_old)
                && has(KEY_EXCHANGES, exchange)
                && has(CIPHERS, cipher)
        }
        None => prefix == "TLS" && has(SHORT_NAMES, rest),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALID: &str = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256";

    #[test]
    fn a_mistyped_name_is_rejected_beside_a_valid_one() {
        for name in ["TLS_AES_256_GCM_SHA348", "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA256", "AES128"] {
            let error = CipherSuites::default().select([VALID, name]).unwrap_err();
            assert!(error.contains("entry 2"), "{error}");
        }
    }

    #[test]
    fn supported_and_weaker_suites_are_known() {
        assert!(CipherSuites::default().0.into_iter().all(|it| is_known(&standard_name(it))));
        let names = [VALID, "SSL_RSA_WITH_3DES_EDE_CBC_SHA", "TLS_EMPTY_RENEGOTIATION_INFO_SCSV"];
        assert_eq!(CipherSuites::default().select(names).unwrap().0.len(), 1);
    }
}
