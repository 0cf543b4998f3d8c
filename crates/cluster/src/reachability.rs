//! Which brokers check that a broker can be reached at its advertised address.
//!
//! A broker cannot determine this by itself, because its outgoing connections work whatever it
//! advertises. Instead, the live brokers that follow it in the ring of node ids connect to it. Both
//! sides derive these brokers from the metadata. Apache Kafka brokers do not take part.

use milena_protocol::ids::NodeId;

use crate::metadata::image::{BrokerImage, MetadataImage};

/// The number of brokers that check each broker.
const CHECKERS: usize = 2;

/// The live brokers that make the checks.
fn ring(image: &MetadataImage) -> Vec<&BrokerImage> {
    image.brokers().filter(|broker| broker.is_active() && broker.is_milena()).collect()
}

pub fn brokers_to_check(image: &MetadataImage, node: NodeId) -> Vec<&BrokerImage> {
    let mut ring = ring(image);
    let Some(position) = ring.iter().position(|broker| broker.id == node) else {
        return Vec::new();
    };
    ring.rotate_left(position);
    ring.into_iter().skip(1).rev().take(CHECKERS).collect()
}

/// Whether other brokers connect to `node`.
pub fn is_checked(image: &MetadataImage, node: NodeId) -> bool {
    !brokers_to_check(image, node).is_empty()
}
