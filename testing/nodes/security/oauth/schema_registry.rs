//! How nodes and commands read schemas from an external registry.

use std::fs;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use milena_auth::tls::ClientAuth;
use milena_harness::command::outcome;
use milena_harness::process::broker::until;
use milena_harness::rest_client::Rest;
use milena_harness::settings::AUTHORIZER;
use serde_json::json;

use crate::mock_server::{Certificates, MockServer, Request, milena, redirect, response};
use crate::security::login::basic_auth;

const RECORDS: &str = "/console/topics/orders/records";
const DECODED: &str = "{&quot;item&quot;:&quot;tea&quot;}";
const PASSWORD: &str = "milena.schema.registry.basic.auth.user.info=app:canary";

fn respond(request: &Request, _: usize) -> Vec<u8> {
    if request.header("authorization") != format!("Basic {}", BASE64.encode("app:canary")) {
        return response(401, &[], format!("rejected: {}", request.header("authorization")));
    }
    let schema = r#"{"type":"record","name":"Order","fields":[{"name":"item","type":"string"}]}"#;
    let body = match request.target().split('?').next().unwrap() {
        "/api/schemas/ids/7" => json!({"schema": schema}),
        "/api/schemas/ids/7/versions" => json!([{"subject": "orders-value", "version": 2}]),
        _ => return response(404, &[], ""),
    };
    response(200, &[], body.to_string())
}

fn url_setting(registry: &MockServer) -> String {
    format!("milena.schema.registry.url={}", registry.url("/api"))
}

/// Produces the text "tea" with the schema id 7.
fn with_record(rest: Rest) -> Rest {
    rest.create("orders", 1);
    let record = json!({"value": {"type": "BINARY", "data": "AAAAAAcGdGVh"}}).to_string();
    assert_eq!(rest.json("POST", &rest.at("/topics/orders/records"), &record).0, 200);
    rest
}

fn start(settings: &[&str]) -> Rest {
    let mut rest = Rest::launch(milena(), settings);
    rest.find_cluster();
    with_record(rest)
}

#[track_caller]
fn assert_page(rest: &Rest, expected: &str) {
    let page = rest.call("GET", RECORDS, "").body;
    assert!(page.contains(expected) && !page.contains("canary"), "{expected}: {page}");
}

#[test]
fn a_node_reads_schemas_with_mutual_tls_and_hides_its_password() {
    let certificates = Certificates::generate();
    let registry = MockServer::start(Some(certificates.server(ClientAuth::Required)), respond);
    let read = |name| fs::read_to_string(certificates.path(name)).unwrap();
    fs::write(certificates.path("store.pem"), read("leaf.key") + &read("leaf.pem")).unwrap();
    let store = |kind, name| {
        let path = certificates.path(name);
        format!("milena.schema.registry.ssl.{kind}.location={}", path.display())
    };
    let stores = [store("truststore", "ca.pem"), store("keystore", "store.pem")];
    let rest = start(&[&url_setting(&registry), PASSWORD, &stores[0], &stores[1]]);
    assert_page(&rest, DECODED);
    assert_page(&rest, "orders-value, version 2, Avro");
    let (status, configs) = rest.get(&rest.at("/brokers/1/configs"));
    assert!(status == 200 && !configs.to_string().contains("canary"), "{configs}");
}

#[test]
fn an_untrusted_registry_gets_no_credentials() {
    let (ours, other) = (Certificates::generate(), Certificates::generate());
    let registry = MockServer::start(Some(other.server(ClientAuth::None)), respond);
    let ca = ours.path("ca.pem");
    let truststore = format!("milena.schema.registry.ssl.truststore.location={}", ca.display());
    assert_page(&start(&[&url_setting(&registry), PASSWORD, &truststore]), "TLS failed");
    assert!(registry.requests().is_empty());
}

#[test]
fn a_failing_registry_is_explained_and_leads_nowhere_else() {
    let elsewhere = MockServer::start(None, respond);
    for (bytes, expected) in [
        (redirect(307, &elsewhere.url("/api/schemas/ids/7")), "it redirects"),
        (response(401, &[], "wrong password canary"), "denies access with status 401"),
        (response(200, &[], vec![b' '; 5 << 20]), "larger than 4194304 bytes"),
        (response(200, &[], "<html>"), "its response is malformed"),
    ] {
        let registry = MockServer::start(None, move |_, _| bytes.clone());
        assert_page(&start(&[&url_setting(&registry), PASSWORD]), expected);
    }
    assert!(elsewhere.requests().is_empty());
}

#[test]
fn a_registry_that_hangs_is_given_up_for_the_next() {
    let hanging = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let registry = MockServer::start(None, respond);
    let (first, second) = (hanging.local_addr().unwrap(), registry.url("/api"));
    let urls = format!("milena.schema.registry.url=http://{first},{second}");
    assert_page(&start(&[&urls, PASSWORD]), DECODED);
}

#[test]
fn the_registry_is_used_only_for_users_who_may_read_schemas() {
    let registry = MockServer::start(None, respond);
    let settings = [
        &url_setting(&registry),
        PASSWORD,
        AUTHORIZER,
        "super.users=User:ANONYMOUS;User:admin",
        "http.authentication=required",
        "listener.name.http.plain.sasl.jaas.config=\
         org.apache.kafka.common.security.plain.PlainLoginModule required \
         user_admin=\"pw\" user_alice=\"pw\";",
    ];
    let mut rest = Rest::launch(milena(), &settings);
    rest.login = basic_auth("admin", "pw");
    rest.find_cluster();
    let mut rest = with_record(rest);
    rest.login = basic_auth("alice", "pw");
    for (topic, expected) in [("orders", "\\u{6}tea"), ("_schemas", DECODED)] {
        assert!(registry.requests().is_empty());
        rest.process.run(&format!("acl add --topic {topic} User:alice READ"));
        until(expected, || rest.call("GET", RECORDS, "").body.contains(expected));
    }
}

#[test]
fn a_command_reads_the_registry_of_its_client_properties() {
    let (registry, rest) = (MockServer::start(None, respond), start(&[]));
    let file = tempfile::NamedTempFile::new().unwrap();
    let consume = |password: &str| {
        let url = registry.url("/api");
        fs::write(&file, format!("schema.registry.url={url}\nbasic.auth.user.info=app:{password}"))
            .unwrap();
        let mut command = milena();
        command.args(["topic", "consume", "orders", "--exit", "--decode", "-b"]);
        command.arg(&rest.process.address).arg("--command-config").arg(file.path());
        outcome(command.output().unwrap()).1
    };
    let output = consume("canary");
    assert!(output.starts_with("{\"item\":\"tea\"}\n"), "{output}");
    let output = consume("other-canary");
    assert!(output.contains("status 401") && !output.contains("canary"), "{output}");
}
