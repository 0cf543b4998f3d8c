//! A node ends its own connections to a node that it has stopped trusting.

use std::fs;

use milena_harness::process::Process;
use milena_harness::process::broker::until;
use milena_harness::process::cluster::describe;

use super::issuers::{CertificateAuthority, tomorrow};

/// Starts a controller and a broker that connects to it, lets `revoke` name the new content of one
/// of the broker's files, and waits until the broker's heartbeats have ended.
fn assert_broker_disconnects(
    revoke: impl FnOnce(&CertificateAuthority, &CertificateAuthority) -> (&'static str, String),
) {
    let root = tempfile::tempdir().unwrap();
    let path = |name: &str| root.path().join(name).display().to_string();
    let [first_ca, second_ca] = ["first", "second"].map(CertificateAuthority::new);
    let both = first_ca.certificate_pem() + &second_ca.certificate_pem();
    for (name, text) in [
        ("1.pem", first_ca.issue("one", tomorrow())),
        ("2.pem", second_ca.issue("two", tomorrow())),
        ("1.trusted", both.clone()),
        ("2.trusted", both),
        ("1.crl", first_ca.revocation_list(false)),
        ("2.crl", first_ca.revocation_list(false)),
    ] {
        fs::write(path(name), text).unwrap();
    }
    // Without client certificates, only the node that connects can end a connection.
    let start = |id: i32, more: &[&str]| {
        let own = [
            format!("node.id={id}"),
            format!("ssl.keystore.location={}", path(&format!("{id}.pem"))),
            format!("ssl.truststore.location={}", path(&format!("{id}.trusted"))),
            format!("milena.ssl.crl.location={}", path(&format!("{id}.crl"))),
        ];
        let common = [
            "listeners=SSL://127.0.0.1:0,PLAINTEXT://127.0.0.1:0",
            "inter.broker.listener.name=SSL",
            "ssl.endpoint.identification.algorithm=",
            "broker.heartbeat.interval.ms=200",
            "broker.session.timeout.ms=2000",
        ];
        let own: Vec<&str> = own.iter().map(String::as_str).collect();
        Process::start(&root.path().join(format!("data-{id}")), &[&own, &common[..], more].concat())
    };
    let controller = start(1, &[]);
    let servers = format!("controller.quorum.bootstrap.servers={}", controller.listeners["SSL"]);
    let _broker = start(2, &["process.roles=broker", &servers]);
    let mut connection = controller.connect();
    until("both brokers", || describe(&mut connection).brokers.len() == 2);
    let (name, text) = revoke(&first_ca, &second_ca);
    fs::write(path("new"), text).unwrap();
    fs::rename(path("new"), path(name)).unwrap();
    until("the fencing of the broker", || describe(&mut connection).brokers.len() == 1);
}

#[test]
fn a_crl_ends_open_connections_to_the_revoked_node() {
    assert_broker_disconnects(|first_ca, _| ("2.crl", first_ca.revocation_list(true)));
}

#[test]
fn removing_a_ca_ends_open_connections_to_its_nodes() {
    assert_broker_disconnects(|_, second_ca| ("2.trusted", second_ca.certificate_pem()));
}
