//! How a broker fetches the key set of an identity provider, and follows its changes.

use std::process::Command;
use std::sync::Arc;

use milena_auth::tls::ClientAuth;
use milena_harness::process::broker::until;
use parking_lot::Mutex;

use super::identity_provider::{OAuthBroker, SigningKey, jaas_config};
use crate::mock_server::{
    Certificates, MockServer, REMOTE_HOST, Request, gzip_response, milena, redirect, response,
};
use crate::security::login::is_served;

const FAST_REFRESH: &str = "sasl.oauthbearer.jwks.endpoint.refresh.ms=100";

/// An identity provider with TLS.
struct Provider {
    server: MockServer,
    certificates: Certificates,
}

impl Provider {
    fn start(respond: impl Fn(&Request, usize) -> Vec<u8> + Send + 'static) -> Self {
        let certificates = Certificates::generate();
        let server = MockServer::start(Some(certificates.server(ClientAuth::None)), respond);
        Self { server, certificates }
    }

    /// A provider that publishes `key`, and the response that it sends, which a test can replace.
    fn publishing(key: &SigningKey) -> (Self, Arc<Mutex<Vec<u8>>>) {
        let published = Arc::new(Mutex::new(response(200, &[], &key.key_set)));
        let current = published.clone();
        (Self::start(move |_, _| current.lock().clone()), published)
    }

    fn broker(&self, settings: &[&str]) -> OAuthBroker {
        self.broker_with(milena(), "127.0.0.1", settings)
    }

    fn broker_with(&self, command: Command, host: &str, settings: &[&str]) -> OAuthBroker {
        let jaas = jaas_config(&self.certificates);
        let jaas = format!("listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config={jaas}");
        let url = format!("https://{host}:{}/keys", self.server.port);
        OAuthBroker::start(command, &url, &[&[jaas.as_str()][..], settings].concat())
    }

    /// Waits for a whole fetch that starts from now on, even if it follows five redirects.
    fn await_next_fetch(&self) {
        self.server.await_requests(self.server.requests().len() + 8);
    }
}

#[test]
fn an_endpoint_that_serves_only_the_key_set_media_type_works() {
    let key = SigningKey::generate("1");
    let key_set = key.key_set.clone();
    let kubernetes = Provider::start(move |request, _| {
        let is_acceptable = request.header("accept").contains("application/jwk-set+json");
        if is_acceptable { response(200, &[], &key_set) } else { response(406, &[], "") }
    });
    assert!(kubernetes.broker(&[]).accepts(&key.token));
}

#[test]
fn redirects_are_followed() {
    let key = SigningKey::generate("1");
    let key_set = key.key_set.clone();
    let provider = Provider::start(move |request, _| match request.target() {
        "/keys" => redirect(302, "/moved"),
        _ => response(200, &[], &key_set),
    });
    assert!(provider.broker(&[]).accepts(&key.token));
}

#[test]
fn a_compressed_key_set_is_read() {
    let key = SigningKey::generate("1");
    let compressed = gzip_response(&key.key_set);
    assert!(Provider::start(move |_, _| compressed.clone()).broker(&[]).accepts(&key.token));
}

#[test]
fn plain_http_works_on_loopback() {
    let key = SigningKey::generate("1");
    let key_set = key.key_set.clone();
    let provider = MockServer::start(None, move |_, _| response(200, &[], &key_set));
    assert!(OAuthBroker::start(milena(), &provider.url("/keys"), &[]).accepts(&key.token));
}

#[test]
fn ssl_cert_file_replaces_the_system_truststore() {
    let key = SigningKey::generate("1");
    let (provider, _) = Provider::publishing(&key);
    let mut command = milena();
    command.env("SSL_CERT_FILE", provider.certificates.path("ca.pem"));
    assert!(OAuthBroker::start(command, &provider.server.url("/keys"), &[]).accepts(&key.token));
}

#[test]
fn https_proxy_is_used_unless_the_host_is_loopback_or_in_no_proxy() {
    let key = SigningKey::generate("1");
    let (provider, _) = Provider::publishing(&key);
    for (host, no_proxy, is_proxied) in [
        (REMOTE_HOST, "other.example", true),
        (REMOTE_HOST, "other.example, 0.0.0.0/8", false),
        ("127.0.0.1", "", false),
    ] {
        let proxy = MockServer::proxy_to(&provider.server);
        let mut command = milena();
        command.env("HTTPS_PROXY", format!("http://user:pw@127.0.0.1:{}", proxy.port));
        command.env("NO_PROXY", no_proxy);
        assert!(provider.broker_with(command, host, &[]).accepts(&key.token));
        let requests = proxy.requests();
        assert_eq!(!requests.is_empty(), is_proxied, "{host} with NO_PROXY={no_proxy}");
        for connect in requests {
            assert_eq!(connect.target(), format!("{host}:{}", provider.server.port));
            assert_eq!(connect.header("proxy-authorization"), "Basic dXNlcjpwdw==");
        }
    }
    let requests = provider.server.requests();
    assert!(requests.iter().all(|request| request.header("proxy-authorization").is_empty()));
}

#[test]
fn a_key_published_just_after_a_fetch_authenticates_at_the_first_attempt() {
    let (old, new) = (SigningKey::generate("old"), SigningKey::generate("new"));
    let (provider, published) = Provider::publishing(&old);
    let broker = provider.broker(&[]);
    assert!(broker.accepts(&old.token));
    *published.lock() = response(200, &[], &new.key_set);
    assert!(broker.accepts(&new.token));
}

#[test]
fn an_empty_key_set_ends_sessions_and_rejects_tokens() {
    let key = SigningKey::generate("1");
    let (provider, published) = Provider::publishing(&key);
    let broker = provider.broker(&[FAST_REFRESH]);
    let mut session = broker.authenticate(&key.token).unwrap();
    *published.lock() = response(200, &[], r#"{"keys":[]}"#);
    until("the token is rejected", || broker.authenticate(&key.token).is_none());
    until("the session is closed", || !session.is_silent());
    assert_eq!(session.frame(), None);
}

#[test]
fn a_failed_fetch_changes_no_key_and_ends_no_session() {
    let (key, other) = (SigningKey::generate("1"), SigningKey::generate("2"));
    let (provider, published) = Provider::publishing(&key);
    let broker = provider.broker(&[FAST_REFRESH]);
    let mut session = broker.authenticate(&key.token).unwrap();
    let other_keys = response(200, &[], &other.key_set);
    let unencrypted = MockServer::start(None, move |_, _| other_keys.clone());
    for (failure, failed_response) in [
        ("error status", response(503, &[], r#"{"keys":[]}"#)),
        ("no key set", response(200, &[], "<html>")),
        ("too large once decompressed", gzip_response(&(other.key_set + &" ".repeat(2 << 20)))),
        ("redirect to http", redirect(302, &unencrypted.url("/keys"))),
        ("redirect loop", redirect(302, "/keys")),
    ] {
        *published.lock() = failed_response;
        provider.await_next_fetch();
        assert!(broker.accepts(&key.token) && is_served(&mut session), "{failure}");
    }
    assert!(unencrypted.requests().is_empty());
}
