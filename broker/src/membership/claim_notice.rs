//! `claimed`, a file next to the metadata log of a node that has created a cluster although another
//! one counts it as a voter. The next start joins that cluster if this one holds nothing, and fails
//! otherwise.
//!
//! | key | meaning |
//! | --- | --- |
//! | `cluster.id` | the cluster that claims the node |
//! | `node.id` | the node's id in that cluster |
//! | `server` | the HOST:PORT of one of its members |

use std::path::Path;
use std::{fs, io};

use milena_cluster::configs::broker_keys;
use milena_cluster::identity::ClusterClaim;
use milena_protocol::ids::NodeId;
use milena_runtime::config::Config;
use milena_runtime::system::blocking_calls::{check_may_block, off_worker};
use milena_storage::state_files::{self, CLAIM_NOTICE, FileScope};

use super::property_file;
use crate::controller::StoredPeers;
use crate::controller::metadata_log::DIRECTORY;

/// Reads the claim in a directory, if there is one.
pub(super) fn read(directory: &Path) -> io::Result<Option<ClusterClaim>> {
    let advice = "delete it: a cluster that still claims this node writes it again";
    property_file::read(directory, (CLAIM_NOTICE, advice), |text| {
        let value = |key: &str| property_file::value(text, key);
        Some(ClusterClaim {
            cluster_id: value("cluster.id")?.to_owned(),
            node: NodeId(value("node.id")?.parse().ok()?),
            server: value("server")?.to_owned(),
        })
    })
}

/// Writes a claim to a directory, durably.
pub fn write(directory: &Path, claim: &ClusterClaim) -> io::Result<()> {
    let ClusterClaim { cluster_id, node, server } = claim;
    let text = format!("cluster.id={cluster_id}\nnode.id={node}\nserver={server}\n");
    property_file::replace(directory, CLAIM_NOTICE, &text)
}

pub(super) fn remove(directory: &Path) -> io::Result<()> {
    property_file::remove(directory, CLAIM_NOTICE)
}

/// Deletes the cluster that this node has created, unless clients have stored anything in it.
/// Returns whether it did. The notice stays, so the next start completes an interrupted deletion.
pub(super) fn discard_unused_cluster(config: &Config) -> io::Result<bool> {
    off_worker(|| {
        let mut entries = Vec::new();
        let mut roots = config.log_dirs.clone();
        roots.push(config.metadata_location.clone());
        roots.sort();
        roots.dedup();
        for root in roots.iter().filter(|root| root.exists()) {
            for entry in fs::read_dir(root)? {
                entries.push(entry?.path());
            }
        }
        if has_client_metadata(config) || entries.iter().any(|path| holds_records(path)) {
            return Ok(false);
        }
        entries.iter().try_for_each(|path| discard(path))?;
        for root in roots.iter().filter(|root| root.exists()) {
            fs::File::open(root)?.sync_all()?;
        }
        Ok(true)
    })
}

fn has_client_metadata(config: &Config) -> bool {
    let image = StoredPeers::read(&config.metadata_location).image;
    let has_initial_users =
        !config.initial_users.is_empty() || config.get(broker_keys::INITIAL_USERS_FILE).is_some();
    image.topics().next().is_some()
        || !image.acls().is_empty()
        || image.quotas().next().is_some()
        || !has_initial_users && image.credentials().next().is_some()
}

fn name_of(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

/// Whether an entry of a data directory is a partition's log, or the plan to restore some.
fn holds_records(path: &Path) -> bool {
    check_may_block("inspecting a data directory");
    let name = name_of(path);
    name == state_files::RESTORE_PLAN.name
        || name != DIRECTORY && name.contains('-') && path.is_dir()
}

/// Deletes an entry of a data directory if a node has written it.
fn discard(path: &Path) -> io::Result<()> {
    check_may_block("discarding an unused cluster");
    let name = name_of(path);
    let is_state = state_files::ALL
        .iter()
        .any(|file| file.scope == FileScope::DataDirectory && file.name == name);
    if name == DIRECTORY {
        fs::remove_dir_all(path)
    } else if is_state && name != CLAIM_NOTICE.name
        || name == "meta.properties"
        || name.ends_with("-offset-checkpoint")
    {
        fs::remove_file(path)
    } else {
        Ok(())
    }
}
