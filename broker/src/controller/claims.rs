//! Recognizes that another cluster claims this node; `milena_cluster::identity` has the rule.

use std::time::Duration;

use milena_cluster::identity::{ClusterClaim, LoneFounder};
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::quorum::{BeginQuorumEpochRequest, ReplicaKey};
use milena_cluster::wire::{WireContext, WireMessage};
use milena_runtime::config::{Config, HostPort};

use super::active_controller::listener_address;
use super::state::Controllers;

/// How often members check whether a process listens at the address of a voter that has exited.
pub(super) const CLAIM_INTERVAL: Duration = Duration::from_millis(50);
/// How long a node that has created a cluster waits for a claim before it serves clients.
const CLAIM_TIMEOUT: Duration = Duration::from_millis(250);

impl Controllers {
    /// This node's key, if it is the whole of its cluster and its settings name no other node. The
    /// members of another secure cluster cannot connect, and neither can its clients. A node
    /// whose port the system chooses is at a voter's address only by chance.
    fn lone_key(&self, config: &Config, image: &MetadataImage) -> Option<ReplicaKey> {
        let (quorum, node) = (&config.quorum, self.local.node());
        let is_alone = quorum.voters.is_empty()
            && quorum.bootstrap_servers.is_empty()
            && config.secure.is_none()
            && config.listeners.iter().all(|listener| listener.port != 0)
            && image.brokers().all(|broker| broker.id == node);
        match self.local.quorum().members.as_slice() {
            [only] if is_alone && only.key.id == node => Some(only.key),
            _ => None,
        }
    }

    /// Returns the claim that a BeginQuorumEpoch request makes, if any.
    pub fn claim_in(
        &self,
        request: &<BeginQuorumEpochRequest as WireMessage>::Carrier,
        config: &Config,
        image: &MetadataImage,
    ) -> Option<ClusterClaim> {
        let founder = LoneFounder {
            cluster_id: &self.link.cluster_id,
            key: self.lone_key(config, image)?,
            is_id_configured: has_configured_id(config),
        };
        let theirs = WireContext { cluster_id: request.cluster_id.clone()?, ..self.link.clone() };
        let notice = BeginQuorumEpochRequest::from_api_request(request.clone(), &theirs).ok()?;
        let server = listener_address(&notice.endpoints, &theirs.listener)?;
        founder.is_claimed_as(&theirs.cluster_id, notice.voter).then(|| ClusterClaim {
            cluster_id: theirs.cluster_id.to_string(),
            node: notice.voter.id,
            server,
        })
    }

    /// How long a new node waits for a claim. One that is not set up for a cluster of several nodes
    /// does not wait: it has no `node.id`, and no other machine can reach it.
    pub fn claim_timeout(&self, config: &Config, image: &MetadataImage) -> Option<Duration> {
        let view = self.local.quorum();
        let mut endpoints = view.members.iter().flat_map(|voter| &voter.endpoints);
        let is_exposed =
            endpoints.any(|at| !HostPort { host: at.host.clone(), port: at.port }.is_loopback());
        let may_have_peers = is_exposed || has_configured_id(config);
        (may_have_peers && self.lone_key(config, image).is_some()).then_some(CLAIM_TIMEOUT)
    }
}

fn has_configured_id(config: &Config) -> bool {
    ["node.id", "broker.id"].iter().any(|key| config.setting(key).is_some())
}
