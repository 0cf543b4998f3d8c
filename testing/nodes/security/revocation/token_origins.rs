//! A delegation token ends with the credential or the permission with which it was created.

use milena_harness::process::Process;
use milena_harness::process::broker::until;
use milena_harness::settings::{PLAIN_USERS, SASL_LISTENERS};
use milena_protocol::api::create_delegation_token::CreateDelegationTokenRequest;

use super::cluster::TestCluster;
use super::issuers::tomorrow;
use super::wire::{Kafka, Login};

#[test]
fn a_token_ends_with_the_certificate_or_signing_key_of_its_creator() {
    let cluster = TestCluster::start_with_crl(true);
    let tokens = [("alice", &cluster.alice), ("bob", &cluster.bob)].map(|(user, issuers)| {
        let logins = [
            Login::Certificate(issuers.ca.issue(user, tomorrow())),
            Login::BearerToken(issuers.signing_key.issue(user, tomorrow())),
        ];
        logins.map(|login| cluster.create_token(&login))
    });
    let [[by_certificate, by_key], of_bob] = &tokens;
    let works = |token: &Login| cluster.nodes.iter().any(|it| Kafka::open(it, token).is_some());
    cluster.write("crl.pem", &cluster.alice.ca.revocation_list(true));
    until("the certificate's token ends", || !works(by_certificate));
    assert!(works(by_key));
    cluster.publish_keys(&[&cluster.bob.signing_key]);
    until("the signing key's token ends", || !works(by_key));
    assert!(of_bob.iter().all(works));
}

#[test]
fn a_token_for_another_user_ends_when_its_creator_is_locked_out() {
    let cluster = TestCluster::start();
    let mut alice = Kafka::open(&cluster.nodes[1], &cluster.add_user("alice")).unwrap();
    cluster.run("acl add alice all --user *");
    cluster.until_every_node_lists("acl list", "alice");
    let request = CreateDelegationTokenRequest {
        owner_principal_type: Some("User".into()),
        owner_principal_name: Some("bob".into()),
        ..Default::default()
    };
    let token = alice.call(&request, 3).unwrap();
    let admin = cluster.add_user("admin");
    let is_listed = || cluster.run_as(&admin, "token list").contains(&*token.token_id);
    assert!(token.error_code.is_none() && is_listed());
    cluster.run("acl add alice all --deny --user *");
    until("the token ends", || !is_listed());
}

#[test]
fn a_token_ends_with_the_plain_password_of_its_creator() {
    let directory = tempfile::tempdir().unwrap();
    let start = |users: &str| {
        let key = "delegation.token.secret.key=Xq3vT8nLw1ZbK6dYp0RsJ4mHc9GfE2uA7oNi5BtV";
        let settings = [SASL_LISTENERS, "sasl.enabled.mechanisms=PLAIN", key, users];
        Process::start(&directory.path().join("data"), &settings)
    };
    let run_as = |node: &Process, user: &str, password: &str, line: &str| {
        let file = directory.path().join("client.properties");
        let properties = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username={user}\n\
             sasl.password={password}\n"
        );
        std::fs::write(&file, properties).unwrap();
        let address = &node.listeners["SASL_PLAINTEXT"];
        node.run(&format!("{line} -b {address} --command-config {}", file.display()))
    };
    let node = start(PLAIN_USERS);
    for user in ["alice", "bob"] {
        run_as(&node, user, "pw", "token create");
    }
    assert!(run_as(&node, "alice", "pw", "token list").contains("User:alice"));
    assert!(node.stop().success());
    let node = start(&PLAIN_USERS.replace("alice=\"pw\"", "alice=\"new\""));
    until("the token ends", || !run_as(&node, "alice", "new", "token list").contains("User:alice"));
    assert!(run_as(&node, "bob", "pw", "token list").contains("User:bob"));
}
