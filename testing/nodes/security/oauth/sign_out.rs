//! A sign-out from the console ends every use of the session's token.

use std::process::Command;
use std::sync::{Arc, OnceLock};

use milena_harness::command::joining;
use milena_harness::milena;
use milena_harness::process::broker::until;
use milena_harness::rest_client::{Reply, send_http};
use milena_harness::settings::{AUTHORIZER, HTTP};
use serde_json::json;

use super::identity_provider::OAuthBroker;
use crate::mock_server::{MockServer, response};
use crate::security::login::is_served;
use crate::security::revocation::issuers::{SigningKey, tomorrow};

/// A provider that publishes its endpoints and a key.
fn provider(key: &SigningKey) -> MockServer {
    let (keys, issuer) = (json!({ "keys": [key.web_key()] }), Arc::new(OnceLock::<String>::new()));
    let own_url = issuer.clone();
    let server = MockServer::start(None, move |request, _| {
        let url = own_url.wait();
        let endpoints = json!({
            "issuer": url, "authorization_endpoint": url, "token_endpoint": url,
            "jwks_uri": format!("{url}/keys"),
        });
        let body = if request.target() == "/keys" { &keys } else { &endpoints };
        response(200, &[], body.to_string())
    });
    issuer.set(server.url("")).unwrap();
    server
}

#[test]
fn a_copy_of_the_cookie_is_rejected_by_all_nodes() {
    let key = SigningKey::new("1");
    let provider = provider(&key);
    let issuer = provider.url("");
    let settings = [
        HTTP,
        AUTHORIZER,
        "super.users=User:ANONYMOUS",
        "http.authentication=required",
        "milena.console.url=http://localhost",
        "milena.console.oidc.client.id=kafka",
        &format!("milena.console.oidc.issuer={issuer}"),
        &format!("sasl.oauthbearer.expected.issuer={issuer}"),
    ];
    let start = |command| OAuthBroker::start(command, &provider.url("/keys"), &settings);
    let controller = start(Command::new(milena()));
    let follower = start(joining(&controller.process.address));
    let send = |node: &OAuthBroker, token: &str, request| {
        let headers = format!("Cookie: milena-session0={token}\r\nSec-Fetch-Site: same-origin\r\n");
        Reply::read(send_http(&node.process, &headers, request, "")).status
    };
    let status = |node, token: &str| send(node, token, ("GET", "/v3/clusters"));
    let [first, second, kept] =
        [0, 1, 2].map(|later| key.issue_by(&issuer, &[], "alice", tomorrow() + 1000 * later));
    let nodes = [&controller, &follower];
    for (token, node) in [first, second].iter().zip(nodes) {
        until("the session works", || nodes.iter().all(|it| status(it, token) == 200));
        let mut as_bearer_token = follower.authenticate(token).unwrap();
        assert_eq!(send(node, token, ("POST", "/console/logout")), 303);
        until("the session has ended", || nodes.iter().all(|it| status(it, token) == 401));
        until("its connection closes", || !is_served(&mut as_bearer_token));
        assert!(!follower.accepts(token));
    }
    until("another session works", || nodes.iter().all(|it| status(it, &kept) == 200));
    controller.process.run("cluster config set milena.client.state.max.bytes=1000");
    assert_eq!(nodes.map(|it| send(it, &kept, ("POST", "/console/logout"))), [503; 2]);
}
