//! How a command gets its token from an identity provider.

use std::fs;

use milena_auth::tls::ClientAuth;
use milena_harness::command::stderr;
use serde_json::json;

use super::identity_provider::{OAuthBroker, SigningKey, jaas_config};
use crate::mock_server::{Certificates, MockServer, Request, milena, redirect, response};

/// `app:hidden` in base64.
const CREDENTIALS: &str = "YXBwOmhpZGRlbg==";

/// A broker, and what a provider needs to issue tokens for it.
struct Setup {
    broker: OAuthBroker,
    key: SigningKey,
    certificates: Certificates,
}

impl Setup {
    fn new() -> Self {
        let (key, certificates) = (SigningKey::generate("1"), Certificates::generate());
        let path = certificates.path("keys.json");
        fs::write(&path, &key.key_set).unwrap();
        let broker = OAuthBroker::start(milena(), &format!("file://{}", path.display()), &[]);
        Self { broker, key, certificates }
    }

    fn provider(
        &self,
        respond: impl Fn(&Request, usize) -> Vec<u8> + Send + 'static,
    ) -> MockServer {
        MockServer::start(Some(self.certificates.server(ClientAuth::None)), respond)
    }

    fn token_response(&self, expires_in: serde_json::Value) -> Vec<u8> {
        let body = json!({ "access_token": self.key.token, "expires_in": expires_in });
        response(200, &[], body.to_string())
    }

    /// Runs a command with tokens from `provider`. Returns its error output if it fails.
    fn list_topics(&self, provider: &MockServer) -> Result<(), String> {
        let properties = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\nsasl.jaas.config={}\n\
             sasl.oauthbearer.token.endpoint.url={}\n\
             sasl.oauthbearer.client.credentials.client.id=app\n\
             sasl.oauthbearer.client.credentials.client.secret=hidden\n",
            jaas_config(&self.certificates),
            provider.url("/token?key=hidden"),
        );
        let path = self.certificates.path("client.properties");
        fs::write(&path, properties).unwrap();
        let address = &self.broker.process.listeners["SASL_PLAINTEXT"];
        let mut command = milena();
        command.args(["topic", "list", "--bootstrap", address.as_str(), "--command-config"]);
        let output = command.arg(path).output().unwrap();
        let errors = stderr(&output);
        if output.status.success() { Ok(()) } else { Err(errors) }
    }
}

#[test]
fn expires_in_may_be_a_string() {
    let setup = Setup::new();
    let token = setup.token_response("3599".into());
    let provider = setup.provider(move |_, _| token.clone());
    assert_eq!(setup.list_topics(&provider), Ok(()));
    let [request] = &provider.requests()[..] else { panic!("the token is not reused") };
    assert_eq!(request.header("authorization"), format!("Basic {CREDENTIALS}"));
    assert_eq!(request.body, b"grant_type=client_credentials");
}

#[test]
fn a_busy_provider_gets_the_request_again() {
    let setup = Setup::new();
    let token = setup.token_response(3599.into());
    let provider = setup.provider(move |_, earlier_count| match earlier_count {
        0 => response(503, &[], ""),
        _ => token.clone(),
    });
    assert_eq!(setup.list_topics(&provider), Ok(()));
}

#[test]
fn credentials_follow_a_redirect_within_their_origin() {
    let setup = Setup::new();
    let token = setup.token_response(3599.into());
    let provider = setup.provider(move |request, _| match request.target() {
        "/moved" if request.header("authorization").ends_with(CREDENTIALS) => token.clone(),
        _ => redirect(308, "/moved"),
    });
    assert_eq!(setup.list_topics(&provider), Ok(()));
}

#[test]
fn credentials_reach_neither_another_origin_nor_the_error() {
    let setup = Setup::new();
    let token = setup.token_response(3599.into());
    let other = setup.provider(move |_, _| token.clone());
    let location = other.url("/token");
    let provider = setup.provider(move |_, _| redirect(307, &location));
    let error = setup.list_topics(&provider).unwrap_err();
    assert!(error.contains("another origin"), "{error}");
    assert!(!error.contains("hidden") && !error.contains(CREDENTIALS), "{error}");
    assert!(other.requests().is_empty());
}
