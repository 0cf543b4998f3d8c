//! This node's copy of the cluster's [`TrustRegistry`], against which it checks other nodes.
//!
//! Nodes have to authenticate each other before a quorum exists, so the copy starts from the local
//! metadata log, committed or not, and follows the committed metadata once that has caught up.

use std::sync::Arc;

use milena_auth::node_certificate::NodeCertificate;
use milena_cluster::metadata::image::{ConfigOverrides, MetadataImage};
use milena_cluster::trust::{CaState, NodeStanding, TrustRegistry};
use milena_protocol::ids::{LeaderEpoch, Offset};
use tokio::sync::{Mutex, MutexGuard, watch};

/// The registry as this node knows it.
#[derive(Debug, Default)]
pub struct TrustView {
    pub registry: TrustRegistry,
    /// Whether `milena.version` is high enough for nodes to have their own identities.
    pub is_enabled: bool,
    /// Whether it comes from committed metadata.
    pub is_committed: bool,
    /// The end of the local log at the start. Earlier images are ignored.
    restored_at: Option<(LeaderEpoch, Offset)>,
    /// The revision of the CA state on disk at the start. Earlier images are ignored.
    min_revision: u64,
    stored: Option<Arc<ConfigOverrides>>,
}

/// The nodes of a secure cluster. It stays empty in other clusters.
#[derive(Debug, Default)]
pub struct NodeDirectory {
    view: watch::Sender<Arc<TrustView>>,
    keys: Mutex<()>,
}

impl NodeDirectory {
    /// Starts from the end of the local metadata log, and the CA state on disk.
    pub fn restore(&self, image: &MetadataImage, on_disk: Option<CaState>) {
        let mut registry = TrustRegistry::read(image);
        let min_revision = on_disk.as_ref().map_or(0, |ca| ca.revision);
        if revision(&registry) < min_revision {
            registry.ca = on_disk;
        }
        self.view.send_replace(Arc::new(TrustView {
            is_enabled: !image.admits_kafka() || registry.ca.is_some(),
            registry,
            restored_at: Some((image.epoch(), image.offset())),
            min_revision,
            ..TrustView::default()
        }));
    }

    /// Follows a committed image, after [`Self::restore`]. Returns whether the view has changed.
    pub fn follow(&self, image: &MetadataImage) -> bool {
        let current = self.view();
        if current.restored_at.is_none_or(|at| (image.epoch(), image.offset()) < at) {
            return false;
        }
        let stored = TrustRegistry::stored(image);
        let is_enabled = !image.admits_kafka();
        let is_same = stored.map(Arc::as_ptr) == current.stored.as_ref().map(Arc::as_ptr);
        if current.is_committed && is_same && is_enabled == current.is_enabled {
            return false;
        }
        let mut registry = TrustRegistry::read(image);
        if registry.has_unreadable_ca() {
            // Later revocations must still take effect.
            registry.ca.clone_from(&current.registry.ca);
        }
        if revision(&registry) < current.min_revision {
            return false;
        }
        let stored = stored.cloned();
        let view = TrustView { registry, is_enabled, is_committed: true, stored, ..*current };
        self.view.send_replace(Arc::new(view));
        true
    }

    pub fn view(&self) -> Arc<TrustView> {
        self.view.borrow().clone()
    }

    /// The view, with every change of it.
    pub fn watch(&self) -> watch::Receiver<Arc<TrustView>> {
        self.view.subscribe()
    }

    /// Held while this node's keys and certificates change.
    pub async fn lock_keys(&self) -> MutexGuard<'_, ()> {
        self.keys.lock().await
    }
}

impl TrustView {
    /// What the registry says about a certificate.
    pub fn standing(&self, certificate: &NodeCertificate) -> NodeStanding {
        self.registry.standing(certificate.node_id, &certificate.key.to_hex())
    }
}

fn revision(registry: &TrustRegistry) -> u64 {
    registry.ca.as_ref().map_or(0, |ca| ca.revision)
}
