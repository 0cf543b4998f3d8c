//! Clusters in which several voters start with a damaged metadata log.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use milena_harness::command::{assert_contains, milena_line, stdout_of};
use milena_harness::files::{METADATA_LOG, batch_position, first_segment, flip};
use milena_harness::process::cluster::Cluster;
use milena_protocol::record::run::Batches;

use super::support::{RECORDS, fill, until_all_have, write};

const TOPICS: [&str; 3] = ["orders", "later", "newest"];
/// A byte of a batch's first record.
const RECORD: usize = 62;
const ONE_BIT: u8 = 1;
/// Too many for a correction by the checksum.
const TWO_BITS: u8 = 3;

fn segment_of(cluster: &mut Cluster, node: i32) -> PathBuf {
    first_segment(&cluster.node(node).directory().join(METADATA_LOG))
}

/// The index of the batch that creates a topic in a node's metadata log.
fn creation_of(cluster: &mut Cluster, node: i32, topic: &str) -> usize {
    let bytes = fs::read(segment_of(cluster, node)).unwrap();
    let creates = |batch: &[u8]| batch.windows(topic.len()).any(|it| it == topic.as_bytes());
    Batches::new(&bytes).map(|it| it.bytes()).position(creates).unwrap()
}

fn damage(cluster: &mut Cluster, node: i32, batch: usize, bits: u8) {
    let segment = segment_of(cluster, node);
    flip(&segment, batch_position(&segment, batch) + RECORD, bits);
}

fn damage_creation(cluster: &mut Cluster, node: i32, topic: &str, bits: u8) {
    let batch = creation_of(cluster, node, topic);
    damage(cluster, node, batch, bits);
}

fn killed_with_topics(mut cluster: Cluster) -> Cluster {
    TOPICS.into_iter().for_each(|topic| fill(&cluster, topic, &[]));
    cluster.until_known("newest");
    cluster.kill_all();
    cluster
}

fn recover(cluster: &mut Cluster, node: i32) {
    let mut command = milena_line("quorum recover --i-accept-that-metadata-may-be-lost --log-dir");
    assert_contains(&stdout_of(command.arg(cluster.node(node).directory())), &["are given up"]);
}

fn assert_nothing_is_lost(cluster: &Cluster) {
    TOPICS.into_iter().for_each(|topic| until_all_have(cluster, topic, RECORDS));
    cluster.until_healthy();
}

/// The first batches name the voters, so a node may find its peers only after the damage.
#[test]
fn voters_with_damage_in_different_batches_repair_each_other() {
    let mut cluster = killed_with_topics(Cluster::grown(3, &[]));
    for (node, topic) in (1..).zip(TOPICS) {
        damage_creation(&mut cluster, node, topic, TWO_BITS);
        damage(&mut cluster, node, node as usize - 1, TWO_BITS);
    }
    cluster.start_all();
    assert_nothing_is_lost(&cluster);
}

#[test]
fn two_damaged_voters_elect_a_leader_without_the_third() {
    let mut cluster = killed_with_topics(Cluster::start(3, &[]));
    damage_creation(&mut cluster, 1, "orders", TWO_BITS);
    damage_creation(&mut cluster, 2, "later", TWO_BITS);
    cluster.start_in_turn(&[1, 2], Duration::ZERO);
    cluster.until_known("newest");
}

#[test]
fn one_flipped_bit_in_the_same_batch_of_all_voters_is_corrected() {
    let mut cluster = killed_with_topics(Cluster::start(3, &[]));
    (1..=3).for_each(|node| damage_creation(&mut cluster, node, "later", ONE_BIT));
    cluster.start_all();
    assert_nothing_is_lost(&cluster);
}

#[test]
fn the_only_voter_corrects_one_flipped_bit() {
    let mut cluster = killed_with_topics(Cluster::alone(&[]));
    damage_creation(&mut cluster, 1, "later", ONE_BIT);
    cluster.start_all();
    assert_nothing_is_lost(&cluster);
}

#[test]
fn a_batch_that_no_voter_has_is_given_up_only_on_command() {
    let mut cluster = killed_with_topics(Cluster::grown(3, &[]));
    (1..=3).for_each(|node| damage_creation(&mut cluster, node, "later", TWO_BITS));
    for node in [1, 2, 3].map(|node| cluster.node(node).spawn()) {
        assert_contains(&node.error(), &["no other voter has them", "milena quorum recover"]);
    }

    recover(&mut cluster, 1);
    cluster.start_all();
    until_all_have(&cluster, "orders", RECORDS);
    write(&cluster, "orders", 1);
}

#[test]
fn brokers_whose_registrations_were_given_up_join_again() {
    let mut cluster = Cluster::grown(3, &[]);
    cluster.kill_all();
    // The batch after the first leader's and the features.
    (1..=3).for_each(|node| damage(&mut cluster, node, 2, TWO_BITS));
    recover(&mut cluster, 1);
    cluster.start_all();
    cluster.until_live(&[1, 2, 3]);
}
