//! The migration from the shared identity, and CA rotation. The active controller advances both
//! when the nodes that are alive have reported the previous step. Nodes that are down catch up when
//! they return.

use std::collections::{BTreeMap, BTreeSet};

use super::registry::{CaCertificate, CaState, NodeEntry, RotationStage, TrustRegistry};

/// The most CA certificates in a chain: clients may skip three rotations.
const MAX_CHAIN_LENGTH: usize = 4;
/// How long a rotation waits for a node that has used a token and not started yet.
const JOINING_MS: i64 = 30_000;

#[derive(Clone, Debug, Default)]
pub struct ClusterNodes {
    pub voters: BTreeSet<i32>,
    /// Unfenced brokers, and nodes that have recently fetched metadata.
    pub alive: BTreeSet<i32>,
}

/// A CA that was just created, or that the cluster had before it had a registry.
#[derive(Clone, Debug, Default)]
pub struct NewCa {
    /// The self-signed certificate, in PEM.
    pub certificate: String,
    /// The fingerprints by which join tokens name it.
    pub fingerprints: Vec<String>,
    /// The same CA as signed by the one that it replaces; `None` if that one's key is lost.
    pub cross_certificate: Option<String>,
    /// Whether clients that trust only the replaced CA accept the cross certificate.
    pub is_transparent: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RotationRejection {
    /// The cluster has no registry.
    #[error(
        "the nodes share one identity: upgrade all of them, then run `milena cluster features \
         upgrade milena.version=6`"
    )]
    NotEnabled,
    /// The migration waits for these nodes.
    #[error("nodes {0:?} do not have their own certificates yet: start them, or remove them")]
    Migrating(Vec<i32>),
}

impl TrustRegistry {
    /// Creates the registry of a cluster whose nodes share one identity and all have the CA's key.
    /// Does nothing if there is one.
    pub fn initialize(&mut self, ca: NewCa, nodes: impl IntoIterator<Item = i32>) {
        if self.ca.is_some() || self.has_unreadable_ca() {
            return;
        }
        let chain = vec![ca.certificate.clone()];
        self.ca = Some(CaState {
            revision: 0,
            newest: CaCertificate { generation: 1, certificate: ca.certificate, chain },
            previous: None,
            stage: RotationStage::Stable,
            waits_for_clients: false,
            accepts_shared_identity: true,
            exposed_by: BTreeMap::new(),
            fingerprints: ca.fingerprints.into_iter().collect(),
        });
        let entry = NodeEntry { granted_generation: 1, ..NodeEntry::default() };
        self.nodes = nodes.into_iter().map(|id| (id, entry.clone())).collect();
    }

    /// Whether replacing the CA of generation `replaced` needs a new CA: the rotation has not
    /// begun, or the only nodes with the new key went down before they could pass it on.
    pub fn needs_new_ca(
        &self,
        replaced: u32,
        nodes: &ClusterNodes,
    ) -> Result<bool, RotationRejection> {
        let ca = self.ca.as_ref().ok_or(RotationRejection::NotEnabled)?;
        if ca.accepts_shared_identity {
            return Err(RotationRejection::Migrating(self.nodes_with_shared_identity()));
        }
        Ok(ca.oldest().generation == replaced
            && match ca.stage {
                RotationStage::Stable => true,
                RotationStage::Distributing => !self.has_live_key(ca.newest.generation, nodes),
                RotationStage::Reissuing => false,
            })
    }

    /// Whether a node that is alive has reported the key of this generation.
    pub fn has_live_key(&self, generation: u32, nodes: &ClusterNodes) -> bool {
        let mut alive = nodes.alive.iter().filter_map(|id| self.nodes.get(id));
        alive.any(|entry| entry.report.ca_key_generation == generation)
    }

    /// Begins a rotation to `new`, whose key the node `creator` has stored.
    pub fn begin_rotation(&mut self, new: NewCa, creator: i32) {
        let Some(ca) = &mut self.ca else { return };
        let replaced = ca.oldest().clone();
        let chain = match new.cross_certificate {
            Some(cross) => {
                let chain = [cross].into_iter().chain(replaced.chain.iter().cloned());
                chain.take(MAX_CHAIN_LENGTH).collect()
            }
            None => vec![new.certificate.clone()],
        };
        let generation = ca.newest.generation + 1;
        ca.newest = CaCertificate { generation, certificate: new.certificate, chain };
        ca.previous = Some(replaced);
        ca.stage = RotationStage::Distributing;
        ca.waits_for_clients = !new.is_transparent;
        ca.fingerprints.extend(new.fingerprints);
        if let Some(entry) = self.nodes.get_mut(&creator) {
            entry.granted_generation = generation;
            entry.report.ca_key_generation = generation;
        }
    }

    /// Lets a rotation that waits for clients continue.
    pub fn confirm_clients(&mut self) {
        if let Some(ca) = &mut self.ca {
            ca.waits_for_clients = false;
        }
    }

    /// Grants the CA's key to voters, and takes the next step of a migration or rotation if the
    /// nodes are ready for it.
    pub fn reconcile(&mut self, nodes: &ClusterNodes, now_ms: i64) {
        let Some(generation) = self.ca.as_ref().map(|ca| ca.newest.generation) else { return };
        for (id, entry) in &mut self.nodes {
            entry.is_voter = nodes.voters.contains(id);
            if entry.is_voter && nodes.alive.contains(id) {
                entry.granted_generation = generation;
            }
        }
        let is_awaited = |id: &i32, entry: &NodeEntry| {
            let is_joining = entry.report.key.is_empty()
                && (0..JOINING_MS).contains(&now_ms.saturating_sub(entry.joined_at_ms));
            nodes.alive.contains(id) || is_joining
        };
        let pending = self.pending_nodes();
        let is_ready = {
            let mut awaited = self.nodes.iter().filter(|(id, entry)| is_awaited(id, entry));
            let pending_voters = nodes.voters.intersection(&pending).count();
            awaited.all(|(id, _)| !pending.contains(id)) && pending_voters * 2 < nodes.voters.len()
        };
        let Some(ca) = self.ca.as_mut().filter(|_| is_ready) else { return };
        match ca.stage {
            // A voter that returns cannot register a key if the quorum needs its vote first.
            RotationStage::Stable => {
                ca.accepts_shared_identity &= !nodes.voters.is_disjoint(&pending);
            }
            RotationStage::Distributing if ca.waits_for_clients => {}
            RotationStage::Distributing => ca.stage = RotationStage::Reissuing,
            RotationStage::Reissuing => {
                (ca.stage, ca.previous) = (RotationStage::Stable, None);
                ca.exposed_by.retain(|_, exposed| *exposed >= generation);
                self.tokens.retain(|_, token| token.used_for.is_some());
                for entry in self.nodes.values_mut().filter(|entry| entry.has_confirmed_key()) {
                    entry.previous_key = None;
                }
            }
        }
    }

    pub fn pending_nodes(&self) -> BTreeSet<i32> {
        let Some(ca) = &self.ca else { return BTreeSet::new() };
        let generation = ca.newest.generation;
        let is_done = |entry: &NodeEntry| match ca.stage {
            RotationStage::Distributing => {
                entry.report.trusted_generation == generation
                    && (!entry.is_voter || entry.report.ca_key_generation == generation)
            }
            RotationStage::Reissuing | RotationStage::Stable => {
                entry.has_confirmed_key()
                    && entry.key_generation == generation
                    && entry.report.certificate_generation == generation
            }
        };
        self.nodes.iter().filter(|(_, entry)| !is_done(entry)).map(|(id, _)| *id).collect()
    }

    /// The nodes that have not confirmed a key of their own.
    pub fn nodes_with_shared_identity(&self) -> Vec<i32> {
        let shared = self.nodes.iter().filter(|(_, entry)| entry.report.key.is_empty());
        shared.map(|(id, _)| *id).collect()
    }

    /// Whether a node that is no voter can delete its copy of the CA's key: a majority of the
    /// voters has one.
    pub fn voters_have_ca_key(&self) -> bool {
        let Some(ca) = &self.ca else { return false };
        let voters = || self.nodes.values().filter(|entry| entry.is_voter);
        let has_key = |entry: &&NodeEntry| entry.report.ca_key_generation == ca.newest.generation;
        voters().filter(has_key).count() * 2 > voters().count()
    }
}
