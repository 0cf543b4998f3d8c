//! The names of the network faults, and what they need.

use super::{connections, cuts, packets};
use crate::fault::contract::Effect::{
    DemotesNone, Exclusive, NeedsHealthyCluster, Repeatable, StopsService,
};
use crate::fault::contract::{Fault, Inject, Victims};

pub const FAULTS: &[Fault] = &[
    fault("partition", "A node reaches only its clients. Option: `reject`.", cuts::partition),
    // No node can observe it, so none takes over.
    fault("only-peers", "A broker reaches only the other nodes.", cuts::only_peers)
        .on(Victims::Brokers)
        .with(&[Repeatable, StopsService]),
    fault("isolate", "A node reaches nobody.", cuts::isolate),
    fault("no-controller", "A node reaches all but the active controller.", cuts::no_controller),
    fault("oneway", "The packets from a node to its peers are lost, or theirs.", cuts::oneway),
    // The half without the controller may hold most replicas of a partition.
    fault("bridge", "Only one node reaches both halves of the cluster.", cuts::bridge)
        .with(&[Repeatable, StopsService]),
    fault("link", "The link between two nodes of the same role breaks.", cuts::link),
    fault("link-oneway", "Such a link breaks in one direction.", cuts::link_oneway),
    fault("blocked-port", "A node's Kafka ports are blocked.", packets::block_port),
    fault("loss", "A node loses 5 to 20 % of its packets, or `percent`.", packets::lose),
    fault(
        "equal-loss",
        "All links between brokers lose 20 %, or `percent`.",
        packets::lose_everywhere,
    )
    .on(Victims::SeveralNodes)
    .with(&[DemotesNone, Exclusive, StopsService]),
    fault("large-packets", "A node loses its packets above 1,400 bytes.", packets::drop_large),
    fault("delay", "The packets to a node take 40 to 600 ms, or `ms`.", packets::delay),
    fault(
        "silent-connections",
        "A node's open connections to one peer, or to `all`, go silent. New ones work.",
        packets::silence_connections,
    ),
    Fault::new(
        "exhausted-connections",
        "Idle consumers fill all brokers. Options: `limit`, `files`, `restart-controller`.",
        connections::exhaust,
    )
    .on(Victims::SeveralNodes)
    .with(&[NeedsHealthyCluster, StopsService]),
];

const fn fault(name: &'static str, about: &'static str, inject: Inject) -> Fault {
    Fault::new(name, about, inject).with(&[Repeatable]).needing(|needs| needs.faulty_network = true)
}
