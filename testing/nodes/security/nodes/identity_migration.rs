//! Clusters whose nodes share one identity and all have the CA's key, as those of release 0.2.0.

use milena_harness::command::CommandLine;
use milena_harness::process::broker::until;
use milena_harness::process::cluster::Cluster;
use milena_harness::process::secure_node::{SecureNode, SteadyProducer};
use openssl::hash::MessageDigest;
use openssl::pkey::PKey;
use openssl::x509::X509;
use openssl::x509::extension::{BasicConstraints, KeyUsage};

const RAISE: &str = "cluster features upgrade milena.version=6";

/// Starts another node with the files of the shared identity, as release 0.2.0 handed them out.
fn share_identity(founder: &SecureNode, arguments: &[&str]) -> SecureNode {
    let mut node = SecureNode::default();
    std::fs::create_dir(node.file("")).unwrap();
    for name in ["authority.pem", "authority.key", "node.pem"] {
        std::fs::copy(founder.file(name), node.file(name)).unwrap();
    }
    node.start(&[&["--secure", "--join", &founder.node_address()], arguments].concat());
    node
}

#[test]
fn a_cluster_with_a_shared_identity_admits_no_node() {
    let output = SecureNode::founder_with_shared_identity().try_token(&[]);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains("features upgrade --all"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn raising_the_level_ends_the_shared_identity_without_a_failed_record() {
    let controller = SecureNode::founder_with_shared_identity();
    let role = ["--set", "process.roles=broker"];
    let (broker, mut absent) =
        (share_identity(&controller, &role), share_identity(&controller, &role));
    absent.kill();
    until("the advice", || controller.run("cluster ca status").contains(RAISE));
    let shared = broker.read("node.pem");
    let open = controller.connect_with(&shared).await.unwrap();
    let producer = SteadyProducer::start(&controller, "admin.properties", "orders", 2);
    controller.run(RAISE);
    until("the end of the shared identity", || open.is_lost());
    assert!(controller.connect_with(&shared).await.is_none());
    absent.start(&role);
    controller.await_ca(1);
    for node in [&broker, &absent] {
        until("the deletion of the CA's key", || !node.file("authority.key").exists());
    }
    producer.finish(&controller, "orders");
}

#[test]
fn an_open_cluster_at_the_newest_level_is_secured_without_a_shared_identity() {
    let controller = SecureNode::founder_that_was_open("milena.initial.version=7");
    let broker = controller.invite(&["--set", "process.roles=broker"]);
    controller.await_ca(1);
    assert!(!broker.file("authority.key").exists());
}

#[test]
fn the_first_of_several_open_voters_rejects_secure_and_stays_in_its_cluster() {
    let mut cluster = Cluster::alone(&[]);
    cluster.grow(1, &[]);
    cluster.until_voters(&[1, 2]);
    let directory = cluster.node(1).directory().to_owned();
    until("the voters are stored", || directory.join("quorum-voters").exists());
    cluster.node(1).kill();
    let log_dirs = format!("log.dirs={}", directory.display());
    let error = SecureNode::default().failed_start(&["--secure", "--set", &log_dirs]);
    assert!(error.contains("already has other nodes"), "{error}");
    cluster.node(1).start();
}

/// Gives the CA's certificate the path length constraint of release 0.2.0.
fn forbid_cross_signing(node: &SecureNode) {
    let original = X509::from_pem(node.read("authority.pem").as_bytes()).unwrap();
    let key = PKey::private_key_from_pem(node.read("authority.key").as_bytes()).unwrap();
    let mut ca = X509::builder().unwrap();
    ca.set_version(2).unwrap();
    ca.set_serial_number(original.serial_number()).unwrap();
    ca.set_subject_name(original.subject_name()).unwrap();
    ca.set_issuer_name(original.subject_name()).unwrap();
    ca.set_not_before(original.not_before()).unwrap();
    ca.set_not_after(original.not_after()).unwrap();
    ca.set_pubkey(&key).unwrap();
    ca.append_extension(BasicConstraints::new().critical().ca().pathlen(0).build().unwrap())
        .unwrap();
    ca.append_extension(KeyUsage::new().key_cert_sign().build().unwrap()).unwrap();
    ca.sign(&key, MessageDigest::sha256()).unwrap();
    std::fs::write(node.file("authority.pem"), ca.build().to_pem().unwrap()).unwrap();
}

#[test]
fn the_rotation_of_a_ca_that_cannot_cross_sign_waits_for_the_clients() {
    let mut node = SecureNode::founder_with_shared_identity();
    node.kill();
    forbid_cross_signing(&node);
    node.start(&[]);
    node.run(RAISE);
    node.await_ca(1);
    let before = node.read("node.pem");
    assert!(node.run("cluster ca rotate").contains("rotate --finish"));
    assert_eq!(node.run("cluster ca certificate").matches("BEGIN CERTIFICATE").count(), 2);
    assert_eq!(node.read("node.pem"), before, "clients still see the old CA");
    node.run("cluster ca rotate --finish");
    node.await_ca(2);
}

#[test]
fn the_shared_ca_cannot_be_rotated_online() {
    let node = SecureNode::founder_with_shared_identity();
    node.assert_fails("cluster ca rotate", &[RAISE]);
}

#[test]
fn replacing_the_shared_ca_replaces_every_credential_of_the_administrator() {
    let mut node = SecureNode::founder_with_shared_identity();
    let jaas = |file: &str| file.lines().find(|it| it.starts_with("sasl.jaas")).unwrap().to_owned();
    let old = jaas(&node.read("admin.properties"));
    node.kill();
    node.remove("authority.key");
    node.start(&["--secure"]);
    for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
        let new = node.read("admin.properties").replace("SCRAM-SHA-256", mechanism);
        for (file, is_valid) in [(new.replace(&jaas(&new), &old), false), (new, true)] {
            std::fs::write(node.file("probe.properties"), file).unwrap();
            assert_eq!(node.succeeds_as("probe.properties", "topic list"), is_valid, "{mechanism}");
        }
    }
}
