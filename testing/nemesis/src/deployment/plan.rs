//! What to deploy, and the namespaces that this process needs for it.

use std::io;
use std::path::PathBuf;

use crate::cluster::broker::BrokerProgram;
use crate::cluster::needs::ClusterNeeds;
use crate::cluster::topology::Topology;
use crate::{namespace, tool};

#[derive(Clone, Debug)]
pub struct DeploymentPlan {
    pub topology: Topology,
    pub needs: ClusterNeeds,
    pub broker: BrokerProgram,
    /// The release on which the first cluster is formed, and to which nodes are rolled back.
    pub previous: Option<BrokerProgram>,
    /// The MinIO server, if the deployment needs a store.
    pub minio: Option<PathBuf>,
    /// Where the nodes keep their files.
    pub directory: PathBuf,
}

/// Re-executes this process in the namespaces that a deployment needs, unless it is in them or
/// this machine allows none. Nothing can be downloaded afterwards.
pub fn enter_namespaces(topology: &Topology, needs: &ClusterNeeds) -> io::Result<()> {
    if namespace::is_entered() {
        // libfaketime leaves the files of killed processes there.
        if needs.own_clocks && !std::env::temp_dir().starts_with("/dev/shm") {
            tool::run(tool::find("mount").args(["-t", "tmpfs", "shm", "/dev/shm"]), "")?;
        }
        return namespace::share_mounts();
    }
    let has_network = !topology.is_on_loopback && namespace::check_network().is_ok();
    let has_volumes = needs.volumes || topology.volumes.is_requested();
    if has_network || has_volumes && namespace::check_mounts().is_ok() {
        return Err(namespace::enter(has_network));
    }
    Ok(())
}
