//! ZooKeeper clients that compete to write one znode with compare-and-set.

use milena_client::security::Security;
use milena_nemesis::history::znodes::{AccessOutcome, RegisterAccess};
use milena_nemesis::services::znode_client::{ZnodeClient, ZnodeOptions};
use milena_seeds::Rng;
use tokio::time::sleep;

use crate::history::RunHistory;
use crate::host::{ZOOKEEPER_PORT, name};
use crate::plan::NODES;
use crate::planted::PlantedBug;
use crate::progress::{REST, RunPhase, RunProgress};

/// Creates the znode, and with it the service's topic.
pub(super) async fn create_znode() -> turmoil::Result {
    let created = client(0, &RunHistory::default()).create_register().await;
    Ok(created.ok_or("the znode is not created")?)
}

/// Writes the znode until the cluster has recovered, and then reads it.
pub async fn write_znode(
    writer: usize,
    seed: u64,
    bug: Option<PlantedBug>,
    progress: RunProgress,
    history: RunHistory,
) -> turmoil::Result {
    progress.wait_for(RunPhase::Faulty).await;
    let mut client = client(seed ^ ((writer as u64 + 1) << 48), &history);
    client.ignores_versions = bug == Some(PlantedBug::ZnodeVersionIsIgnored);
    while progress.phase() < RunPhase::Recovered {
        let Some(RegisterAccess { outcome, version, zxid, .. }) = client.compare_and_set().await
        else {
            sleep(REST).await;
            continue;
        };
        let verb = match outcome {
            AccessOutcome::Written(_) => "writes",
            AccessOutcome::Rejected => "loses a compare-and-set of",
            _ => "may have written",
        };
        history
            .note(None, format_args!("client {writer} {verb} znode version {version} at {zxid:x}"));
    }
    while client.read().await.is_none() {
        sleep(REST).await;
    }
    Ok(())
}

fn client(seed: u64, history: &RunHistory) -> ZnodeClient {
    let options = ZnodeOptions {
        servers: (0..NODES).map(|node| format!("{}:{ZOOKEEPER_PORT}", name(node))).collect(),
        security: Security::default(),
        session_timeout_ms: 4_000,
        max_pause_ms: 200,
        history: history.znodes(),
    };
    ZnodeClient::new(options, Rng::new(seed))
}
