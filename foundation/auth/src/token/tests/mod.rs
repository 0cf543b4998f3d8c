use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};

use super::*;

mod key_sets;

/// A key set, and tokens signed by jose4j, the library that Apache Kafka uses. They were issued at
/// 1000 s and expire at 2000 s.
const JOSE4J: &str = include_str!("../../../tests/fixtures/jose4j-tokens.txt");
const NOW_MS: i64 = 1_500_000;

/// An identity provider with one key.
struct Provider {
    key: EcdsaKeyPair,
    random: SystemRandom,
}

impl Provider {
    fn new() -> Self {
        let random = SystemRandom::new();
        let algorithm = &ECDSA_P256_SHA256_FIXED_SIGNING;
        let document = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
        let key = EcdsaKeyPair::from_pkcs8(algorithm, document.as_ref(), &random).unwrap();
        Self { key, random }
    }

    fn keys(&self) -> KeySet {
        let (x, y) = self.key.public_key().as_ref()[1..].split_at(32);
        let [x, y] = [x, y].map(|part| URL_SAFE_NO_PAD.encode(part));
        let key = format!(r#"{{"kty":"EC","crv":"P-256","kid":"1","x":"{x}","y":"{y}"}}"#);
        KeySet::read(format!(r#"{{"keys":[{key}]}}"#).as_bytes()).unwrap()
    }

    fn token(&self, header: &str, claims: &str) -> String {
        let signed = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part)).join(".");
        let signature = self.key.sign(&self.random, signed.as_bytes()).unwrap();
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
    }
}

fn rules() -> TokenRules {
    TokenRules::new("https://id.example".into(), vec!["other".into(), "kafka".into()])
}

const HEADER: &str = r#"{"alg":"ES256","kid":"1"}"#;
const CLAIMS: &str =
    r#"{"iss":"https://id.example","aud":"kafka","sub":"alice","iat":1000,"exp":2000}"#;

/// Tokens of real identity providers are accepted, but not with an algorithm that the key is not
/// for.
#[test]
fn tokens_of_jose4j_are_checked_with_their_keys() {
    let mut lines = JOSE4J.lines();
    let keys = KeySet::read(lines.next().unwrap().as_bytes()).unwrap();
    let (mut accepted, mut rejected) = (Vec::new(), Vec::new());
    for line in lines {
        let [algorithm, key, token] = line.split(' ').collect::<Vec<_>>()[..] else { panic!() };
        match rules().check(token, &keys, NOW_MS) {
            Ok(owner) => {
                assert_eq!((&*owner.name, owner.valid_until_ms), ("alice", 2_000_000));
                accepted.push(format!("{algorithm} {key}"));
            }
            Err(TokenError::Algorithm) => rejected.push(algorithm),
            Err(other) => panic!("{algorithm} {key}: {other}"),
        }
        let (signed, signature) = token.rsplit_once('.').unwrap();
        let other_claims = signed.replacen("ImFsaWNlIiwi", "ImFkbWluIiwi", 1);
        assert_ne!(other_claims, signed);
        assert!(rules().check(&format!("{other_claims}.{signature}"), &keys, NOW_MS).is_err());
    }
    let all = ["RS256 rsa", "RS384 rsa", "RS512 rsa", "PS256 rsa", "PS384 rsa", "PS512 rsa"];
    assert_eq!(accepted[..6], all);
    assert_eq!(accepted[6..], ["PS256 ps256-only", "ES256 p256", "ES384 p384", "ES512 p521"]);
    // The first is signed with a key that is only for PS256.
    assert_eq!(rejected, ["RS256", "HS256"]);
}

/// A client cannot forge a token (CVE-2026-110985), even by using the public key as an HMAC secret.
#[test]
fn tokens_without_a_signature_of_the_provider_are_rejected() {
    let provider = Provider::new();
    let (keys, check) =
        (provider.keys(), |token: &str, keys: &KeySet| rules().check(token, keys, NOW_MS));
    let token = provider.token(HEADER, CLAIMS);
    assert_eq!(check(&token, &keys).unwrap().name, "alice");
    assert_eq!(check(&provider.token(r#"{"alg":"ES256"}"#, CLAIMS), &keys).unwrap().name, "alice");
    assert_eq!(check(&token, &Provider::new().keys()), Err(TokenError::Signature));
    assert!(matches!(check(&token, &KeySet::default()), Err(TokenError::UnknownKey(_))));

    let unsigned =
        ["{\"alg\":\"none\"}", CLAIMS].map(|part| URL_SAFE_NO_PAD.encode(part)).join(".");
    assert_eq!(check(&format!("{unsigned}."), &keys), Err(TokenError::Algorithm));
    for algorithm in ["none", "None", "HS256", "RS256", "ES384", "es256", ""] {
        let header = format!(r#"{{"alg":"{algorithm}","kid":"1"}}"#);
        let rejected = check(&provider.token(&header, CLAIMS), &keys);
        assert_eq!(rejected, Err(TokenError::Algorithm), "{algorithm}");
    }
    let foreign = provider.token(r#"{"alg":"ES256","kid":"2"}"#, CLAIMS);
    assert_eq!(check(&foreign, &keys), Err(TokenError::UnknownKey("2".into())));
    for malformed in [
        "",
        "a.b",
        &format!("{token}.x"),
        &token.replace('.', "=."),
        &provider.token(HEADER, &CLAIMS.replace(' ', "").replace("alice", &"a".repeat(1 << 15))),
        &provider.token(r#"{"alg":"ES256","crit":["b64"],"b64":false}"#, CLAIMS),
        &provider.token("[]", CLAIMS),
        &provider.token(r#"["ES256","1",null]"#, CLAIMS),
        &provider.token(r#"{"alg":"none","alg":"ES256"}"#, CLAIMS),
        &provider.token(HEADER, "[]"),
    ] {
        assert!(matches!(check(malformed, &keys), Err(TokenError::Malformed(_))), "{malformed}");
    }
}

/// Tokens from other issuers, for other audiences or outside their validity period are rejected
/// (CVE-2026-110952).
#[test]
fn claims_are_required_and_checked() {
    let provider = Provider::new();
    let keys = provider.keys();
    let check =
        |claims: &str, now_ms| rules().check(&provider.token(HEADER, claims), &keys, now_ms);
    for (from, to) in [
        (r#""iss":"https://id.example""#, r#""iss":"https://id.example/""#),
        (r#""iss":"https://id.example","#, ""),
        (r#""aud":"kafka""#, r#""aud":["website"]"#),
        (r#""aud":"kafka","#, ""),
        (r#""sub":"alice""#, r#""sub":" ""#),
        (r#""sub":"alice""#, r#""sub":1"#),
        (r#""sub":"alice","#, ""),
        (r#""iat":1000,"#, ""),
        ("1000", "1531"),
        ("1000", "null"),
        ("1000", r#"1000,"nbf":1531"#),
        (r#","exp":2000"#, ""),
        ("2000", r#""2000""#),
        ("2000", "-1"),
        ("2000", "1470"),
    ] {
        let rejected = check(&CLAIMS.replace(from, to), NOW_MS);
        assert!(matches!(rejected, Err(TokenError::Claim(_))), "{to}: {rejected:?}");
    }
    for (from, to) in [
        (r#""aud":"kafka""#, r#""aud":["website","kafka"]"#),
        ("1000", "1530"),
        ("1000", r#"1000.5,"nbf":1530"#),
        ("2000", "1e300"),
    ] {
        assert!(check(&CLAIMS.replace(from, to), NOW_MS).is_ok(), "{to}");
    }
}

/// A session that is accepted thanks to the clock skew must not end at its first request.
#[test]
fn logins_end_with_the_token_and_never_at_once() {
    let provider = Provider::new();
    let token = provider.token(HEADER, CLAIMS);
    let end = |now_ms| Some(rules().check(&token, &provider.keys(), now_ms).ok()?.valid_until_ms);
    assert_eq!(end(1_999_999), Some(2_000_000));
    assert_eq!(end(2_000_000), Some(2_030_000));
    assert_eq!(end(2_029_999), Some(2_030_000));
    assert_eq!(end(2_030_000), None);
}

#[test]
fn issuer_and_audience_checks_are_disabled_separately() {
    let provider = Provider::new();
    let token = provider.token(HEADER, &CLAIMS.replace("kafka", "web").replace("id.", "login."));
    let owner = |rules: TokenRules| rules.check(&token, &provider.keys(), NOW_MS);
    let any_issuer = TokenRules { issuer: None, ..rules() };
    let any_audience = TokenRules { audiences: None, ..rules() };
    assert!(owner(TokenRules { audiences: None, ..any_issuer.clone() }).is_ok());
    for rules in [any_issuer, any_audience] {
        assert!(matches!(owner(rules), Err(TokenError::Claim(_))));
    }
}

#[test]
fn claims_have_names_that_can_be_set() {
    let provider = Provider::new();
    let claims = CLAIMS.replace("\"sub\"", r#""scp":["read","write all"],"azp":"app","sub""#);
    let mut rules = rules();
    rules.subject_claim = "azp".into();
    rules.scope_claim = "scp".into();
    let owner = rules.check(&provider.token(HEADER, &claims), &provider.keys(), NOW_MS).unwrap();
    assert_eq!(
        (&*owner.name, &owner.scopes[..]),
        ("app", &["read", "write", "all"].map(str::to_owned)[..])
    );
}

/// The option for unsigned tokens accepts no other tokens, and none without an expiry.
#[test]
fn unsigned_tokens_need_their_own_rules() {
    let token = |header: &str, claims: &str, signature: &str| {
        let parts = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part));
        format!("{}.{signature}", parts.join("."))
    };
    let mut rules = UnsafeUnsignedTokens::default();
    let none = r#"{"alg":"none"}"#;
    let claims = r#"{"sub":"alice","exp":2000,"scope":"read write"}"#;
    assert_eq!(rules.check(&token(none, claims, ""), NOW_MS).unwrap().name, "alice");
    assert!(rules.check(&token(none, claims, ""), 2_000_000).is_err());
    assert!(rules.check(&token(none, r#"{"sub":"alice"}"#, ""), NOW_MS).is_err());
    assert!(rules.check(&token(none, claims, "AA"), NOW_MS).is_err());
    assert!(rules.check(&token(HEADER, claims, ""), NOW_MS).is_err());
    rules.required_scopes = vec!["write".into()];
    assert!(rules.check(&token(none, claims, ""), NOW_MS).is_ok());
    rules.required_scopes.push("admin".into());
    assert!(rules.check(&token(none, claims, ""), NOW_MS).is_err());
    rules.clock_skew = Duration::from_secs(1);
    assert!(rules.check(&token(none, r#"{"exp":2000}"#, ""), NOW_MS).is_err());
}
