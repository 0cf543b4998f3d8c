//! Key sets: what Apache Kafka accepts, and the parts of RFC 7517 that it does not cover.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use openssl::asn1::Asn1Time;
use openssl::hash::MessageDigest;
use openssl::pkey::{PKey, Private};
use openssl::rsa::Rsa;
use openssl::x509::X509;
use serde_json::json;

use super::{CLAIMS, HEADER, NOW_MS, Provider, rules};
use crate::token::{KeySet, KeySetError, TokenError};

/// The verdicts of Kafka 4.4.0, from `testing/interop/BearerTokenCases.java`.
const KAFKA: &str = include_str!("../../../tests/fixtures/kafka-bearer-tokens.tsv");

/// Name, Kafka's verdict, key set and token of each case.
fn kafka_cases() -> impl Iterator<Item = (&'static str, &'static str, KeySet, &'static str)> {
    KAFKA.lines().map(|line| {
        let [name, verdict, keys, token] = line.split('\t').collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        (name, verdict, KeySet::read(keys.as_bytes()).unwrap(), token)
    })
}

#[test]
fn verdicts_are_kafkas_except_for_the_documented_differences() {
    let mut differences = Vec::new();
    for (name, kafka, keys, token) in kafka_cases() {
        let owner = rules().check(token, &keys, NOW_MS);
        let verdict = owner.map_or("rejected".to_owned(), |owner| owner.name);
        if verdict != kafka {
            differences.push(format!("{name}: {verdict}"));
        }
    }
    let expected = [
        // RFC 8725, section 3.1: a key is used with exactly one algorithm.
        "alg differs: rejected",
        "alg for encryption: rejected",
        // Kafka tries only the first key that fits.
        "kid shared with the same type: alice",
        "token without kid, two keys: alice",
        "iat in the future: rejected",
        // Keycloak sends an empty scope to a client without scopes.
        "scope is empty: alice",
    ];
    assert_eq!(differences, expected);
}

#[test]
fn a_changed_or_resized_signature_is_rejected_for_every_algorithm() {
    for (name, _, keys, token) in kafka_cases() {
        let (signed, signature) = token.rsplit_once('.').unwrap();
        let signature = URL_SAFE_NO_PAD.decode(signature).unwrap();
        let mut changed = signature.clone();
        changed[10] ^= 1;
        let (shorter, longer) = (signature[1..].to_vec(), [&signature[..], &[0][..]].concat());
        for forged in [changed, shorter, longer, vec![0; signature.len()], Vec::new()] {
            let token = format!("{signed}.{}", URL_SAFE_NO_PAD.encode(forged));
            assert!(rules().check(&token, &keys, NOW_MS).is_err(), "{name}");
        }
    }
}

#[test]
fn a_set_without_usable_keys_is_empty_and_no_error() {
    for json in [
        r#"{"keys":[]}"#,
        r#"{"keys":null}"#,
        r#"{"keys":[1,{"kty":1},{"kty":"oct","k":"AAAA"}]}"#,
        r#"{"keys":[{"kty":"OKP","crv":"Ed25519","x":"AA"}]}"#,
        "\u{feff}{\"keys\":[]}",
    ] {
        assert!(KeySet::read(json.as_bytes()).unwrap().is_empty(), "{json}");
    }
}

#[test]
fn another_document_is_an_error_and_no_empty_set() {
    for (json, error) in [
        ("", KeySetError::NotJson { line: 1 }),
        ("<html>", KeySetError::NotJson { line: 1 }),
        (r#"{"keys":["#, KeySetError::NotJson { line: 1 }),
        (r#"{"error":"busy"}"#, KeySetError::MissingKeys),
        (r#"{"keys":{}}"#, KeySetError::MissingKeys),
        (r#"{"jwks_uri":"https://id.example/keys"}"#, KeySetError::DiscoveryDocument),
    ] {
        assert_eq!(KeySet::read(json.as_bytes()), Err(error), "{json}");
    }
}

fn certificate(key: &PKey<Private>) -> String {
    let mut builder = X509::builder().unwrap();
    let time = Asn1Time::from_unix(0).unwrap();
    builder.set_not_before(&time).unwrap();
    builder.set_not_after(&time).unwrap();
    builder.set_pubkey(key).unwrap();
    builder.sign(key, MessageDigest::sha256()).unwrap();
    STANDARD.encode(builder.build().to_der().unwrap())
}

#[test]
fn a_key_that_contradicts_its_certificate_is_ignored() {
    let [own, other] = [(); 2].map(|()| PKey::from_rsa(Rsa::generate(2048).unwrap()).unwrap());
    let modulus = URL_SAFE_NO_PAD.encode(own.rsa().unwrap().n().to_vec());
    let is_used = |certificate: String| {
        let key = json!({ "kty": "RSA", "n": modulus, "e": "AQAB", "x5c": [certificate] });
        !KeySet::read(json!({ "keys": [key] }).to_string().as_bytes()).unwrap().is_empty()
    };
    assert!(is_used(certificate(&own)));
    assert!(!is_used(certificate(&other)));
}

#[test]
fn a_new_key_under_the_same_kid_is_another_signing_key() {
    let provider = Provider::new();
    let owner = rules().check(&provider.token(HEADER, CLAIMS), &provider.keys(), NOW_MS).unwrap();
    let signing_key = owner.signing_key.unwrap();
    assert!(provider.keys().contains(&signing_key));
    assert!(!Provider::new().keys().contains(&signing_key));
}

#[test]
fn a_token_without_kid_that_no_key_verifies_may_have_a_new_key() {
    let token = Provider::new().token(r#"{"alg":"ES256"}"#, CLAIMS);
    let checked = rules().check(&token, &Provider::new().keys(), NOW_MS);
    assert_eq!(checked, Err(TokenError::UnknownKey(String::new())));
}
