//! What an operator may set for the clients of a `--secure` node: another certificate, client
//! certificates, other SASL mechanisms, more super users.
//!
//! None of it reaches the listener of the nodes. Certificate settings without a listener's prefix
//! are moved to the listeners of clients, so a CA that is trusted for clients is never trusted for
//! nodes.

use milena_cluster::configs::broker_keys;

use super::listener_security::{HTTP, ZOOKEEPER};
use super::listeners::listener_prefix;
use super::secure::{CERTIFICATE_LISTENER, CLIENT_LISTENER, SecureConflict};
use super::settings::{ExplicitSettings, Setting, SettingSource, SettingValue};

const CLIENT_LISTENERS: [&str; 4] = [CLIENT_LISTENER, CERTIFICATE_LISTENER, HTTP, ZOOKEEPER];

/// Prefixes of the keys that say which certificate a listener presents and which ones it accepts.
const CERTIFICATE_KEYS: [&str; 5] = [
    "milena.ssl.crl.",
    "ssl.key.password",
    "ssl.keystore.",
    "ssl.principal.mapping.",
    "ssl.truststore.",
];

const CLIENT_AUTH: &str = "ssl.client.auth";
const ZOOKEEPER_LISTENERS: &str = "milena.zookeeper.listeners";

/// Whether a key concerns clients only, so that it combines with `--secure`.
pub(super) fn is_client_key(key: &str) -> bool {
    is_certificate_key(key)
        || [CLIENT_AUTH, "sasl.enabled.mechanisms", "super.users"].contains(&key)
        || CLIENT_LISTENERS.iter().any(|name| key.starts_with(&listener_prefix(name)))
}

fn is_certificate_key(key: &str) -> bool {
    CERTIFICATE_KEYS.iter().any(|prefix| key.starts_with(prefix))
}

/// The settings for clients that would leave something open, by key. `has_certificate_listener`
/// says whether `listeners` includes [`CERTIFICATE_LISTENER`].
pub(super) fn conflicts(
    settings: &ExplicitSettings,
    has_certificate_listener: bool,
) -> Vec<(String, SecureConflict)> {
    let value = |key: &str| settings.get(key).map(|setting| setting.value.reveal().trim());
    let is_set = |key: &str| value(key).is_some_and(|value| !value.is_empty());
    let wants_certificates = |key: &str| is_set(key) && value(key) != Some("none");
    let mut conflicts = Vec::new();
    if wants_certificates(CLIENT_AUTH) && !has_certificate_listener {
        conflicts.push((CLIENT_AUTH.to_owned(), SecureConflict::NoCertificateListener));
    }
    for listener in CLIENT_LISTENERS {
        let prefix = listener_prefix(listener);
        let client_auth = format!("{prefix}{CLIENT_AUTH}");
        let cause = if listener == CERTIFICATE_LISTENER {
            if value(&client_auth).is_some_and(|value| value != "required") {
                conflicts.push((client_auth, SecureConflict::Protection));
            }
            has_certificate_listener.then(|| "listeners".to_owned())
        } else {
            let exists = listener == HTTP || listener == ZOOKEEPER && is_set(ZOOKEEPER_LISTENERS);
            let inherits = exists && !is_set(&client_auth);
            let key = if inherits { CLIENT_AUTH.to_owned() } else { client_auth };
            wants_certificates(&key).then_some(key)
        };
        let has_truststore = ["ssl.truststore.location", "ssl.truststore.certificates"]
            .iter()
            .any(|key| is_set(key) || is_set(&format!("{prefix}{key}")));
        let cause = cause.filter(|_| !has_truststore);
        conflicts.extend(cause.map(|key| (key, SecureConflict::NoClientTruststore)));
    }
    conflicts
}

/// Moves the operator's certificate settings to the listeners of clients, unless these have their
/// own, and requires a certificate on the listener for certificates.
pub(super) fn confine_to_clients(
    settings: &mut ExplicitSettings,
    has_certificate_listener: bool,
    source: &SettingSource,
) {
    let moved: Vec<_> = settings.extract_if(.., |key, _| is_certificate_key(key)).collect();
    let has_zookeeper = settings.contains_key(ZOOKEEPER_LISTENERS);
    let exists = |name: &&str| match *name {
        CERTIFICATE_LISTENER => has_certificate_listener,
        ZOOKEEPER => has_zookeeper,
        _ => true,
    };
    for prefix in CLIENT_LISTENERS.into_iter().filter(exists).map(listener_prefix) {
        for (key, setting) in &moved {
            settings.entry(format!("{prefix}{key}")).or_insert_with(|| setting.clone());
        }
    }
    if has_certificate_listener {
        let value = SettingValue::Plain("required".to_owned());
        let key = format!("{}{CLIENT_AUTH}", listener_prefix(CERTIFICATE_LISTENER));
        settings.insert(key, Setting { value, source: source.clone() });
    }
}

/// Combines a setting of `--secure` with what the operator has set. Returns the value, and the
/// operator's source if it contributes.
pub(super) fn combine(
    settings: &ExplicitSettings,
    key: &str,
    built_in: String,
) -> (String, Option<SettingSource>) {
    let jwks = broker_keys::SASL_OAUTHBEARER_JWKS_ENDPOINT_URL.name();
    match (key, settings.get(key)) {
        ("super.users", Some(Setting { value, source })) if !value.reveal().trim().is_empty() => {
            let declaration = broker_keys::SUPER_USERS.declaration;
            let users = declaration.normalised(value.reveal()).unwrap_or_default();
            (format!("{built_in};{users}"), Some(source.clone()))
        }
        ("sasl.enabled.mechanisms", Some(Setting { value, source })) => {
            (value.reveal().to_owned(), Some(source.clone()))
        }
        ("sasl.enabled.mechanisms", None) if settings.keys().any(|key| key.ends_with(jwks)) => {
            (format!("{built_in},OAUTHBEARER"), None)
        }
        _ => (built_in, None),
    }
}
