//! SCRAM does not reveal which users exist, and `admin` can use both mechanisms.

use std::fs;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use milena_harness::command::CommandLine;
use milena_harness::process::broker::until;
use milena_harness::process::secure_node::SecureNode;
use milena_protocol::api::sasl_authenticate::SaslAuthenticateRequest;

use super::caller_fixture::AuditedNode;

/// The salt and the iteration count in a user's challenge.
fn challenge(node: &AuditedNode, mechanism: &str, user: &str) -> (Vec<u8>, String) {
    let mut connection = node.begin_sasl(mechanism, format!("n,,n={user},r=abc").into_bytes());
    let message = connection.receive::<SaslAuthenticateRequest>(2).auth_bytes.to_vec();
    let message = String::from_utf8(message).unwrap();
    let (salt, iterations) = message.split_once(",s=").unwrap().1.split_once(",i=").unwrap();
    (BASE64.decode(salt).unwrap(), iterations.to_owned())
}

fn add_user(node: &AuditedNode, name: &str) {
    let file = node.directory.path().join(format!("{name}.properties"));
    node.run(&format!("user add {name} --iterations 9000 --client-config={}", file.display()));
}

#[test]
fn an_unknown_user_has_one_salt_on_all_nodes_and_after_restarts_and_new_users() {
    let first = AuditedNode::start(&[]);
    add_user(&first, "carol");
    let second = first.grow();
    let ghost = |node: &AuditedNode| challenge(node, "SCRAM-SHA-256", "ghost");
    until("both nodes have the same decoy", || ghost(&first) == ghost(&second));
    let decoy = ghost(&first);
    add_user(&first, "dave");
    assert_eq!(ghost(&first), decoy);
    assert_eq!(ghost(&second.restart()), decoy);
}

#[test]
fn an_unknown_user_has_the_salt_length_and_iterations_of_real_ones() {
    let node = AuditedNode::start(&[]);
    add_user(&node, "carol");
    for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
        let [real, decoy] = ["carol", "ghost"].map(|user| challenge(&node, mechanism, user));
        assert_eq!((decoy.0.len(), decoy.1), (real.0.len(), real.1));
    }
}

#[test]
fn clusters_with_the_same_id_have_different_decoys() {
    let decoys = [(); 2].map(|()| {
        let node = AuditedNode::start(&["cluster.id=AAAAAAAAAAAAAAAAAAAAQQ"]);
        add_user(&node, "carol");
        challenge(&node.restart(), "SCRAM-SHA-256", "ghost")
    });
    assert_ne!(decoys[0], decoys[1]);
}

/// Whether a command succeeds with `admin.properties` and this mechanism.
fn works_as_admin(node: &SecureNode, mechanism: &str, line: &str) -> bool {
    let Ok(properties) = fs::read_to_string(node.file("admin.properties")) else { return false };
    fs::write(node.file("other.properties"), properties.replace("SCRAM-SHA-256", mechanism))
        .unwrap();
    node.succeeds_as("other.properties", line)
}

#[test]
fn admin_has_scram_sha_512_also_in_a_cluster_that_began_without() {
    let mut node = SecureNode::founder(&[]);
    until("SCRAM-SHA-512", || works_as_admin(&node, "SCRAM-SHA-512", "topic list"));

    let marker = node.file("administrator-has-sha-512");
    until("the marker", || marker.exists());
    let remove = "user remove admin --mechanism SCRAM-SHA-512";
    assert!(works_as_admin(&node, "SCRAM-SHA-256", remove));
    assert!(!works_as_admin(&node, "SCRAM-SHA-512", "topic list"));
    node.kill();
    fs::remove_file(marker).unwrap();
    node.start(&["--secure"]);
    until("SCRAM-SHA-512 again", || works_as_admin(&node, "SCRAM-SHA-512", "topic list"));
}
