//! SASL authentication, against a real broker process over a raw socket.

use std::time::{Duration, Instant};

use milena_harness::process::broker::Broker;
use milena_harness::process::{Connection, moment};
use milena_harness::settings::{PLAIN_USERS, SASL_LISTENERS};
use milena_protocol::api::api_versions::ApiVersionsRequest;
use milena_protocol::api::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use milena_protocol::api::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use milena_protocol::error_code::ErrorCode;

use super::login::is_served;

/// Starts a broker with users alice and bob, whose password is `pw`.
fn broker(settings: &[&str]) -> Broker {
    let sasl = [SASL_LISTENERS, "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256", PLAIN_USERS];
    Broker::start(&[&sasl, settings].concat())
}

fn choose(connection: &mut Connection, mechanism: &str) -> SaslHandshakeResponse {
    connection.ask(&SaslHandshakeRequest { mechanism: mechanism.into() }, 1)
}

fn message(text: &'static str) -> SaslAuthenticateRequest {
    SaslAuthenticateRequest { auth_bytes: Vec::from(text).into() }
}

fn log_in(connection: &mut Connection, login: &'static str) -> SaslAuthenticateResponse {
    assert_eq!(choose(connection, "PLAIN").error_code, ErrorCode::NONE);
    connection.ask(&message(login), 2)
}

/// Kafka's clients can authenticate, and are served afterwards.
#[test]
fn a_login_by_plain_has_kafkas_bytes() {
    let broker = broker(&[]);
    let mut connection = broker.process.connect_by("SASL_PLAINTEXT");
    connection.send_raw(b"\0\0\0\x12\0\x11\0\x01\0\0\0\x01\0\x01c\0\x05PLAIN");
    let mechanisms = b"\0\0\0\x01\0\0\0\0\0\x02\0\x05PLAIN\0\x0dSCRAM-SHA-256";
    assert_eq!(connection.frame().unwrap(), &mechanisms[..]);
    connection.send_raw(b"\0\0\0\x17\0\x24\0\x02\0\0\0\x02\0\x01c\0\x0a\0alice\0pw\0");
    let accepted = [&[0, 0, 0, 2, 0, 0, 0, 1, 1][..], &[0; 8], &[0]].concat();
    assert_eq!(connection.frame().unwrap(), accepted);
    assert!(is_served(&mut connection));
    // Old clients send the messages without headers.
    let mut connection = broker.process.connect_by("SASL_PLAINTEXT");
    let handshake = SaslHandshakeRequest { mechanism: "PLAIN".into() };
    assert_eq!(connection.ask(&handshake, 0).error_code, ErrorCode::NONE);
    connection.send_raw(b"\0\0\0\x09\0alice\0pw");
    assert_eq!(connection.frame().unwrap().len(), 0);
    assert!(is_served(&mut connection));
}

/// An unauthenticated client can neither use the broker nor exhaust its memory.
#[test]
fn only_a_login_is_served_before_the_login() {
    let broker = broker(&[]);
    let mut connection = broker.process.connect_by("SASL_PLAINTEXT");
    assert!(!is_served(&mut connection));
    let mut connection = broker.process.connect_by("SASL_PLAINTEXT");
    let versions = ApiVersionsRequest::default();
    assert_eq!(connection.ask(&versions, 0).error_code, ErrorCode::NONE);
    connection.send(&versions, 0);
    assert_eq!(connection.frame(), None, "a second ApiVersions");
    let mut connection = broker.process.connect_by("SASL_PLAINTEXT");
    assert_eq!(choose(&mut connection, "PLAIN").error_code, ErrorCode::NONE);
    assert!(!is_served(&mut connection), "a request instead of the password");
    let mut connection = broker.process.connect_by("SASL_PLAINTEXT");
    connection.send_raw(&600_000i32.to_be_bytes());
    assert_eq!(connection.frame(), None, "a frame above sasl.server.max.receive.size");
}

/// The delay slows down password guessing, and the client still learns why it is rejected.
#[test]
fn a_failed_authentication_is_delayed_and_closes_the_connection() {
    let broker = broker(&["connection.failed.authentication.delay.ms=300"]);
    for (login, says) in [
        ("\0alice\0no", "Invalid username or password"),
        ("\0nobody\0pw", "Invalid username or password"),
        ("bob\0alice\0pw", "authorization id"),
    ] {
        let mut connection = broker.process.connect_by("SASL_PLAINTEXT");
        let began_at = Instant::now();
        let rejected = log_in(&mut connection, login);
        assert!(began_at.elapsed() >= Duration::from_millis(300));
        assert_eq!(rejected.error_code, ErrorCode::SASL_AUTHENTICATION_FAILED);
        assert!(rejected.error_message.is_some_and(|text| text.contains(says)), "{login:?}");
        assert_eq!(connection.frame(), None);
        // Some clients lose a response that arrives together with the connection close.
        assert!(began_at.elapsed() >= Duration::from_millis(800));
    }
    let mut connection = broker.process.connect_by("SASL_PLAINTEXT");
    let rejected = choose(&mut connection, "GSSAPI");
    assert_eq!(rejected.error_code, ErrorCode::UNSUPPORTED_SASL_MECHANISM);
    assert_eq!(rejected.mechanisms, ["PLAIN", "SCRAM-SHA-256"]);
    assert_eq!(connection.frame(), None);
}

/// A session expires unless the client re-authenticates, and it cannot switch to another user.
#[test]
fn a_login_that_ends_is_renewed_for_the_same_user() {
    let lifetime = Duration::from_secs(6);
    let lifetime_ms = lifetime.as_millis() as i64;
    let broker = broker(&[&format!("connections.max.reauth.ms={lifetime_ms}")]);
    let mut left = broker.process.connect_by("SASL_PLAINTEXT");
    let mut renewed = broker.process.connect_by("SASL_PLAINTEXT");
    let mut changed = broker.process.connect_by("SASL_PLAINTEXT");
    for connection in [&mut left, &mut changed, &mut renewed] {
        assert_eq!(log_in(connection, "\0alice\0pw").session_lifetime_ms, lifetime_ms);
        assert!(is_served(connection));
    }
    assert_eq!(choose(&mut renewed, "PLAIN").error_code, ErrorCode::ILLEGAL_SASL_STATE);
    // Within a second of authenticating, the message is rejected with a regular SaslAuthenticate
    // response.
    let early = renewed.ask(&message("\0alice\0pw"), 2);
    assert_eq!(early.error_code, ErrorCode::ILLEGAL_SASL_STATE);
    moment(lifetime / 2);
    assert_eq!(log_in(&mut renewed, "\0alice\0pw").error_code, ErrorCode::NONE);
    let rejected = log_in(&mut changed, "\0bob\0pw");
    assert_eq!(rejected.error_code, ErrorCode::SASL_AUTHENTICATION_FAILED);
    let rejected_at = Instant::now();
    assert_eq!(changed.frame(), None);
    assert!(rejected_at.elapsed() >= Duration::from_millis(400), "no time to read the response");
    moment((lifetime / 2).saturating_sub(rejected_at.elapsed()));
    assert!(is_served(&mut renewed));
    assert!(!is_served(&mut left));
}

#[test]
fn a_login_where_none_is_needed_is_rejected() {
    let broker = broker(&[]);
    let mut connection = broker.process.connect();
    assert_eq!(choose(&mut connection, "PLAIN").error_code, ErrorCode::ILLEGAL_SASL_STATE);
    assert!(is_served(&mut connection));
}

/// A key set, and tokens that were signed with its keys and expired in 1970.
const TOKENS: &str = include_str!("../../../foundation/auth/tests/fixtures/jose4j-tokens.txt");

/// Users of an identity provider can authenticate, and their clients do not hang after a rejection.
#[test]
fn tokens_of_an_identity_provider_log_in() {
    let (keys, tokens) = TOKENS.split_once('\n').unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), keys).unwrap();
    let broker = broker(&[
        "sasl.enabled.mechanisms=PLAIN,OAUTHBEARER",
        &format!("sasl.oauthbearer.jwks.endpoint.url=file://{}", file.path().display()),
        "sasl.oauthbearer.expected.issuer=https://id.example",
        "sasl.oauthbearer.expected.audience=kafka",
        "sasl.oauthbearer.clock.skew.seconds=2000000000",
    ]);
    let log_in = |token: &str| {
        let mut connection = broker.process.connect_by("SASL_PLAINTEXT");
        assert_eq!(choose(&mut connection, "OAUTHBEARER").error_code, ErrorCode::NONE);
        let login = format!("n,,\u{1}auth=Bearer {token}\u{1}\u{1}");
        let response =
            connection.ask(&SaslAuthenticateRequest { auth_bytes: Vec::from(login).into() }, 2);
        assert_eq!(response.error_code, ErrorCode::NONE);
        (connection, response)
    };
    let token = tokens.split_whitespace().nth(2).unwrap();
    let (mut connection, response) = log_in(token);
    assert!(response.auth_bytes.is_empty() && response.session_lifetime_ms > 0, "{response:?}");
    assert!(is_served(&mut connection));

    let rejection = r#"{"status":"invalid_token"}"#;
    let (mut connection, response) = log_in(&token.replacen("ImFsaWNlIiwi", "ImFkbWluIiwi", 1));
    assert_eq!(response.auth_bytes, rejection);
    let response = connection.ask(&message("\u{1}"), 2);
    assert_eq!(response.error_code, ErrorCode::SASL_AUTHENTICATION_FAILED);
    assert_eq!(response.error_message.as_deref(), Some(rejection));
    assert_eq!(connection.frame(), None);
}
