//! A delegation token ends with the credential or the permission with which it was created.

use milena_cluster::metadata::snapshot;
use milena_cluster::quorum::QuorumMembership;
use milena_harness::process::Process;
use milena_harness::process::broker::until;
use milena_harness::settings::{AUTHORIZER, PLAIN_USERS, SASL_LISTENERS};
use milena_protocol::api::create_delegation_token::CreateDelegationTokenRequest;
use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use milena_protocol::metadata_record::DelegationTokenRecord;

use super::cluster::TestCluster;
use super::issuers::tomorrow;
use super::wire::{Kafka, Login};

const TOKEN_KEY: &str = "delegation.token.secret.key=Xq3vT8nLw1ZbK6dYp0RsJ4mHc9GfE2uA7oNi5BtV";

fn run_by_plain(node: &Process, user: &str, password: &str, line: &str) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    let properties = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username={user}\n\
         sasl.password={password}\n"
    );
    std::fs::write(&file, properties).unwrap();
    let address = &node.listeners["SASL_PLAINTEXT"];
    node.run(&format!("{line} -b {address} --command-config {}", file.path().display()))
}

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

/// Apache Kafka and earlier releases store no origin.
#[test]
fn a_token_without_an_origin_ends_when_its_creator_is_locked_out() {
    const FORMATTED: &[u8] =
        include_bytes!("../../../../broker/tests/fixtures/formatted-by-kafka-4.3.checkpoint");
    let mut image = snapshot::read(FORMATTED, Offset::ZERO, LeaderEpoch(0)).unwrap().image;
    let token = DelegationTokenRecord {
        owner: "User:bob".into(),
        requester: "User:alice".into(),
        token_id: "planted".into(),
        max_timestamp: Timestamp(tomorrow() * 1000),
        expiration_timestamp: Timestamp(tomorrow() * 1000),
        ..Default::default()
    };
    image.replay(image.offset().plus(1), LeaderEpoch(0), &token.into()).unwrap();
    let file = snapshot::write(&image, &QuorumMembership::default(), Timestamp(0)).unwrap();
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("bootstrap.checkpoint"), file).unwrap();
    let settings = [
        SASL_LISTENERS,
        "sasl.enabled.mechanisms=PLAIN",
        PLAIN_USERS,
        TOKEN_KEY,
        AUTHORIZER,
        "super.users=User:ANONYMOUS",
    ];
    let node = Process::start(directory.path(), &settings);
    let is_listed = || run_by_plain(&node, "bob", "pw", "token list").contains("planted");
    node.run("acl add alice all --user *");
    assert!(is_listed());
    node.run("acl add alice all --deny --user *");
    until("the token ends", || !is_listed());
}

#[test]
fn a_token_ends_with_the_plain_password_of_its_creator() {
    let directory = tempfile::tempdir().unwrap();
    let start = |users: &str| {
        let settings = [SASL_LISTENERS, "sasl.enabled.mechanisms=PLAIN", TOKEN_KEY, users];
        Process::start(&directory.path().join("data"), &settings)
    };
    let node = start(PLAIN_USERS);
    for user in ["alice", "bob"] {
        run_by_plain(&node, user, "pw", "token create");
    }
    assert!(run_by_plain(&node, "alice", "pw", "token list").contains("User:alice"));
    assert!(node.stop().success());
    let node = start(&PLAIN_USERS.replace("alice=\"pw\"", "alice=\"new\""));
    until("the token ends", || {
        !run_by_plain(&node, "alice", "new", "token list").contains("User:alice")
    });
    assert!(run_by_plain(&node, "bob", "pw", "token list").contains("User:bob"));
}
