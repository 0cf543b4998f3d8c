use std::collections::BTreeSet;

use milena_protocol::ids::LeaderEpoch;

use super::*;
use crate::metadata::image::MetadataImage;

const NOW: i64 = 1_000_000;

fn new_ca(name: &str) -> NewCa {
    NewCa {
        certificate: name.to_owned(),
        fingerprints: vec![name.to_owned()],
        cross_certificate: Some(format!("cross {name}")),
        is_transparent: true,
    }
}

/// Nodes 1 to 3 are voters.
fn nodes(alive: &[i32]) -> ClusterNodes {
    ClusterNodes { voters: [1, 2, 3].into(), alive: alive.iter().copied().collect() }
}

fn ca(registry: &TrustRegistry) -> &CaState {
    registry.ca.as_ref().unwrap()
}

/// Lets these nodes do what the current step requires, then the controller.
fn step(registry: &mut TrustRegistry, alive: &[i32]) {
    let (newest, signer) = (ca(registry).newest.generation, ca(registry).signer().generation);
    for id in alive {
        let key = format!("key {id}.{signer}");
        let current = registry.nodes[id].key.clone();
        registry.replace_key(*id, current.as_deref(), &key).unwrap();
        let report = NodeReport {
            trusted_generation: newest,
            certificate_generation: signer,
            ca_key_generation: if *id <= 3 { newest } else { 0 },
            key,
            warnings: Vec::new(),
        };
        registry.record_report(*id, report);
    }
    registry.reconcile(&nodes(alive), NOW);
}

/// Four migrated nodes.
fn cluster() -> TrustRegistry {
    let mut registry = TrustRegistry::default();
    registry.initialize(new_ca("first"), 1..=4);
    step(&mut registry, &[1, 2, 3, 4]);
    registry
}

fn add_token(registry: &mut TrustRegistry, hash: &str, created_on: i32) {
    let created_on = Some(created_on);
    let token = JoinTokenEntry { expires_at_ms: NOW + 1, created_on, ..JoinTokenEntry::default() };
    assert!(registry.add_token(hash.to_owned(), token, NOW));
}

fn join(
    registry: &mut TrustRegistry,
    (token, key): (&str, &str),
    node_id: Option<i32>,
) -> Result<i32, JoinRejection> {
    let request = JoinRequest { token: token.to_owned(), key: key.to_owned(), node_id };
    registry.join(&request, &BTreeSet::from([1, 2]), NOW)
}

#[test]
fn the_registry_is_read_back_from_its_records() {
    let mut image = MetadataImage::default();
    let mut expected = cluster();
    add_token(&mut expected, "t", 1);
    for revision in 1..=2 {
        let (records, ()) = TrustRegistry::decide(&image, |stored| stored.clone_from(&expected));
        for record in &records {
            image.replay(image.offset().plus(1), LeaderEpoch(1), record).unwrap();
        }
        expected.ca.as_mut().unwrap().revision = revision;
        assert_eq!(TrustRegistry::read(&image), expected);
        expected.revoke(1);
    }
    assert_eq!(TrustRegistry::decide(&image, |_| ()).0, []);
}

#[test]
fn a_token_certifies_one_key() {
    let mut registry = cluster();
    add_token(&mut registry, "t", 1);
    assert_eq!(join(&mut registry, ("t", "a"), None), Ok(5));
    assert_eq!(join(&mut registry, ("t", "a"), None), Ok(5));
    add_token(&mut registry, "t", 1);
    assert_eq!(join(&mut registry, ("t", "b"), None), Err(JoinRejection::Used));
    registry.revoke(5);
    assert_eq!(join(&mut registry, ("t", "a"), None), Err(JoinRejection::Used));
}

#[test]
fn a_token_replaces_only_a_node_that_is_down() {
    let mut registry = cluster();
    add_token(&mut registry, "t", 1);
    assert_eq!(join(&mut registry, ("t", "a"), Some(2)), Err(JoinRejection::NodeIsAlive(2)));
    assert_eq!(join(&mut registry, ("t", "a"), Some(3)), Ok(3));
    assert_eq!(registry.standing(Some(3), "key 3.1"), NodeStanding::Revoked);
    assert_eq!(registry.standing(Some(3), "a"), NodeStanding::Member);
}

#[test]
fn a_removed_node_loses_its_key_and_its_tokens() {
    let mut registry = cluster();
    add_token(&mut registry, "t", 4);
    registry.on_broker_unregistered(4);
    assert_eq!(registry.standing(Some(4), "key 4.1"), NodeStanding::Revoked);
    assert_eq!(registry.replace_key(4, Some("key 4.1"), "a"), Err(KeyRejection::Removed));
    assert_eq!(join(&mut registry, ("t", "a"), None), Err(JoinRejection::UnknownToken));
}

#[test]
fn a_node_with_two_roles_is_revoked_when_it_has_lost_both() {
    let mut registry = cluster();
    registry.on_broker_unregistered(2);
    assert!(!registry.on_voter_removed(3, true));
    assert_eq!(registry.nodes.len(), 4);
    assert!(registry.on_voter_removed(2, false));
    registry.on_broker_unregistered(3);
    assert_eq!(registry.nodes.keys().collect::<Vec<_>>(), [&1, &4]);
}

#[test]
fn a_node_cannot_take_the_identity_of_another() {
    let mut registry = cluster();
    assert_eq!(registry.standing(Some(1), "key 4.1"), NodeStanding::Unknown);
    assert_eq!(registry.replace_key(1, Some("key 4.1"), "a"), Err(KeyRejection::NotOwner));
    assert_eq!(registry.replace_key(1, None, "a"), Err(KeyRejection::NotOwner));
    assert_eq!(registry.replace_key(4, Some("key 4.1"), "key 1.1"), Err(KeyRejection::Conflict));
}

#[test]
fn the_shared_identity_ends_when_voters_and_live_brokers_have_migrated() {
    let mut registry = TrustRegistry::default();
    registry.initialize(new_ca("first"), 1..=4);
    step(&mut registry, &[1, 2]);
    assert_eq!(registry.standing(None, "any"), NodeStanding::Member);
    let rejection = RotationRejection::Migrating(vec![3, 4]);
    assert_eq!(registry.needs_new_ca(1, &nodes(&[1, 2])), Err(rejection));
    step(&mut registry, &[1, 2, 3]);
    assert_eq!(registry.standing(None, "any"), NodeStanding::Revoked);
    assert_eq!(registry.replace_key(4, None, "late"), Ok(()));
}

#[test]
fn a_rotation_waits_for_live_nodes_only() {
    let mut registry = cluster();
    registry.begin_rotation(new_ca("second"), 1);
    registry.reconcile(&nodes(&[1, 2, 4]), NOW);
    assert_eq!(ca(&registry).signer().generation, 1);
    step(&mut registry, &[1, 2, 4]);
    assert_eq!(ca(&registry).truststore(), "secondfirst");
    assert_eq!(ca(&registry).signer().chain, ["cross second", "first"]);
    step(&mut registry, &[1, 2, 4]);
    assert_eq!(ca(&registry).truststore(), "second");
    assert_eq!(registry.standing(Some(1), "key 1.1"), NodeStanding::Unknown);
    assert_eq!(registry.standing(Some(3), "key 3.1"), NodeStanding::Member);
    assert_eq!(registry.pending_nodes(), [3].into());
}

#[test]
fn a_rotation_needs_a_majority_of_the_voters() {
    let mut registry = cluster();
    registry.begin_rotation(new_ca("second"), 1);
    step(&mut registry, &[1, 4]);
    assert_eq!(ca(&registry).stage, RotationStage::Distributing);
}

#[test]
fn a_rotation_without_a_usable_cross_certificate_waits_for_the_operator() {
    let mut registry = cluster();
    registry.begin_rotation(NewCa { is_transparent: false, ..new_ca("second") }, 1);
    step(&mut registry, &[1, 2, 3, 4]);
    assert_eq!(ca(&registry).stage, RotationStage::Distributing);
    registry.confirm_clients();
    step(&mut registry, &[1, 2, 3, 4]);
    assert_eq!(ca(&registry).stage, RotationStage::Reissuing);
}

#[test]
fn a_new_ca_whose_only_key_is_down_is_replaced() {
    let mut registry = cluster();
    registry.begin_rotation(new_ca("second"), 1);
    assert_eq!(registry.needs_new_ca(1, &nodes(&[1, 2])), Ok(false));
    assert_eq!(registry.needs_new_ca(1, &nodes(&[2, 3])), Ok(true));
    registry.begin_rotation(new_ca("third"), 2);
    assert_eq!(ca(&registry).truststore(), "thirdfirst");
}

#[test]
fn the_key_of_a_removed_voter_is_exposed_until_a_later_ca_replaces_it() {
    let mut registry = cluster();
    registry.revoke(4);
    registry.begin_rotation(new_ca("second"), 1);
    step(&mut registry, &[1, 2, 3]);
    registry.revoke(3);
    assert_eq!(ca(&registry).exposed_by, [(3, 2), (4, 1)].into());
    step(&mut registry, &[1, 2]);
    assert_eq!(ca(&registry).exposed_by, [(3, 2)].into());
}

#[test]
fn a_lost_key_is_revoked_and_replaced_only_by_an_unused_one() {
    let mut registry = cluster();
    assert_eq!(registry.replace_lost_key(2, "key 1.1"), Err(KeyRejection::Conflict));
    assert_eq!(registry.replace_lost_key(9, "a"), Err(KeyRejection::Removed));
    for _ in 0..2 {
        assert_eq!(registry.replace_lost_key(2, "a"), Ok(()));
        assert_eq!(registry.standing(Some(2), "a"), NodeStanding::Member);
    }
    assert_eq!(registry.standing(Some(2), "key 2.1"), NodeStanding::Revoked);
    assert_eq!(registry.replace_lost_key(2, "key 2.1"), Err(KeyRejection::Conflict));
}
