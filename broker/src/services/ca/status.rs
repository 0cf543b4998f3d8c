//! The state of the CA as `milena cluster ca` and health checks show it.

use std::collections::{BTreeMap, BTreeSet};

use milena_cluster::trust::{CaState, NodeEntry, RotationStage};
use milena_reports::status::{StatusKind, StatusQuery};
use milena_runtime::security::TrustView;
use serde::{Deserialize, Serialize};

/// Requests a broker's [`CaStatus`]. Only nodes with `--secure` have one.
#[derive(Clone, Copy, Debug)]
pub struct CaStatusQuery;

impl StatusQuery for CaStatusQuery {
    const KIND: StatusKind = StatusKind::Ca;
    milena_reports::json_report!(CaStatus);
}

/// The state of the CA. It has no secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CaStatus {
    /// The trusted CAs; `None` while the nodes share one identity.
    pub ca: Option<CaState>,
    /// The nodes by id.
    pub nodes: BTreeMap<i32, NodeEntry>,
    /// The nodes that have not completed the current step of a migration or rotation.
    pub pending: BTreeSet<i32>,
}

impl CaStatus {
    /// The state in a node's view.
    pub fn of(view: &TrustView) -> Self {
        let registry = &view.registry;
        Self {
            ca: registry.ca.clone(),
            nodes: registry.nodes.clone(),
            pending: registry.pending_nodes(),
        }
    }

    /// Whether this node may have the key of a CA that is trusted.
    pub fn may_have_ca_key(&self, node: i32) -> bool {
        let Some(ca) = &self.ca else { return true };
        self.nodes.get(&node).is_some_and(|it| it.granted_generation >= ca.oldest().generation)
    }

    /// What an operator has to do, in sentences.
    pub fn warnings(&self) -> Vec<String> {
        let Some(ca) = &self.ca else {
            return vec![
                "all nodes share one identity and have the CA's key, so removing a node does not \
                 revoke it: run `milena cluster features upgrade \
                 milena.version=6`"
                    .to_owned(),
            ];
        };
        // The health check knows these by their wording, and fails.
        let exposed = ca.exposed_by.keys().map(|node| {
            format!("removed node {node} had the CA's key: run `milena cluster ca rotate`")
        });
        let unclaimed = self.nodes.iter().filter(|(_, entry)| entry.key.is_none());
        let unclaimed = unclaimed.map(|(node, _)| {
            format!("node {node} still has the shared identity: start it, or remove it")
        });
        let mut warnings: Vec<String> = exposed.chain(unclaimed).collect();
        let has_key = |it: &NodeEntry| it.report.ca_key_generation == ca.newest.generation;
        if ca.waits_for_clients {
            warnings.push(
                "a CA rotation waits until clients trust the new CA (`milena cluster ca \
                 certificate`): then run `milena cluster ca rotate --finish`"
                    .to_owned(),
            );
        } else if ca.stage != RotationStage::Stable {
            warnings.push(
                "a CA rotation is in progress: `milena cluster ca rotate` follows it".to_owned(),
            );
        } else if !ca.accepts_shared_identity && !self.nodes.values().any(has_key) {
            warnings.push(
                "no node has the CA's key, so no certificate can be renewed: restore \
                 authority.key on a voter, or run `milena cluster ca rotate`"
                    .to_owned(),
            );
        }
        warnings.extend(self.nodes.values().flat_map(|it| it.report.warnings.iter().cloned()));
        warnings
    }
}
