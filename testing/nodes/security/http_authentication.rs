//! TLS, authentication and authorization over HTTP, against a real broker process.

use std::fs::{self, File};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use milena_auth::authority::Authority;
use milena_auth::rustls::ClientConfig;
use milena_auth::tls::{CertificateStore, ClientTls, Identity, client_config};
use milena_harness::command::CommandLine;
use milena_harness::milena;
use milena_harness::process::broker::until;
use milena_harness::process::cluster::Cluster;
use milena_harness::rest_client::{Reply, Rest, call_as};
use milena_harness::settings::{AUTHORIZER, HTTP, SASL_LISTENERS};
use serde_json::json;

use super::login::basic_auth;

const SUPER_USERS: &str = "super.users=User:ANONYMOUS;User:admin";
const REQUIRED: &str = "http.authentication=required";
const USERS: &str = "listener.name.http.plain.sasl.jaas.config=\
                     org.apache.kafka.common.security.plain.PlainLoginModule required \
                     user_admin=\"canary1\" user_alice=\"canary2\";";

/// The certificates of a broker that serves HTTPS.
struct Certificates {
    authority: Authority,
    directory: tempfile::TempDir,
}

impl Certificates {
    fn new() -> Self {
        let authority = Authority::create(SystemTime::now()).unwrap();
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("trusted.pem"), authority.certificate_pem()).unwrap();
        let new = Self { authority, directory };
        new.renew();
        new
    }

    fn key_store(&self) -> String {
        let (now, lifetime) = (SystemTime::now(), Duration::from_secs(600));
        self.authority.certify_node(&["localhost".to_owned()], now, lifetime).unwrap()
    }

    /// Gives the broker a new certificate.
    fn renew(&self) {
        fs::write(self.directory.path().join("node.pem"), self.key_store()).unwrap();
    }

    fn settings(&self) -> [String; 3] {
        let file = |name: &str| self.directory.path().join(name).display().to_string();
        [
            "http.listeners=https://127.0.0.1:0".to_owned(),
            format!("ssl.keystore.location={}", file("node.pem")),
            format!("ssl.truststore.location={}", file("trusted.pem")),
        ]
    }

    /// Builds a client's TLS configuration, with or without a client certificate.
    fn client(&self, has_certificate: bool) -> Arc<ClientConfig> {
        let own = self.key_store();
        let identity = Identity::read(own.as_bytes(), own.as_bytes()).unwrap();
        let authorities = CertificateStore::read(self.authority.certificate_pem().as_bytes());
        client_config(&ClientTls {
            authorities: Some(authorities.unwrap()),
            identity: has_certificate.then_some(identity),
            ..ClientTls::default()
        })
        .unwrap()
    }
}

fn launch(settings: &[&str]) -> Rest {
    Rest::launch(Command::new(milena()), settings)
}

fn log_in(rest: &mut Rest, user: &str, password: &str) {
    rest.login = basic_auth(user, password);
}

fn get(rest: &Rest, path: &str) -> Reply {
    rest.call("GET", path, "")
}

/// Passwords are encrypted in transit, and the cluster cannot be administered without one.
#[test]
fn https_serves_those_who_log_in() {
    let certificates = Certificates::new();
    let [listener, key_store, _] = certificates.settings();
    let delay = "connection.failed.authentication.delay.ms=300";
    let mut rest = launch(&[&listener, &key_store, USERS, REQUIRED, delay]);
    let plain = get(&rest, "/v3/clusters");
    assert!(plain.status == 400 && plain.body.contains("https://"), "{plain:?}");

    rest.tls = Some(certificates.client(false));
    let outsider = get(&rest, "/v3/clusters");
    assert_eq!(outsider.status, 401, "{outsider:?}");
    assert!(outsider.header("www-authenticate").unwrap().starts_with("Basic realm="));
    for (user, password) in [("alice", "canary1"), ("ghost", "canary1")] {
        log_in(&mut rest, user, password);
        let began_at = Instant::now();
        let rejected = get(&rest, "/v3/clusters");
        assert!(began_at.elapsed() >= Duration::from_millis(300));
        assert_eq!(rejected.json()["message"], "authentication failed: invalid credentials");
        assert_eq!(rejected.status, 401);
    }
    log_in(&mut rest, "alice", "canary2");
    rest.find_cluster();
    let (_, clusters) = rest.get("/v3/clusters");
    assert!(clusters["metadata"]["self"].as_str().unwrap().starts_with("https://"), "{clusters}");
}

/// A client with a certificate needs no password, and gets its own user's permissions.
#[test]
fn a_certificate_logs_its_owner_in() {
    let certificates = Certificates::new();
    let settings = certificates.settings();
    let mut all: Vec<&str> = settings.iter().map(String::as_str).collect();
    all.extend([AUTHORIZER, SUPER_USERS, USERS, "ssl.client.auth=required"]);
    all.push("listener.name.http.ssl.principal.mapping.rules=RULE:^CN=(.*)-node$/$1/");
    let mut rest = launch(&all);
    rest.tls = Some(certificates.client(true));
    let rejected = get(&rest, "/metrics");
    assert_eq!(rejected.status, 403);
    let message = "User:milena lacks the permission DESCRIBE on the cluster";
    assert_eq!(rejected.json()["message"], message);
    rest.tls = Some(certificates.client(false));
    assert_eq!(get(&rest, "/metrics").status, 401);
    log_in(&mut rest, "admin", "canary1");
    assert_eq!(get(&rest, "/metrics").status, 200);
}

#[test]
fn authentication_does_not_carry_over_to_the_next_request() {
    let mut rest = launch(&[REQUIRED, USERS]);
    for path in ["/console", "/v3/clusters"] {
        log_in(&mut rest, "alice", "canary2");
        let page = get(&rest, path);
        assert!(page.status == 200 && page.header("set-cookie").is_none(), "{page:?}");
        rest.login.clear();
        assert_eq!(get(&rest, path).status, 401);
    }
}

#[test]
fn a_wrong_password_is_rejected_although_authentication_is_optional() {
    let mut rest = launch(&["http.authentication=optional", USERS]);
    assert_eq!(get(&rest, "/v3/clusters").status, 200);
    log_in(&mut rest, "alice", "wrong");
    assert_eq!(get(&rest, "/v3/clusters").status, 401);
}

#[test]
fn metrics_include_only_the_topics_that_the_user_may_describe() {
    let mut rest = launch(&[AUTHORIZER, SUPER_USERS, REQUIRED, USERS]);
    rest.process.run("topic create public-orders hidden-orders");
    rest.process.run("acl add alice describe --cluster --topic public-orders");
    log_in(&mut rest, "admin", "canary1");
    until("the hidden topic's series", || get(&rest, "/metrics").body.contains("hidden-orders"));
    log_in(&mut rest, "alice", "canary2");
    until("the public topic's series", || get(&rest, "/metrics").body.contains("public-orders"));
    assert!(!get(&rest, "/metrics").body.contains("hidden-orders"));
}

#[test]
fn the_console_checks_permissions() {
    let mut rest = launch(&[AUTHORIZER, SUPER_USERS, REQUIRED, USERS]);
    assert_eq!(get(&rest, "/console").status, 401);
    log_in(&mut rest, "admin", "canary1");
    rest.find_cluster();
    rest.create("orders", 1);
    let permissions = get(&rest, "/console/access?user=alice&kind=TOPIC&name=orders");
    assert!(permissions.body.contains("no entry allows it"), "{}", permissions.body);
    log_in(&mut rest, "alice", "canary2");
    for path in [
        "/console",
        "/console/topics/orders",
        "/console/nodes",
        "/console/clients",
        "/console/schemas/orders-value",
        "/console/locks",
        "/console/locks/sessions",
    ] {
        let rejected = get(&rest, path);
        assert!([403, 404].contains(&rejected.status), "{path}: {rejected:?}");
    }
    assert!(!get(&rest, "/console/topics").body.contains("topics/orders"));
    let deleted = rest.submit("/console/topics/orders/delete", "name=orders");
    assert!([403, 404].contains(&deleted.status));
    log_in(&mut rest, "admin", "canary1");
    assert_eq!(rest.get(&rest.at("/topics/orders")).0, 200);
}

/// HTTP must keep working when the old certificate expires.
#[test]
fn a_new_certificate_is_used_without_a_restart() {
    let old = Certificates::new();
    let [listener, key_store, _] = old.settings();
    let mut rest = launch(&[&listener, &key_store]);
    rest.tls = Some(old.client(false));
    assert_eq!(get(&rest, "/healthz").status, 200);
    let new = Certificates::new();
    fs::write(old.directory.path().join("node.pem"), new.key_store()).unwrap();
    let tls = new.client(false);
    until("the new certificate is served", || {
        let host = "localhost".try_into().unwrap();
        let session = milena_auth::rustls::ClientConnection::new(tls.clone(), host).unwrap();
        let mut stream = milena_auth::rustls::StreamOwned::new(session, rest.connect());
        stream.conn.complete_io(&mut stream.sock).is_ok() && !stream.conn.is_handshaking()
    });
}

/// A user cannot do over HTTP what is denied over Kafka's protocol.
#[test]
fn every_route_checks_the_permissions_of_the_user() {
    let mut rest = launch(&[AUTHORIZER, SUPER_USERS, USERS]);
    log_in(&mut rest, "admin", "canary1");
    rest.find_cluster();
    rest.create("orders", 1);
    rest.create("secrets", 1);
    let entry = json!({
        "resource_type": "TOPIC", "resource_name": "orders", "pattern_type": "LITERAL",
        "principal": "User:alice", "host": "*", "operation": "READ", "permission": "ALLOW",
    });
    assert_eq!(rest.call("POST", &rest.at("/acls"), &entry.to_string()).status, 201);

    log_in(&mut rest, "alice", "canary2");
    for list in ["/topics", "/topics/-/partitions", "/topics/-/configs"] {
        let response = get(&rest, &rest.at(list));
        assert!(!response.body.contains("secrets"), "{list}: {response:?}");
    }
    assert!(get(&rest, &rest.at("/topics")).body.contains("orders"));
    assert_eq!(get(&rest, &rest.at("/topics/orders/partitions/0/records?offset=0")).status, 200);
    let record = r#"{"value":{"type":"STRING","data":"x"}}"#;
    for (method, path, body, right) in [
        ("GET", "/topics/secrets", "", "DESCRIBE on topic secrets"),
        ("DELETE", "/topics/orders", "", "DELETE on topic orders"),
        ("PATCH", "/topics/orders", r#"{"partitions_count":2}"#, "ALTER on topic orders"),
        ("POST", "/topics", r#"{"topic_name":"new"}"#, "CREATE on topic new"),
        ("POST", "/topics/orders/records", record, "WRITE on topic orders"),
        ("GET", "/topics/orders/configs", "", "DESCRIBE_CONFIGS on topic orders"),
        ("GET", "/broker-configs", "", "DESCRIBE_CONFIGS on the cluster"),
        ("GET", "/health", "", "DESCRIBE on the cluster"),
        ("GET", "/brokers/1/can-stop", "", "DESCRIBE on the cluster"),
        ("GET", "/history", "", "DESCRIBE on the cluster"),
        ("GET", "/brokers/1/history", "", "DESCRIBE on the cluster"),
        ("GET", "/tier", "", "DESCRIBE on the cluster"),
        ("GET", "/storage", "", "DESCRIBE on the cluster"),
        ("GET", "/reassignment-progress", "", "DESCRIBE on the cluster"),
        ("GET", "/balance", "", "DESCRIBE on the cluster"),
        ("PUT", "/balance", r#"{"is_running": true}"#, "ALTER on the cluster"),
        ("PUT", "/brokers/1/drain", "{}", "ALTER on the cluster"),
        ("PUT", "/topics/orders/pin", r#"{"is_pinned": true}"#, "ALTER on the cluster"),
        ("GET", "/quorum", "", "DESCRIBE on the cluster"),
        ("GET", "/acls", "", "DESCRIBE on the cluster"),
        ("POST", "/acls", &entry.to_string(), "ALTER on the cluster"),
        ("GET", "/consumer-groups/billing", "", "DESCRIBE on group billing"),
    ] {
        let rejected = rest.call(method, &rest.at(path), body).json();
        let message = format!("User:alice lacks the permission {right}");
        assert_eq!(rejected["error_code"], 40301, "{method} {path}");
        assert_eq!(rejected["message"], message);
    }
}

/// OffsetFetch omits the topics that a user may not describe, and DescribeLogDirs needs a
/// permission on the cluster.
#[test]
fn history_omits_what_the_protocol_would_deny() {
    let mut rest = launch(&[AUTHORIZER, SUPER_USERS, USERS]);
    log_in(&mut rest, "admin", "canary1");
    rest.find_cluster();
    for (group, topic) in [("open", "orders"), ("mixed", "secrets")] {
        rest.create(topic, 1);
        let reset = json!({ "topic_name": topic, "to": { "type": "EARLIEST" } }).to_string();
        let path = rest.at(&format!("/consumer-groups/{group}/offsets:alter"));
        until("the offset is committed", || rest.call("POST", &path, &reset).status == 200);
    }
    let grant = json!({
        "principal": "alice", "preset": "CONSUMER", "topics": ["orders"],
        "groups": ["open", "mixed"],
    });
    let granted = rest.call("POST", &rest.at("/acls:grant"), &grant.to_string());
    assert!(granted.status < 300, "{granted:?}");
    let has_lag = |rest: &Rest, group: &str| {
        let history = get(rest, &rest.at(&format!("/consumer-groups/{group}/history")));
        assert_eq!(history.status, 200, "{history:?}");
        history.json()["series"][0]["values"][0].is_number()
    };
    let has_size =
        |rest: &Rest| get(rest, &rest.at("/topics/orders/history")).body.contains("\"size\"");
    // Groups are sampled every 30 seconds.
    until("a sample of the lag", || has_lag(&rest, "mixed"));
    assert!(has_size(&rest));

    log_in(&mut rest, "alice", "canary2");
    assert!(has_lag(&rest, "open"));
    assert!(!has_lag(&rest, "mixed"), "the lag in a hidden topic is shown");
    assert!(!has_size(&rest), "the size is shown");
}

/// Nodes may do everything, so a user must not be able to bypass a denial through another node.
#[test]
fn permissions_hold_for_what_other_nodes_do() {
    let cluster = Cluster::start(3, &[HTTP, AUTHORIZER, SUPER_USERS, USERS]);
    let (admin, alice) = (basic_auth("admin", "canary1"), basic_auth("alice", "canary2"));
    let first = cluster.up().next().unwrap();
    let clusters = call_as(&admin, first, "GET", "/v3/clusters", "").json();
    let id = clusters["data"][0]["cluster_id"].as_str().unwrap();
    let at = |path: &str| format!("/v3/clusters/{id}{path}");
    let topic = r#"{"topic_name":"orders","partitions_count":3}"#;
    assert_eq!(call_as(&admin, first, "POST", &at("/topics"), topic).status, 201);
    let entry = json!({
        "resource_type": "TOPIC", "resource_name": "orders", "pattern_type": "LITERAL",
        "principal": "User:alice", "host": "*", "operation": "WRITE", "permission": "ALLOW",
    });
    assert_eq!(call_as(&admin, first, "POST", &at("/acls"), &entry.to_string()).status, 201);
    for node in cluster.up() {
        until("the node knows the entry", || {
            call_as(&alice, node, "GET", &at("/topics/orders"), "").status == 200
        });
        for partition in 0..3 {
            let record = json!({ "partition_id": partition }).to_string();
            let written = call_as(&alice, node, "POST", &at("/topics/orders/records"), &record);
            assert_eq!(written.json()["error_code"], 200, "{written:?}");
            let records = at(&format!("/topics/orders/partitions/{partition}/records?offset=0"));
            assert_eq!(call_as(&admin, node, "GET", &records, "").status, 200);
            let rejected = call_as(&alice, node, "GET", &records, "").json();
            assert_eq!(rejected["message"], "User:alice lacks the permission READ on topic orders");
        }
        let rejected = call_as(&alice, node, "DELETE", &at("/topics/orders"), "").json();
        assert_eq!(rejected["message"], "User:alice lacks the permission DELETE on topic orders");
        for broker in 1..=3 {
            let configs = at(&format!("/brokers/{broker}/configs"));
            assert_eq!(call_as(&alice, node, "GET", &configs, "").status, 403);
        }
    }
}

#[test]
fn unauthenticated_clients_learn_only_whether_the_node_is_ready() {
    let mut rest = launch(&[AUTHORIZER, SUPER_USERS, USERS]);
    assert_eq!(rest.get("/healthz"), (200, json!({ "status": "alive" })));
    until("it is ready", || rest.get("/readyz").0 == 200);
    assert_eq!(rest.get("/readyz").1, json!({ "status": "ready", "findings": [] }));
    assert_eq!(rest.get("/readyz/in-sync").0, 200);
    for path in ["/metrics", "/openapi.json", "/v3/clusters", "/kafka/v3/clusters", "/none"] {
        assert_eq!(rest.get(path).0, 401, "{path}");
    }
    log_in(&mut rest, "admin", "wrong");
    assert_eq!(rest.get("/healthz").0, 200);
    assert_eq!(rest.get("/readyz").0, 401);
}

#[test]
fn users_of_scram_log_in_with_their_current_password() {
    let mut rest = launch(&[REQUIRED]);
    rest.process.run_with_input("user add carol --mechanism sha-512 --password-file -", "first");
    log_in(&mut rest, "carol", "first");
    until("the user is known", || rest.get("/v3/clusters").0 == 200);
    assert_eq!(rest.get("/v3/clusters").0, 200);
    rest.process.run_with_input("user password carol --password-file -", "second");
    until("the old password is refused", || rest.get("/v3/clusters").0 == 401);
    log_in(&mut rest, "carol", "second");
    assert_eq!(rest.get("/v3/clusters").0, 200);
}

#[test]
fn a_token_logs_its_owner_in() {
    const JOSE4J: &str = include_str!("../../../foundation/auth/tests/fixtures/jose4j-tokens.txt");
    let (keys, tokens) = JOSE4J.split_once('\n').unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(file.path(), keys).unwrap();
    let keys = format!("sasl.oauthbearer.jwks.endpoint.url=file://{}", file.path().display());
    let mut rest = launch(&[
        SASL_LISTENERS,
        "sasl.enabled.mechanisms=OAUTHBEARER",
        &keys,
        "sasl.oauthbearer.expected.issuer=https://id.example",
        "sasl.oauthbearer.expected.audience=kafka",
        // The tokens expired in 1970.
        "sasl.oauthbearer.clock.skew.seconds=2147483647",
        AUTHORIZER,
        SUPER_USERS,
    ]);
    let outsider = get(&rest, "/metrics");
    assert!(outsider.header("www-authenticate").unwrap().contains("Bearer"), "{outsider:?}");
    let token = tokens.split_whitespace().nth(2).unwrap();
    rest.login = format!("Authorization: Bearer {token}\r\n");
    let rejected = get(&rest, "/metrics").json();
    let message = "User:alice lacks the permission DESCRIBE on the cluster";
    assert_eq!(rejected["message"], message);
    rest.login = format!("Authorization: Bearer {token}x\r\n");
    assert_eq!(get(&rest, "/metrics").status, 401);
}

#[test]
fn records_count_towards_the_quota_of_the_user() {
    let mut rest = launch(&[REQUIRED, USERS]);
    log_in(&mut rest, "alice", "canary2");
    rest.find_cluster();
    rest.create("t", 1);
    rest.process.run("quota set producer_byte_rate=1000 --user alice");
    // Ten seconds of the quota are free, so the next record waits two more seconds.
    let write = |rest: &Rest, bytes| {
        let record = json!({ "value": { "type": "STRING", "data": "x".repeat(bytes) } });
        let response = rest.call("POST", &rest.at("/topics/t/records"), &record.to_string());
        assert_eq!(response.json()["error_code"], 200, "{response:?}");
    };
    let began_at = Instant::now();
    write(&rest, 12_000);
    write(&rest, 300_000);
    assert!(began_at.elapsed() >= Duration::from_secs(2));
    // A third record of alice would wait for five minutes, and the connection would time out.
    log_in(&mut rest, "admin", "canary1");
    write(&rest, 12_000);
}

/// Readers of the log must not be able to authenticate as its users.
#[test]
fn passwords_are_in_no_log_and_no_response() {
    let directory = tempfile::tempdir().unwrap();
    let log = directory.path().join("log");
    let mut command = Command::new(milena());
    command.stderr(File::create(&log).unwrap());
    let mut rest = Rest::launch(command, &[REQUIRED, USERS]);
    rest.process.run("cluster loggers set root=trace");
    let mut responses = String::new();
    let tokens = ["Basic canary3", "Bearer canary4", "canary5", "Basic a2V5OmNhbmFyeTY="];
    for header in tokens {
        rest.login = format!("Authorization: {header}\r\n");
        let response = get(&rest, "/v3/clusters");
        assert_eq!(response.status, 401);
        responses += &(response.head + &response.body);
    }
    log_in(&mut rest, "alice", "canary2");
    rest.find_cluster();
    responses += &get(&rest, &rest.at("/brokers/1/configs")).body;
    let said = fs::read_to_string(&log).unwrap();
    assert!(said.contains("rejected a client connection"), "{said}");
    for secret in ["canary", "a2V5OmNhbmFyeTY", &BASE64.encode("alice:canary2")] {
        assert!(!said.contains(secret), "{secret}: {said}");
        assert!(!responses.contains(secret), "{secret}: {responses}");
    }
}
