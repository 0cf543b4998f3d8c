//! Faults of machines: addresses that lead to other nodes, new addresses, and lost disks.

use milena_cluster::quorum::{QuorumEndpoint, QuorumRules, QuorumState};
use milena_protocol::ids::{NodeId, Offset, Uuid};

use super::World;
use crate::quorum_sim::disk::Disk;

impl<R: QuorumRules> World<R> {
    pub fn with_changing_addresses(mut self) -> Self {
        self.has_changing_addresses = true;
        self
    }

    /// Lets the address of one node lead to another, until the faults end or it changes again. The
    /// first node gets a new endpoint, which it announces after its next start.
    pub(super) fn change_address(&mut self) {
        let ids: Vec<NodeId> = self.nodes.keys().copied().collect();
        let (Some(&moved), Some(&heir)) = (self.rng.pick(&ids), self.rng.pick(&ids)) else {
            return;
        };
        self.note(format_args!("the address of {moved} leads to {heir}"));
        self.routes.insert(moved, heir);
        let host = format!("host-{}", self.now);
        self.node(moved).me.endpoints = vec![QuorumEndpoint { name: "C".into(), host, port: 1 }];
    }

    pub(super) fn route(&self, to: NodeId) -> NodeId {
        self.routes.get(&to).copied().filter(|_| !self.is_calm).unwrap_or(to)
    }

    /// Switches to statically configured voters, which have no directory ids and empty disks. Call
    /// this before they start.
    pub fn configure_voters(&mut self) {
        for node in self.nodes.values_mut() {
            let voters = node.base.voters.iter().cloned().map(|mut voter| {
                voter.key.directory_id = Uuid::ZERO;
                voter
            });
            node.base.voters = voters.collect();
            node.base.kraft_version = 0;
            node.disk = empty_disk();
        }
    }

    pub fn replace_disk(&mut self, id: NodeId) {
        self.crash(id);
        let directory_id = Uuid::from_u128(u128::from(self.rng.draw()));
        let node = self.node(id);
        node.me.key.directory_id = directory_id;
        (node.disk, node.applied) = (empty_disk(), Offset::ZERO);
        self.start(id);
    }
}

fn empty_disk() -> Disk {
    let mut disk = Disk::default();
    disk.state = QuorumState { is_catching_up: true, ..QuorumState::default() };
    disk
}
