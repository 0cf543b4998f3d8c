//! Who can expire a delegation token, and that it does not outlive its owner.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use milena_protocol::api::expire_delegation_token::ExpireDelegationTokenRequest;
use milena_protocol::error_code::ErrorCode;

use crate::revocation::cluster::TestCluster;
use crate::revocation::wire::{Kafka, Login};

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
    assert_eq!(expire(), ErrorCode::NONE);
}
