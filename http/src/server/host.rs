//! Checks the `Host` header. A malicious web page can resolve its own host name to this machine and
//! make a browser send requests here (DNS rebinding), but it cannot make the browser omit that
//! name.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::header::HOST;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use crate::context::connection::ClientConnection;
use crate::context::error::Failure;
use milena_broker::api::Broker;

/// The maximum length of a host name with its port, in bytes. Every link in a response repeats it.
const MAX_HOST_BYTES: usize = 255 + ":65535".len();

/// Accepts requests whose host is an IP address, `localhost`, an advertised name, or missing.
///
/// Any name is accepted with TLS, because the browser has matched it against this node's
/// certificate, and when authentication is required, because the browser has no password for the
/// page's host name.
pub async fn check(State(broker): State<Arc<Broker>>, request: Request, next: Next) -> Response {
    if request.headers().get(HOST).is_some_and(|host| host.len() > MAX_HOST_BYTES) {
        let message = format!("the Host header has more than {MAX_HOST_BYTES} bytes");
        return Failure::bad_request(message).into_response();
    }
    let client = request.extensions().get::<Arc<ClientConnection>>();
    if client.is_some_and(|client| client.is_encrypted || client.requires_login) {
        return next.run(request).await;
    }
    let host = request.headers().get(HOST).map(|host| host.to_str().unwrap_or("?"));
    let in_target = request.uri().authority().map(|authority| authority.as_str());
    let foreign =
        [host, in_target].into_iter().flatten().map(name).find(|name| !is_own(&broker, name));
    match foreign {
        Some(name) => Failure::foreign_host(name).into_response(),
        None => next.run(request).await,
    }
}

fn name(host: &str) -> &str {
    let is_port = |port: &str| port.bytes().all(|byte| byte.is_ascii_digit());
    match host.rsplit_once(':') {
        Some((name, port)) if is_port(port) => name,
        _ => host,
    }
}

fn is_own(broker: &Broker, name: &str) -> bool {
    let bare = name.strip_prefix('[').and_then(|name| name.strip_suffix(']')).unwrap_or(name);
    let advertised = &broker.config.advertised_listeners;
    name.is_empty()
        || bare.parse::<IpAddr>().is_ok()
        || name.eq_ignore_ascii_case("localhost")
        || advertised.values().any(|endpoint| endpoint.host.eq_ignore_ascii_case(name))
}

#[cfg(test)]
mod tests {
    use super::name;

    /// An IPv6 address must not be cut at one of its own colons.
    #[test]
    fn a_port_is_cut_off() {
        let cases = [
            ("localhost:9644", "localhost"),
            ("localhost", "localhost"),
            ("[::1]:9644", "[::1]"),
            ("[::1]", "[::1]"),
            ("evil.example:80", "evil.example"),
            ("", ""),
        ];
        for (host, expected) in cases {
            assert_eq!(name(host), expected, "{host}");
        }
    }
}
