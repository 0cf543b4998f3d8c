//! No service of a node is more open than its Kafka listeners, and credentials go only where they
//! belong.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use milena_harness::command::{CommandLine, assert_contains, outcome};
use milena_harness::process::Process;
use milena_harness::process::broker::until;
use milena_harness::process::cluster::free_ports;
use milena_harness::process::shell::Shell;
use milena_harness::rest_client::{Reply, send_to};
use milena_harness::settings::{ANONYMOUS_ADMIN, AUTHORIZER, HTTP, PLAIN_USERS, SASL_LISTENERS};

use super::login::basic_auth;

fn status(address: &str, path: &str, login: &str) -> u16 {
    let headers = format!("Host: {address}\r\n{login}");
    Reply::read(send_to(address, &format!("GET {path}"), &headers, b"")).status
}

#[test]
fn http_needs_a_login_if_kafka_clients_do_but_metrics_and_probes_do_not() {
    let directory = tempfile::tempdir().unwrap();
    let users = directory.path().join("users");
    fs::write(&users, "admin:pw\n").unwrap();
    fs::set_permissions(&users, fs::Permissions::from_mode(0o600)).unwrap();
    let registry = format!("127.0.0.1:{}", free_ports(1)[0]);
    let settings = [
        "listeners=SASL_PLAINTEXT://127.0.0.1:0",
        "sasl.enabled.mechanisms=SCRAM-SHA-512",
        "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512",
        "listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config=\
         org.apache.kafka.common.security.scram.ScramLoginModule required \
         username=\"admin\" password=\"pw\";",
        HTTP,
        &format!("milena.schema.registry.listeners=http://{registry}"),
        &format!("initial.users.file={}", users.display()),
    ];
    let node = Process::start(&directory.path().join("data"), &settings);
    let http = node.http.as_deref().unwrap();
    for (address, path) in [(http, "/v3/clusters"), (http, "/console"), (&*registry, "/subjects")] {
        assert_eq!(status(address, path, ""), 401, "{path}");
    }
    until("the login works", || status(http, "/v3/clusters", &basic_auth("admin", "pw")) == 200);
    for path in ["/healthz", "/readyz", "/metrics", "/public_metrics"] {
        until(path, || status(http, path, "") == 200);
    }
}

#[test]
fn a_link_does_not_use_credentials_without_an_address() {
    let [directory, data] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let settings = [SASL_LISTENERS, "sasl.enabled.mechanisms=PLAIN", PLAIN_USERS];
    let source = Process::start(data.path(), &settings);
    let address = &source.listeners["SASL_PLAINTEXT"];
    let files = format!("milena.mirror.config.dir={}", directory.path().display());
    let destination = Shell::start_with(&[&files]);
    let (file, create) = (
        directory.path().join("east.properties"),
        format!("mirror create east --from {address} --source-config east.properties --dry-run"),
    );
    let login = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=alice\n\
                 sasl.password=pw\n";
    fs::write(&file, login).unwrap();
    let remedy = format!("bootstrap.servers={address}");
    let (is_created, output) = outcome(destination.output(&create));
    assert!(!is_created && output.contains(&remedy), "{output}");
    fs::write(&file, format!("{login}{remedy}\n")).unwrap();
    destination.run(&create);
}

#[test]
fn a_removed_user_leaves_no_permissions_to_the_next_of_its_name() {
    let shell = Shell::start_with(&[AUTHORIZER, ANONYMOUS_ADMIN]);
    shell.run("user add alice --generate");
    for acl in ["alice read --topic t", "alice write --topic t --deny", "bob read --topic t"] {
        shell.run(&format!("acl add {acl}"));
    }
    assert_contains(&shell.run("user remove alice"), &["ALLOW User:alice READ"]);
    assert_eq!(shell.json("acl list").as_array().unwrap().len(), 2);
}
