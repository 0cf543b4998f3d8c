//! Nodes that have lost a file of their identity.

use std::os::unix::fs::PermissionsExt as _;
use std::time::{Duration, SystemTime};

use milena_auth::node_certificate::NodeCertificate;
use milena_client::settings::{ClientSettings, PropertiesFile};
use milena_harness::command::{
    CommandLine, assert_contains, milena_line, stderr, stdout, stdout_of, succeeded,
};
use milena_harness::process::broker::until;
use milena_harness::process::secure_node::SecureNode;

use super::ca_rotation::three_voters;

const STATE: &str = "authority-state.json";
const TOKEN_KEY: &str = "delegation-token.key";
const BROKER_ONLY: [&str; 2] = ["--set", "process.roles=broker"];
/// A node checks its files ten times in the lifetime of its certificate.
const FREQUENT_CHECKS: [&str; 2] = ["--set", "milena.certificate.lifetime.ms=30000"];
const DAMAGED_KEY: &str = "authority.key.damaged-1";

fn founder_with_ca(arguments: &[&str]) -> SecureNode {
    let node = SecureNode::founder(arguments);
    node.await_ca(1);
    node
}

/// Waits until a node's log and the health check have this text.
fn await_warning(node: &SecureNode, text: &str) {
    until("the warning in the log", || node.log().contains(text));
    until("the warning in the health check", || {
        let words = stdout(&node.output("cluster health"));
        words.split_whitespace().collect::<Vec<_>>().join(" ").contains(text)
    });
}

/// Restarts a node without its CA state, and waits until it has restored that.
fn restart_without_state(node: &mut SecureNode, arguments: &[&str]) {
    node.kill();
    let identity = node.read("node.pem");
    node.remove(STATE);
    node.start(arguments);
    until("the restored state", || node.file(STATE).exists());
    let key = |pem: &str| pem.split("-----BEGIN CERTIFICATE").next().unwrap().to_owned();
    assert!(key(&node.read("node.pem")) == key(&identity), "the registered key is replaced");
}

#[test]
fn only_the_user_of_a_node_can_read_its_files() {
    let node = founder_with_ca(&[]);
    let keys = ["node.pem", "node.backup", "authority.pem", "authority.key", STATE, TOKEN_KEY];
    for name in keys.into_iter().chain(["local.properties", "admin.properties"]) {
        let mode = std::fs::metadata(node.file(name)).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{name}");
    }
}

#[test]
fn a_voter_without_its_ca_state_keeps_its_identity() {
    let mut voter = founder_with_ca(&[]);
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
    let [first, mut second, _third] = three_voters();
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
    let mut node = founder_with_ca(&[]);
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
    let lost = key_of(&broker);
    broker.remove("node.pem");
    let token = voter.token();
    broker.start(&[&["--join", token.as_str()], &BROKER_ONLY[..]].concat());
    broker.await_healthy(2, 1);
    assert_ne!(key_of(&broker), lost);
}

fn key_of(node: &SecureNode) -> String {
    NodeCertificate::from_pem(&node.read("node.pem")).unwrap().key.to_hex()
}

/// Stops a node and deletes both copies of its key.
fn lose_key(node: &mut SecureNode) {
    node.kill();
    for name in ["node.pem", "node.backup"] {
        node.remove(name);
    }
}

#[test]
fn a_voter_that_the_quorum_needs_restores_its_keystore_and_truststore() {
    let first = SecureNode::founder(&[]);
    let (mut second, token) = (SecureNode::default(), first.token());
    second.start(&["--join", &token, "--set", "process.roles=controller"]);
    first.await_healthy(1, 2);
    let key = key_of(&second);
    second.kill();
    std::fs::write(second.file("node.pem"), [0x80; 200]).unwrap();
    second.remove("authority.pem");
    second.start(&["--set", "process.roles=controller"]);
    first.await_healthy(1, 2);
    assert_eq!(key_of(&second), key);
}

#[test]
fn a_broker_with_a_used_token_needs_a_new_one_only_without_the_backup() {
    let voter = SecureNode::founder(&[]);
    let (mut broker, token) = (SecureNode::default(), voter.token());
    let arguments = [&["--join", token.as_str()], &BROKER_ONLY[..]].concat();
    broker.start(&arguments);
    let key = key_of(&broker);
    broker.kill();
    broker.remove("node.pem");
    broker.start(&arguments);
    assert_eq!(key_of(&broker), key);
    lose_key(&mut broker);
    assert_contains(&broker.failed_start(&BROKER_ONLY), &["--join and a new token"]);
}

#[test]
fn a_running_node_restores_its_keystore_and_truststore() {
    let voter = founder_with_ca(&FREQUENT_CHECKS);
    let key = key_of(&voter);
    let files = ["node.pem", "authority.pem"].map(|name| voter.file(name));
    files.iter().for_each(|file| std::fs::remove_file(file).unwrap());
    until("the restored files", || files.iter().all(|file| file.exists()));
    assert_eq!(key_of(&voter), key);
}

#[test]
fn a_node_with_the_shared_identity_reissues_its_keystore() {
    let mut node = SecureNode::founder_with_shared_identity();
    node.kill();
    node.remove("node.pem");
    node.start(&[]);
    assert!(node.succeeds_as("admin.properties", "topic list"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_voter_replaces_a_lost_key_and_revokes_it() {
    let mut voter = founder_with_ca(&[]);
    let lost = voter.read("node.pem");
    lose_key(&mut voter);
    voter.start(&[]);
    voter.await_ca(1);
    until("the end of the admission", || !voter.file("admitted-node-1").exists());
    assert!(!voter.file("revoked").exists());
    assert!(voter.connect_with(&lost).await.is_none());
}

/// Runs the command that a node with a new key logs, on the machine of a voter.
fn admit(node: &SecureNode, voter: &SecureNode) {
    until("the advice", || node.log().contains("`milena cluster ca admit"));
    let log = node.log();
    let line = log.split('`').find_map(|it| it.strip_prefix("milena cluster ca admit ")).unwrap();
    let mut command = milena_line(&format!("cluster ca admit {line} --log-dir"));
    stdout_of(command.arg(voter.file("")));
}

#[test]
fn an_admitted_key_restores_the_quorum() {
    let [first, mut second, mut third] = three_voters();
    until("the voter's copy of the key", || second.file("authority.key").exists());
    lose_key(&mut second);
    // Its log is behind, so it cannot become the active controller and register the key itself.
    first.run("acl add ann describe --cluster");
    third.kill();
    second.launch(&[]);
    admit(&second, &first);
    second.await_start();
    until("the end of the admission", || !first.file("admitted-node-2").exists());
    until("a change of the metadata", || second.succeeds("acl add bob describe --cluster"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_key_is_rejected_unless_it_is_the_admitted_one_and_the_admission_is_recent() {
    let [first, mut second, _third] = three_voters();
    until("the voter's copy of the key", || second.file("authority.key").exists());
    lose_key(&mut second);
    first.run("acl add ann describe --cluster");
    second.launch(&[]);
    until("the advice", || second.log().contains("`milena cluster ca admit"));
    second.kill();
    let (keystore, admission) = (second.read("node.pem"), first.file("admitted-node-2"));
    std::fs::write(&admission, "0".repeat(64)).unwrap();
    assert!(first.connect_with(&keystore).await.is_none());
    admit(&second, &first);
    assert!(first.connect_with(&keystore).await.is_some());
    let file = std::fs::File::options().write(true).open(&admission).unwrap();
    file.set_modified(SystemTime::now() - Duration::from_secs(3601)).unwrap();
    assert!(first.connect_with(&keystore).await.is_none());
}

#[test]
fn a_running_node_restores_its_token_key() {
    let voter = founder_with_ca(&FREQUENT_CHECKS);
    let (path, key) = (voter.file(TOKEN_KEY), voter.read(TOKEN_KEY));
    std::fs::remove_file(&path).unwrap();
    until("the restored key", || std::fs::read_to_string(&path).is_ok_and(|it| it == key));
}

#[test]
fn a_node_that_starts_without_its_token_key_reports_it_until_the_file_is_restored() {
    let mut voter = founder_with_ca(&FREQUENT_CHECKS);
    voter.kill();
    let key = voter.read(TOKEN_KEY);
    voter.remove(TOKEN_KEY);
    voter.start(&FREQUENT_CHECKS);
    await_warning(&voter, TOKEN_KEY);
    let output = voter.output_as("admin.properties", "token create");
    assert!(stderr(&output).contains("milena cluster health"));
    std::fs::write(voter.file("restored"), key).unwrap();
    std::fs::rename(voter.file("restored"), voter.file(TOKEN_KEY)).unwrap();
    until("a new token", || voter.succeeds_as("admin.properties", "token create"));
    until("the end of the warning", || !voter.run("cluster health").contains(TOKEN_KEY));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_fetches_a_lost_token_key_and_accepts_existing_tokens() {
    let voter = SecureNode::founder(&[]);
    let mut broker = voter.invite(&BROKER_ONLY);
    let created = voter.output_as("admin.properties", "token create --json");
    let token: serde_json::Value = serde_json::from_str(&succeeded(created)).unwrap();
    let path = voter.file("token.properties");
    let jaas = format!(
        "\nsasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
         username={} password={} tokenauth=\"true\";\n",
        token["token"], token["secret"]
    );
    std::fs::write(&path, voter.read("admin.properties") + &jaas).unwrap();
    broker.kill();
    broker.remove(TOKEN_KEY);
    broker.start(&BROKER_ONLY);
    until("the key in use", || broker.log().contains("delegation-token.key is restored"));
    assert!(broker.read(TOKEN_KEY) == voter.read(TOKEN_KEY));
    let settings = ClientSettings::read(PropertiesFile { profile: None, path }).unwrap();
    broker.client(&settings).await;
}
