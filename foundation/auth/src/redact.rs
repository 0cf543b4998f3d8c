//! Keeps secrets that were put in the wrong place out of errors and logs.
//!
//! Settings that are meant for secrets are never displayed. This module is for the others: a key
//! pasted in place of its path, a URL with credentials, a line that a stray backslash joined to
//! the one before it.

/// What is displayed in place of a secret.
pub const HIDDEN: &str = "[hidden]";

/// Lower-case text that only occurs next to a secret.
const MARKERS: [&str; 10] = [
    "private key",
    "loginmodule",
    "password=",
    "passphrase=",
    "secret=",
    "secret.key=",
    "token=",
    "apikey=",
    "api_key=",
    "sig=",
];

/// How DER, PEM and JSON Web Tokens begin in base64.
const BASE64_PREFIXES: [&str; 5] = ["MI", "MH", "MC4", "LS0t", "eyJ"];

/// Whether the value of an ordinary setting or flag appears to contain a secret.
pub fn may_contain_secret(value: &str) -> bool {
    let lower = value.to_ascii_lowercase().replace(" =", "=");
    let has_credentials = value.split_once("://").is_some_and(|(_, rest)| rest.contains('@'));
    let is_encoded = value.len() >= 48
        && BASE64_PREFIXES.iter().any(|prefix| value.trim_start().starts_with(prefix));
    has_credentials || is_encoded || MARKERS.iter().any(|marker| lower.contains(marker))
}

/// Whether an unknown key of a properties file may be displayed. If a line lacks its trailing
/// backslash, the following lines of a password or a PEM block are parsed as keys.
pub fn may_display_key(key: &str, value: &str) -> bool {
    let is_name = key.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    let is_word = key.bytes().all(|byte| byte.is_ascii_lowercase());
    let has_value = !value.trim().trim_matches('=').is_empty();
    let has_parts = key.matches('.').count() >= 2 && !key.contains(char::is_uppercase);
    is_name && (has_parts || has_value && (is_word || key.contains('.')))
}

/// Removes a secret value from a message that may quote it, or elements of it if it is a list.
pub fn scrub(message: &str, value: &str) -> String {
    // Shorter text would match words of the message by chance.
    const MIN_BYTES: usize = 4;
    let parts = [value].into_iter().chain(value.split([',', ';'])).map(str::trim);
    parts.filter(|part| part.len() >= MIN_BYTES).fold(message.to_owned(), |message, part| {
        let quoted = format!("{part:?}");
        let spellings = [quoted.as_str(), part, &part.to_uppercase()];
        spellings.iter().fold(message, |message, spelling| message.replace(spelling, HIDDEN))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misplaced_secrets_are_recognised() {
        for value in [
            "https://app:hush@id.example/keys",
            "https://id.example/keys?access_token=hush",
            "-----BEGIN EC PRIVATE KEY----- hush",
            "/etc/kafkassl.keystore.password = hush",
            &format!("MIIEvQIBADANBgkq{}", "A".repeat(40)),
        ] {
            assert!(may_contain_secret(value), "{value}");
        }
        for value in ["1@a:9093,2@b:9093", "SSL://:9093", "/run/secrets/password", "User:a@b"] {
            assert!(!may_contain_secret(value), "{value}");
        }
    }

    #[test]
    fn stray_lines_are_not_displayed_as_keys() {
        for (key, value) in [("MIIEvQ+B", ""), ("abc", "="), ("my.secret", ""), ("Tr0ub", "x")] {
            assert!(!may_display_key(key, value), "{key}");
        }
        for (key, value) in [("x.y", "1"), ("port", "9092"), ("some.other.key", "")] {
            assert!(may_display_key(key, value), "{key}");
        }
    }

    #[test]
    fn quoted_values_and_their_elements_are_removed() {
        assert_eq!(scrub(r#"bad: "hu\nsh""#, " hu\nsh"), "bad: [hidden]");
        assert_eq!(scrub("HUSH is not a listener", "a,hush"), "[hidden] is not a listener");
    }
}
