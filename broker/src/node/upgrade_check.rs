//! Stops the first start of this release beside nodes from which there is no rolling upgrade.
//!
//! It comes before the directories are migrated, so the node can still return to its own release.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use milena_cluster::coordinator::placement::has_first_placement;
use milena_cluster::identity::replaced_addresses;
use milena_cluster::metadata::image::MILENA_VERSION;
use milena_cluster::release::UpgradeObstacle;
use milena_replication::peers::{BrokerConnector, NodeDialer, PeerPurpose, release_of};
use milena_runtime::config::Config;
use milena_runtime::metadata::MetadataCache;
use milena_runtime::system::blocking;
use milena_runtime::system::blocking_calls::off_worker;
use milena_storage::state_files::FORMAT_STAMP;
use tokio::time::timeout;

use super::error::StartError;
use super::ports::controller_listener;
use super::resources::{known_node_id, known_property};
use crate::controller::StoredPeers;
use crate::controller::active_controller::listener_address;

/// How long the start waits for a node that neither responds nor refuses the connection.
const PEER_TIMEOUT: Duration = Duration::from_secs(3);

/// Connects to all nodes that the settings and the stored metadata name.
pub(super) async fn check_running_peers(config: &Config) -> Result<(), StartError> {
    let root = config.metadata_log_dir.clone();
    let is_migrated = off_worker(|| FORMAT_STAMP.path(&root).exists());
    if known_property(config, "cluster.id").is_none() || is_migrated {
        return Ok(());
    }
    let stored = blocking::spawn(move || StoredPeers::read(&root)).await;
    let StoredPeers { image, voters } = stored.unwrap_or_default();
    let (image, own_id) =
        (Arc::new(image), config.node_id.unwrap_or_else(|| known_node_id(config)));

    let to_voters = NodeDialer::new(PeerPurpose::Quorum, config);
    let listener = controller_listener(config);
    let stored = voters.iter().filter(|voter| voter.key.id != own_id);
    let stored = stored.filter_map(|voter| listener_address(&voter.endpoints, &listener));
    let mut peers: Vec<_> = stored.map(|address| (&to_voters, address)).collect();

    let metadata = Arc::new(MetadataCache::new(Arc::clone(&image)));
    let to_brokers = BrokerConnector::new(PeerPurpose::Reachability, config, metadata);
    for broker in image.brokers().filter(|broker| broker.id != own_id) {
        let (dialer, addresses) = to_brokers.route(broker);
        peers.extend(addresses.into_iter().map(|address| (dialer, address)));
    }

    // The stored addresses of a copy are those of the original's cluster.
    let given = config.quorum.bootstrap_servers.iter().chain(&config.join);
    let given: Vec<String> = given.map(ToString::to_string).collect();
    if !replaced_addresses(peers.iter().map(|it| it.1.clone()).collect(), &given).is_empty() {
        peers.clear();
    }
    let voters = config.quorum.voters.iter().filter(|voter| voter.id != own_id);
    let voters = voters.map(|voter| voter.endpoint.to_string());
    peers.extend(voters.chain(given).map(|address| (&to_voters, address)));

    let has_first_placement = has_first_placement(&image);
    let checks = peers.iter().map(|(dialer, address)| async move {
        let peer = timeout(PEER_TIMEOUT, dialer.dial_any_release(address)).await.ok()?.ok()?;
        let own = peer.features().iter().find(|feature| feature.name == MILENA_VERSION);
        let level = own.and_then(|feature| feature.finalized).unwrap_or(0);
        let obstacle = UpgradeObstacle::of(release_of(&peer), level, has_first_placement)?;
        Some(format!("the node at {address} {obstacle}. This node's data is unchanged"))
    });
    let found = join_all(checks).await.into_iter().flatten().next();
    found.map_or(Ok(()), |why| Err(StartError::Unsupported(why)))
}
