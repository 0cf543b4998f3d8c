//! A renewal that gives all nodes a certificate with which they cannot connect to each other.

use std::fs;
use std::time::Duration;

use super::contract::Effect::{NeedsHealthyCluster, Weakens};
use super::contract::{ActiveFault, Fault, Hit, Victims};
use crate::cluster::plan::ClusterNode;
use crate::cluster::secure::write_private;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::retry::retry_for;
use crate::tool;

/// A node that restarts meanwhile has no old certificate, so rows do not pair this with restarts.
pub const FAULTS: &[Fault] =
    &[Fault::new("bad-renewal", "The nodes' renewed certificate lacks clientAuth.", renew)
        .on(Victims::SeveralNodes)
        .with(&[NeedsHealthyCluster, Weakens])];

/// A node reads its keystore every ten seconds.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(40);
const RELOAD_POLL: Duration = Duration::from_millis(200);

/// Returns once every node has rejected the certificate, so that a second fault makes them
/// reconnect afterwards.
fn renew(deployment: &mut Deployment, _: &mut Hit) -> RunResult<ActiveFault> {
    let nodes = deployment.members.nodes();
    let security = deployment.members.options().security.as_ref();
    let security = security
        .filter(|it| !it.has_built_in_ca && !nodes.iter().any(ClusterNode::has_one_listener))
        .ok_or("this fault needs an external CA, and a listener for the nodes")?;
    let before = nodes.iter().map(count_rejections).collect::<RunResult<Vec<_>>>()?;
    let keystore = security.keystore();
    let original = fs::read_to_string(&keystore)?;
    write_private(&keystore, &security.issue_for_servers_only()?)?;
    for (node, before) in nodes.iter().zip(before) {
        retry_for(RELOAD_TIMEOUT, RELOAD_POLL, || -> RunResult {
            match count_rejections(node)? > before {
                true => Ok(()),
                false => Err(format!("node {} has not logged a rejection", node.id.0).into()),
            }
        })?;
        if !original.contains(&fetch_certificate(node)?) {
            return Err(format!("node {} has adopted the certificate", node.id.0).into());
        }
    }
    Ok(ActiveFault::default().on_heal(move |_| Ok(write_private(&keystore, &original)?)))
}

fn count_rejections(node: &ClusterNode) -> RunResult<usize> {
    Ok(String::from_utf8_lossy(&fs::read(node.log())?).matches("clientAuth").count())
}

/// Returns the certificate that a node presents to the other nodes, in PEM.
fn fetch_certificate(node: &ClusterNode) -> RunResult<String> {
    let address = node.controller_address().to_string();
    // Its status does not matter: the node rejects a client without a certificate.
    let handshake = tool::find("openssl").args(["s_client", "-connect", &address]).output()?;
    let printed = String::from_utf8_lossy(&handshake.stdout);
    Ok(tool::output(tool::find("openssl").arg("x509"), &printed)?)
}
