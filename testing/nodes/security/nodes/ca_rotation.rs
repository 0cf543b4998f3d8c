//! `milena cluster ca rotate`.

use milena_harness::command::{CommandLine, assert_exit, stderr};
use milena_harness::process::broker::{in_parallel, until};
use milena_harness::process::secure_node::{SecureNode, SteadyProducer};
use milena_harness::settings::NO_FAILOVER;

pub fn three_voters() -> [SecureNode; 3] {
    three_voters_with(&[])
}

fn three_voters_with(settings: &[&str]) -> [SecureNode; 3] {
    let arguments = Vec::from_iter(settings.iter().flat_map(|setting| ["--set", setting]));
    let first = SecureNode::founder(&arguments);
    let (second, third) = (first.invite(&arguments), first.invite(&arguments));
    first.await_healthy(3, 3);
    [first, second, third]
}

#[tokio::test(flavor = "multi_thread")]
async fn no_record_fails_during_a_rotation_and_old_certificates_end() {
    let nodes = three_voters_with(&NO_FAILOVER);
    let [first, second, _] = &nodes;
    std::fs::copy(first.file("admin.properties"), first.file("old-ca.properties")).unwrap();
    let (old_ca, old_keystore) = (first.read("authority.pem"), second.read("node.pem"));
    let open = first.connect_with(&old_keystore).await.unwrap();
    let remote = SteadyProducer::start(first, "old-ca.properties", "remote", 3);
    let local = SteadyProducer::start(second, "local.properties", "local", 3);
    let failures = || nodes.each_ref().map(|it| it.log().matches("cannot fetch from").count());
    let before = failures();
    second.run("cluster ca rotate");
    first.await_ca(2);
    remote.finish(first, "remote");
    local.finish(first, "local");
    assert_eq!(failures(), before, "followers reconnect before their old key ends");

    assert!(first.succeeds_as("old-ca.properties", "topic list"), "the old CA vouches for the new");
    assert!(!first.read("authority.pem").contains(&old_ca));
    assert_eq!(second.run("cluster ca certificate"), first.read("authority.pem"));
    until("the end of the old key's connection", || open.is_lost());
    assert!(first.connect_with(&old_keystore).await.is_none());
}

#[test]
fn a_voter_that_missed_a_rotation_restores_the_quorum() {
    let [first, mut second, mut third] = three_voters();
    third.kill();
    let rotation = first.output("cluster ca rotate");
    assert_exit(&rotation, 0, &["; waiting for "]);
    assert!(!stderr(&rotation).contains('{'), "{}", stderr(&rotation));
    second.kill();
    third.start(&[]);
    second.start(&[]);
    third.await_ca(2);
}

#[test]
fn a_rotation_continues_after_all_nodes_and_the_command_were_killed() {
    let mut nodes = three_voters();
    let old_ca = nodes[0].read("authority.pem");
    let rotate = nodes[0].spawn("cluster ca rotate");
    until("the new CA", || nodes.iter().any(|node| node.read("authority.pem") != old_ca));
    nodes.iter_mut().for_each(SecureNode::kill);
    drop(rotate);
    nodes.iter_mut().for_each(|node| node.launch(&[]));
    nodes.iter_mut().for_each(SecureNode::await_start);
    nodes[1].await_ca(2);
}

#[test]
fn a_lost_ca_key_is_reported_and_replaced() {
    let mut node = SecureNode::founder(&[]);
    node.await_ca(1);
    node.kill();
    node.remove("authority.key");
    node.start(&["--secure"]);
    until("the warning", || node.run("cluster health").contains("no node has the CA's key"));
    assert!(node.run("cluster ca rotate").contains("rotate --finish"));
    node.run("cluster ca rotate --finish");
    node.await_ca(2);
    assert!(node.succeeds_as("admin.properties", "topic list"));
}

#[test]
fn without_a_majority_the_commands_of_a_secure_cluster_say_so() {
    const NO_CONTROLLER: &str = "no controller is active";
    let first = SecureNode::founder(&[]);
    let mut second = first.invite(&[]);
    first.await_healthy(2, 2);
    first.await_ca(1);
    second.kill();
    until("the leader resigns", || first.log().contains("no longer leading the metadata quorum"));
    std::thread::scope(|scope| {
        scope.spawn(|| assert_exit(&first.try_token(&[]), 1, &[NO_CONTROLLER]));
        let lines = ["cluster ca rotate", "acl add alice read --topic t", "acl remove alice"];
        in_parallel(lines, |line| first.assert_fails(line, &[NO_CONTROLLER]));
    });
}
