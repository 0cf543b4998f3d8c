//! Nodes that have lost a file of their identity.

use milena_client::settings::{ClientSettings, PropertiesFile};
use milena_harness::process::broker::until;

use crate::nodes::secure_nodes::{SecureNode, stdout};

const STATE: &str = "authority-state.json";
const TOKEN_KEY: &str = "delegation-token.key";
const BROKER_ONLY: [&str; 2] = ["--set", "process.roles=broker"];
/// A node checks its files ten times in the lifetime of its certificate.
const FREQUENT_CHECKS: [&str; 2] = ["--set", "milena.certificate.lifetime.ms=30000"];
const DAMAGED_KEY: &str = "authority.key.damaged-1";

/// Waits until a node's log and the health check have this text.
fn await_warning(node: &SecureNode, text: &str) {
    until("the warning in the log", || node.log().contains(text));
    until("the warning in the health check", || {
        let health = node.command("local.properties", "cluster health").output().unwrap();
        let words = String::from_utf8_lossy(&health.stdout);
        words.split_whitespace().collect::<Vec<_>>().join(" ").contains(text)
    });
}

/// Restarts a node without its CA state, and waits until it has restored that.
fn restart_without_state(node: &mut SecureNode, arguments: &[&str]) {
    node.kill();
    let identity = node.read("node.pem");
    std::fs::remove_file(node.file(STATE)).unwrap();
    node.start(arguments);
    until("the restored state", || node.file(STATE).exists());
    let key = |pem: &str| pem.split("-----BEGIN CERTIFICATE").next().unwrap().to_owned();
    assert!(key(&node.read("node.pem")) == key(&identity), "the registered key is replaced");
}

#[test]
fn a_voter_without_its_ca_state_keeps_its_identity() {
    let mut voter = SecureNode::founder(&[]);
    voter.await_ca(1);
    restart_without_state(&mut voter, &[]);
    voter.await_healthy(1, 1);
}

#[test]
fn a_broker_without_its_ca_state_creates_no_ca() {
    let voter = SecureNode::founder(&[]);
    let mut broker = voter.invite(&BROKER_ONLY);
    restart_without_state(&mut broker, &[&["--secure"], &BROKER_ONLY[..]].concat());
    assert_eq!(broker.read("authority.pem"), voter.read("authority.pem"));
}

#[test]
fn a_voter_replaces_a_ca_key_that_is_not_text() {
    let first = SecureNode::founder(&[]);
    let (mut second, _third) = (first.invite(&[]), first.invite(&[]));
    first.await_healthy(3, 3);
    let path = second.file("authority.key");
    until("the voter's copy of the key", || path.exists());
    let key = std::fs::read(&path).unwrap();
    second.kill();
    std::fs::write(&path, [0x80; 200]).unwrap();
    second.start(&[]);
    until("the restored key", || std::fs::read(&path).is_ok_and(|stored| stored == key));
    assert_eq!(std::fs::read(second.file(DAMAGED_KEY)).unwrap(), [0x80; 200]);
    await_warning(&first, "node 2 keeps a damaged CA key as authority.key.damaged-1");
}

#[test]
fn the_only_copy_of_a_damaged_ca_key_is_kept_and_reported() {
    let mut node = SecureNode::founder(&[]);
    node.await_ca(1);
    node.kill();
    let damaged = node.read("authority.key").replacen("\nM", "\nN", 1);
    std::fs::write(node.file("authority.key"), &damaged).unwrap();
    node.start(&[]);
    await_warning(&node, "authority.key of node 1 is damaged");
    assert_eq!(node.read("authority.key"), damaged);
    node.run("cluster ca rotate");
    node.run("cluster ca rotate --finish");
    node.await_ca(2);
    assert_eq!(node.read(DAMAGED_KEY), damaged);
    await_warning(&node, DAMAGED_KEY);
}

#[test]
fn health_reports_the_files_of_a_node_that_is_only_a_controller() {
    let first = SecureNode::founder(&[]);
    let role = ["--set", "process.roles=controller"];
    let mut controller = first.invite(&role);
    first.await_healthy(1, 2);
    until("the voter's copy of the key", || controller.file("authority.key").exists());
    controller.kill();
    std::fs::write(controller.file("authority.key"), "damaged").unwrap();
    controller.start(&role);
    await_warning(&first, "node 2 keeps a damaged CA key");
}

#[test]
fn a_new_token_replaces_a_lost_key() {
    let voter = SecureNode::founder(&[]);
    let mut broker = voter.invite(&BROKER_ONLY);
    broker.kill();
    std::fs::remove_file(broker.file("node.pem")).unwrap();
    let token = voter.token();
    broker.start(&[&["--join", token.as_str()], &BROKER_ONLY[..]].concat());
    broker.await_healthy(2, 1);
}

#[test]
fn a_running_node_restores_its_token_key() {
    let voter = SecureNode::founder(&[]);
    voter.await_ca(1);
    let (path, key) = (voter.file(TOKEN_KEY), voter.read(TOKEN_KEY));
    std::fs::remove_file(&path).unwrap();
    until("the restored key", || std::fs::read_to_string(&path).is_ok_and(|it| it == key));
}

#[test]
fn a_node_that_starts_without_its_token_key_reports_it_until_the_file_is_restored() {
    let mut voter = SecureNode::founder(&FREQUENT_CHECKS);
    voter.await_ca(1);
    voter.kill();
    let key = voter.read(TOKEN_KEY);
    std::fs::remove_file(voter.file(TOKEN_KEY)).unwrap();
    voter.start(&FREQUENT_CHECKS);
    await_warning(&voter, TOKEN_KEY);
    let output = voter.command("admin.properties", "token create").output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("milena cluster health"));
    std::fs::write(voter.file("restored"), key).unwrap();
    std::fs::rename(voter.file("restored"), voter.file(TOKEN_KEY)).unwrap();
    until("a new token", || voter.succeeds("admin.properties", "token create"));
    until("the end of the warning", || !voter.run("cluster health").contains(TOKEN_KEY));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_fetches_a_lost_token_key_and_accepts_existing_tokens() {
    let voter = SecureNode::founder(&[]);
    let mut broker = voter.invite(&BROKER_ONLY);
    let created = voter.command("admin.properties", "token create --json").output().unwrap();
    let token: serde_json::Value = serde_json::from_str(&stdout(&created)).unwrap();
    let path = voter.file("token.properties");
    let jaas = format!(
        "\nsasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
         username={} password={} tokenauth=\"true\";\n",
        token["token"], token["secret"]
    );
    std::fs::write(&path, voter.read("admin.properties") + &jaas).unwrap();
    broker.kill();
    std::fs::remove_file(broker.file(TOKEN_KEY)).unwrap();
    broker.start(&BROKER_ONLY);
    until("the key in use", || broker.log().contains("delegation-token.key is restored"));
    assert!(broker.read(TOKEN_KEY) == voter.read(TOKEN_KEY));
    let settings = ClientSettings::read(PropertiesFile { profile: None, path }).unwrap();
    broker.client(&settings).await;
}
