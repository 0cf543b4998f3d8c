//! The signing keys of an identity provider, and a broker that accepts its tokens.

use std::process::Command;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use milena_harness::process::{Connection, Process};
use milena_protocol::api::metadata::MetadataRequest;
use milena_protocol::api::sasl_authenticate::SaslAuthenticateRequest;
use milena_protocol::api::sasl_handshake::SaslHandshakeRequest;
use milena_protocol::error_code::ErrorCode;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use serde_json::json;

use super::mock_server::Certificates;

/// A key set with one new key, and a token that this key has signed.
#[derive(Clone)]
pub struct SigningKey {
    pub key_set: String,
    pub token: String,
}

impl SigningKey {
    pub fn generate(kid: &str) -> Self {
        let (random, algorithm) = (SystemRandom::new(), &ECDSA_P256_SHA256_FIXED_SIGNING);
        let document = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
        let key = EcdsaKeyPair::from_pkcs8(algorithm, document.as_ref(), &random).unwrap();
        let (x, y) = key.public_key().as_ref()[1..].split_at(32);
        let [x, y] = [x, y].map(|coordinate| URL_SAFE_NO_PAD.encode(coordinate));
        let jwk = json!({ "kty": "EC", "crv": "P-256", "kid": kid, "x": x, "y": y });
        let header = json!({ "alg": "ES256", "kid": kid });
        let claims = json!({ "iss": "https://id.example", "aud": "kafka", "sub": "alice",
            "iat": 1000, "exp": 4_102_444_800_u64 });
        let signed =
            [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let signature = URL_SAFE_NO_PAD.encode(key.sign(&random, signed.as_bytes()).unwrap());
        let key_set = json!({ "keys": [jwk] }).to_string();
        Self { key_set, token: format!("{signed}.{signature}") }
    }
}

/// The value of `sasl.jaas.config` that trusts the provider's CA.
pub fn jaas_config(certificates: &Certificates) -> String {
    format!(
        "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required \
         ssl.truststore.location=\"{}\";",
        certificates.path("ca.pem").display()
    )
}

/// A broker with the listener `SASL_PLAINTEXT` for OAUTHBEARER.
pub struct OAuthBroker {
    pub process: Process,
    _directory: tempfile::TempDir,
}

impl OAuthBroker {
    pub fn start(command: Command, key_set_url: &str, settings: &[&str]) -> Self {
        let url = format!("sasl.oauthbearer.jwks.endpoint.url={key_set_url}");
        let common = [
            "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0",
            "sasl.enabled.mechanisms=OAUTHBEARER",
            "sasl.oauthbearer.expected.issuer=https://id.example",
            "sasl.oauthbearer.expected.audience=kafka",
            url.as_str(),
        ];
        let directory = tempfile::tempdir().unwrap();
        let process = Process::launch(command, directory.path(), &[&common[..], settings].concat());
        Self { process, _directory: directory }
    }

    /// An authenticated connection; `None` if the token is rejected.
    pub fn authenticate(&self, token: &str) -> Option<Connection> {
        let mut connection = self.process.connect_by("SASL_PLAINTEXT");
        let handshake = SaslHandshakeRequest { mechanism: "OAUTHBEARER".into() };
        assert_eq!(connection.ask(&handshake, 1).error_code, ErrorCode::NONE);
        let auth_bytes = Vec::from(format!("n,,\u{1}auth=Bearer {token}\u{1}\u{1}")).into();
        let response = connection.ask(&SaslAuthenticateRequest { auth_bytes }, 2);
        (response.error_code == ErrorCode::NONE && response.auth_bytes.is_empty())
            .then_some(connection)
    }

    pub fn accepts(&self, token: &str) -> bool {
        self.authenticate(token).is_some_and(|mut connection| is_served(&mut connection))
    }
}

pub fn is_served(connection: &mut Connection) -> bool {
    connection.send(&MetadataRequest::default(), 12);
    connection.frame().is_some()
}
