//! Who can expire a delegation token, and that it does not outlive its owner.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use milena_harness::process::Process;
use milena_harness::process::broker::until;
use milena_harness::settings::{ANONYMOUS_ADMIN, AUTHORIZER, SASL_LISTENERS};
use milena_protocol::api::create_delegation_token::CreateDelegationTokenRequest;
use milena_protocol::api::expire_delegation_token::ExpireDelegationTokenRequest;
use milena_protocol::error_code::ErrorCode;

use crate::security::revocation::cluster::{TestCluster, password_in};
use crate::security::revocation::wire::{Kafka, Login};

#[test]
fn a_token_does_not_return_with_a_recreated_user() {
    let cluster = TestCluster::start();
    let token = cluster.create_token(&cluster.add_user("alice"));
    cluster.run("user remove alice");
    cluster.add_user("alice");
    cluster.add_user("later");
    assert!(cluster.nodes.iter().all(|node| Kafka::open(node, &token).is_none()));
}

#[test]
fn only_a_user_that_may_alter_the_cluster_expires_the_tokens_of_others() {
    let cluster = TestCluster::start();
    let token = cluster.create_token(&cluster.add_user("alice"));
    let Login::DelegationToken { secret, .. } = token else { panic!("not a token") };
    let hmac = BASE64.decode(secret).unwrap().into();
    let request = ExpireDelegationTokenRequest { hmac, expiry_time_period_ms: -1 };
    let mut bob = Kafka::open(&cluster.nodes[1], &cluster.add_user("bob")).unwrap();
    let mut expire = || bob.call(&request, 2).unwrap().error_code;
    assert_eq!(expire(), ErrorCode::DELEGATION_TOKEN_OWNER_MISMATCH);
    cluster.run("acl add bob alter --cluster");
    cluster.until_every_node_lists("acl list", "bob");
    assert_eq!(expire(), ErrorCode::NONE);
}

/// Only brokers notice that the permission behind a token is gone, and this one has no controller.
#[test]
fn a_broker_expires_an_orphaned_token_through_a_dedicated_controller() {
    const KEY: &str = "delegation.token.secret.key=Xq3vT8nLw1ZbK6dYp0RsJ4mHc9GfE2uA7oNi5BtV";
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let settings = ["process.roles=controller", "node.id=1", KEY, AUTHORIZER, ANONYMOUS_ADMIN];
    let controller = Process::start(directories[0].path(), &settings);
    let scram = "sasl.enabled.mechanisms=SCRAM-SHA-256";
    let settings =
        ["process.roles=broker", SASL_LISTENERS, scram, KEY, AUTHORIZER, ANONYMOUS_ADMIN];
    let broker = Process::join(&controller.address, directories[1].path(), &settings);
    let alice = password_in("alice", &broker.run("user add alice --generate --json"));
    broker.run("acl add alice all --user *");
    until("the broker knows the ACL", || broker.run("acl list").contains("alice"));
    let request = CreateDelegationTokenRequest {
        owner_principal_type: Some("User".into()),
        owner_principal_name: Some("bob".into()),
        ..Default::default()
    };
    let token = Kafka::open(&broker, &alice).unwrap().call(&request, 3).unwrap();
    assert_eq!(token.error_code, ErrorCode::NONE);
    let (id, secret) = (token.token_id.to_string(), BASE64.encode(&*token.hmac));
    let token = Login::DelegationToken { id, secret };
    until("the broker knows the token", || Kafka::open(&broker, &token).is_some());
    broker.run("acl add alice all --deny --user *");
    until("the token is expired", || Kafka::open(&broker, &token).is_none());
}
