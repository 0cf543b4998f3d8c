//! Rejects client properties that promise a protection and would be ignored.

use std::collections::BTreeMap;

use milena_auth::redact;

/// The `security.`, `ssl.` and `sasl.` keys that work, or that protect nothing. A trailing dot
/// stands for any ending. Keys of brokers are among them, because one file often serves both.
const ACCEPTED: [&str; 30] = [
    "sasl.client.callback.handler.class",
    "sasl.enabled.mechanisms",
    "sasl.jaas.config",
    "sasl.kerberos.",
    "sasl.login.",
    "sasl.mechanism",
    "sasl.mechanism.",
    "sasl.oauthbearer.",
    "sasl.server.",
    "security.inter.broker.protocol",
    "security.protocol",
    "ssl.allow.",
    "ssl.cipher.suites",
    "ssl.client.auth",
    "ssl.enabled.protocols",
    "ssl.endpoint.identification.algorithm",
    "ssl.key.password",
    "ssl.keymanager.algorithm",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.principal.mapping.rules",
    "ssl.protocol",
    "ssl.secure.random.implementation",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

/// Keys that select an implementation, with the values whose behaviour is built in.
const BUILT_IN: [(&str, &[&str]); 3] = [
    ("ssl.engine.factory.class", &["org.apache.kafka.common.security.ssl.DefaultSslEngineFactory"]),
    ("ssl.provider", &["SunJSSE"]),
    ("ssl.trustmanager.algorithm", &["PKIX", "SunPKIX", "SunX509", "X.509", "X509"]),
];

/// Checks the keys of the layers that a connection has.
///
/// # Errors
/// A message that names the first key that would be ignored.
pub(crate) fn check(
    properties: &BTreeMap<String, String>,
    is_encrypted: bool,
    has_sasl: bool,
) -> Result<(), String> {
    for (key, value) in properties {
        let is_relevant = match key.to_ascii_lowercase().split(['.', '_']).next() {
            Some("security") => true,
            Some("ssl") => is_encrypted,
            Some("sasl") => has_sasl,
            _ => false,
        };
        let is_accepted = |it: &&str| key == it || it.ends_with('.') && key.starts_with(*it);
        let is_built_in =
            BUILT_IN.iter().any(|(name, values)| key == name && values.contains(&value.trim()));
        let is_harmless =
            value.trim().is_empty() || is_built_in || ACCEPTED.iter().any(is_accepted);
        if is_relevant && !is_harmless {
            let key = if redact::may_display_key(key, value) { key } else { redact::HIDDEN };
            return Err(format!(
                "{key} is unknown or not supported, and would not be enforced; correct or remove it"
            ));
        }
    }
    Ok(())
}

/// Removes from an error the values that are secrets in the wrong place, such as a private key in
/// `ssl.keystore.location`.
pub(crate) fn scrub(message: String, properties: &BTreeMap<String, String>) -> String {
    let secrets = properties.values().filter(|value| redact::may_contain_secret(value));
    secrets.fold(message, |message, secret| redact::scrub(&message, secret))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_one(key: &str, value: &str) -> Result<(), String> {
        check(&[(key.to_owned(), value.to_owned())].into(), true, true)
    }

    #[test]
    fn keys_that_would_be_ignored_are_rejected() {
        for key in ["ssl.truststore.locaton", "security.protocl", "ssl.provider", "SSL_CA"] {
            assert!(check_one(key, "x").is_err(), "{key}");
        }
    }

    #[test]
    fn harmless_keys_are_accepted() {
        for (key, value) in [
            ("ssl.provider", "SunJSSE"),
            ("ssl.engine.factory.class", ""),
            ("sasl.login.refresh.window.factor", "0.8"),
            ("schema.registry.ssl.truststore.location", "/x"),
        ] {
            assert_eq!(check_one(key, value), Ok(()));
        }
    }
}
