//! The signing keys of an identity provider, and a broker that accepts its tokens.

use std::process::Command;

use milena_harness::process::{Connection, Process};
use milena_harness::settings::SASL_LISTENERS;
use milena_protocol::api::sasl_authenticate::SaslAuthenticateRequest;
use milena_protocol::error_code::ErrorCode;
use serde_json::json;

use crate::mock_server::Certificates;
use crate::security::login::{connect_sasl, is_served};
use crate::security::revocation::issuers::{self, tomorrow};

/// A key set with one new key, and a token that this key has signed.
#[derive(Clone)]
pub struct SigningKey {
    pub key_set: String,
    pub token: String,
}

impl SigningKey {
    pub fn generate(kid: &'static str) -> Self {
        let key = issuers::SigningKey::new(kid);
        Self {
            key_set: json!({ "keys": [key.web_key()] }).to_string(),
            token: key.issue("alice", tomorrow()),
        }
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
            SASL_LISTENERS,
            "sasl.enabled.mechanisms=OAUTHBEARER",
            "sasl.oauthbearer.expected.issuer=issuer",
            "sasl.oauthbearer.expected.audience=kafka",
            url.as_str(),
        ];
        let directory = tempfile::tempdir().unwrap();
        let process = Process::launch(command, directory.path(), &[&common[..], settings].concat());
        Self { process, _directory: directory }
    }

    /// An authenticated connection; `None` if the token is rejected.
    pub fn authenticate(&self, token: &str) -> Option<Connection> {
        let mut connection = connect_sasl(&self.process, "OAUTHBEARER");
        let auth_bytes = Vec::from(format!("n,,\u{1}auth=Bearer {token}\u{1}\u{1}")).into();
        let response = connection.ask(&SaslAuthenticateRequest { auth_bytes }, 2);
        (response.error_code == ErrorCode::NONE && response.auth_bytes.is_empty())
            .then_some(connection)
    }

    pub fn accepts(&self, token: &str) -> bool {
        self.authenticate(token).is_some_and(|mut connection| is_served(&mut connection))
    }
}
