//! The resources that a node acquires first: its id, its ports, its directories, and the state left
//! by the previous run.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

use milena_cluster::configs::broker_keys;
use milena_cluster::controller::brokers::BrokerRegistration;
use milena_protocol::ids::{BrokerEpoch, NodeId, Uuid};
use milena_runtime::config::Config;
use milena_runtime::limits::memory_plan::{self, MemoryPart};
use milena_runtime::request::ListenerScope;
use milena_runtime::system::descriptors::DescriptorAllocation;
use milena_runtime::system::entropy::{new_uuid, uuid_of};
use milena_runtime::system::environment::{NodeEnvironment, ThreadingMode};
use milena_storage::{
    DirectoryOptions, FailureScope, LogDirectory, OpenDirectoryError, StorageFailure, WriteOptions,
    restore_identity,
};

use super::directory_check::check_directory;
use super::error::StartError;
use super::metadata_location::point_to_metadata;
use super::ports::endpoints;
use crate::network::listener::BoundListener;

/// The id of a new node for which none is configured.
const DEFAULT_NODE_ID: NodeId = NodeId(1);
/// The files that the metadata log may keep open in a directory of its own.
const METADATA_DESCRIPTORS: usize = 8;

pub(super) struct NodeResources {
    pub(super) node_id: NodeId,
    pub(super) cluster_id: String,
    pub(super) bound: Vec<BoundListener>,
    pub(super) directories: Vec<Arc<LogDirectory>>,
    /// The directories of `log.dirs` that could not be opened. The node runs without them.
    pub(super) unusable_directories: Vec<StorageFailure>,
    /// The directory of the metadata log, which need not be one of `directories`.
    pub(super) metadata_directory: Arc<LogDirectory>,
}

impl NodeResources {
    /// Determines the node's id and opens its directories.
    pub(super) fn open(
        config: &mut Config,
        bound: Vec<BoundListener>,
        environment: &NodeEnvironment,
    ) -> Result<Self, StartError> {
        let node_id = config.node_id.unwrap_or_else(|| known_node_id(config));
        config.settle_node_id(node_id);
        let cluster_id = config.cluster_id.clone().or_else(|| known_property(config, "cluster.id"));
        let cluster_id = cluster_id.unwrap_or_else(|| new_cluster_id(config));
        config.cluster_id = Some(cluster_id.clone());
        let open_separate = || {
            let mut options = directory_options(node_id, &cluster_id, environment);
            options.descriptor_budget = METADATA_DESCRIPTORS;
            open_directory(&config.metadata_location, options, environment)
                .map_err(StartError::Directory)
        };
        // A new node's ids go there first, because a start after a crash reads them from there.
        let is_new_and_separate = config.log_dirs.iter().all(|path| {
            *path != config.metadata_location && read_property(path, "cluster.id").is_none()
        });
        let separate = is_new_and_separate.then(open_separate).transpose()?;
        let (directories, unusable_directories) =
            open_directories(config, node_id, &cluster_id, environment)?;
        let shared = directories.iter().find(|it| it.path() == config.metadata_location);
        let metadata_directory = shared.cloned().or(separate).map_or_else(open_separate, Ok)?;
        Ok(Self {
            node_id,
            cluster_id,
            bound,
            directories,
            unusable_directories,
            metadata_directory,
        })
    }

    /// Returns the directory of the metadata log if it holds nothing else.
    pub(super) fn separate_metadata_directory(&self) -> Option<&Arc<LogDirectory>> {
        let is_shared = self.directories.iter().any(|it| Arc::ptr_eq(it, &self.metadata_directory));
        (!is_shared).then_some(&self.metadata_directory)
    }

    /// Records in a separate directory that it has a metadata log, so that its loss is noticed. In
    /// a data directory, the broker's epoch shows that.
    pub(super) fn note_metadata(&self) -> Result<(), StartError> {
        let Some(directory) = self.separate_metadata_directory() else { return Ok(()) };
        self.directories.iter().for_each(|it| point_to_metadata(it, directory.path()));
        directory.persist_broker_epoch(BrokerEpoch(0)).map_err(|error| {
            let (path, error) = (directory.path().to_owned(), io::Error::other(error));
            StartError::Directory(OpenDirectoryError::Io { path, error })
        })
    }

    /// Builds the registration for this run of the broker. `registered_as` is the incarnation id of
    /// a registration that the cluster has already made for this run.
    pub(super) fn registration(
        &self,
        config: &Config,
        registered_as: Option<Uuid>,
    ) -> BrokerRegistration {
        let unconfirmed = || unconfirmed_incarnation(&self.directories);
        BrokerRegistration {
            id: self.node_id,
            incarnation_id: registered_as.or_else(unconfirmed).unwrap_or_else(new_uuid),
            previous_epoch: previous_epoch(&self.directories),
            endpoints: endpoints(config, &self.bound, |scope| scope != ListenerScope::Controllers),
            rack: config.get(broker_keys::BROKER_RACK).map(Into::into),
            log_dirs: self.directories.iter().map(|directory| directory.id()).collect(),
        }
    }
}

/// Restores damaged `meta.properties` files, before the node takes its ids from them.
pub(super) fn restore_identities(config: &Config, environment: &NodeEnvironment) {
    let configured = (config.node_id, config.cluster_id.as_deref());
    for path in config.log_dirs.iter().chain([&config.metadata_log_dir]) {
        if restore_identity(&*environment.disk, path, configured) {
            warn!(
                path = %path.display(),
                "meta.properties was missing or changed, and is restored from milena-identity"
            );
        }
    }
}

/// A value in `meta.properties` beside the metadata log. After that disk was replaced, the other
/// directories still have the node id; the node has to find its cluster again.
pub(super) fn known_property(config: &Config, key: &str) -> Option<String> {
    let mut others = config.log_dirs.iter().filter(|_| key == "node.id");
    read_property(&config.metadata_location, key)
        .or_else(|| others.find_map(|directory| read_property(directory, key)))
}

fn read_property(directory: &Path, key: &str) -> Option<String> {
    let mut bytes = milena_auth::text::read_bytes(directory.join("meta.properties")).ok()?;
    // A power cut can leave zeros in place of the lines that fast writes append.
    bytes.retain(|byte| *byte != 0);
    let text = milena_auth::text::decode(&bytes).ok()?;
    text.lines()
        .filter_map(|line| line.split_once('='))
        .find(|(name, _)| name.trim() == key)
        .map(|(_, value)| value.trim().to_owned())
}

/// The node id that the data directory was created with, else the default.
pub(super) fn known_node_id(config: &Config) -> NodeId {
    known_property(config, "node.id").and_then(|id| id.parse().ok()).map_or(DEFAULT_NODE_ID, NodeId)
}

/// Generates an id for a new cluster. Nodes with the same `controller.quorum.voters` derive the
/// same id from them, without communicating.
fn new_cluster_id(config: &Config) -> String {
    let voters = &config.quorum.voters;
    if voters.len() < 2 {
        return new_uuid().to_string();
    }
    let sorted: BTreeSet<String> =
        voters.iter().map(|voter| format!("{}@{}", voter.id, voter.endpoint)).collect();
    uuid_of(&sorted.into_iter().collect::<Vec<_>>().join(",")).to_string()
}

/// Returns the directories that were opened, and the failures of the others.
fn open_directories(
    config: &Config,
    node_id: NodeId,
    cluster_id: &str,
    environment: &NodeEnvironment,
) -> Result<(Vec<Arc<LogDirectory>>, Vec<StorageFailure>), StartError> {
    let count = config.log_dirs.len().max(1);
    let open = |path: &std::path::PathBuf| {
        let mut options = directory_options(node_id, cluster_id, environment);
        // The number of logs is not known yet, so logs get the most that they may ever have.
        options.descriptor_budget = DescriptorAllocation::with_logs(usize::MAX).logs / count;
        options.page_table_bytes = memory_plan::MemoryPart::PageTables.bytes();
        options.writes = environment.writes;
        options.writes.buffer_bytes = write_buffer_bytes(config) / count;
        options.writes.journal_bytes =
            journal_bytes(options.writes, MemoryPart::SyncJournals.bytes() / count);
        open_directory(path, options, environment)
    };
    let (mut directories, mut unusable) = (Vec::new(), Vec::new());
    for path in &config.log_dirs {
        let is_last_chance = directories.is_empty() && config.log_dirs.last() == Some(path);
        match open(path) {
            Ok(directory) => directories.push(directory),
            // A directory that is in use or belongs to another node is a mistake in the settings.
            Err(error @ (OpenDirectoryError::Io { .. } | OpenDirectoryError::Malformed { .. }))
                if *path != config.metadata_location && !is_last_chance =>
            {
                unusable.push(StorageFailure {
                    scope: FailureScope::Directory,
                    path: path.clone(),
                    operation: "open the directory",
                    cause: error.to_string(),
                });
            }
            Err(error) => return Err(StartError::Directory(error)),
        }
    }
    Ok((directories, unusable))
}

fn directory_options(
    node_id: NodeId,
    cluster_id: &str,
    environment: &NodeEnvironment,
) -> DirectoryOptions {
    DirectoryOptions {
        cluster_id: Some(cluster_id.to_owned()),
        runs_threads: environment.threads == ThreadingMode::Own,
        ..DirectoryOptions::new(node_id)
    }
}

/// The size of all write buffers together.
fn write_buffer_bytes(config: &Config) -> usize {
    let configured = config.get(broker_keys::MILENA_LOG_WRITE_BUFFER_BYTES);
    usize::try_from(configured).unwrap_or(usize::MAX).min(MemoryPart::WriteBuffer.bytes())
}

/// The size of a sync journal whose entries must fit into `memory_bytes`.
fn journal_bytes(writes: WriteOptions, memory_bytes: usize) -> usize {
    writes.journal_bytes.min((memory_bytes >> 20).max(1) << 20)
}

fn open_directory(
    path: &Path,
    options: DirectoryOptions,
    environment: &NodeEnvironment,
) -> Result<Arc<LogDirectory>, OpenDirectoryError> {
    check_directory(path)?;
    let directory = LogDirectory::open(path, options, environment.disk.clone())?;
    for name in directory.quarantined() {
        let path = path.display();
        if name.ends_with("-stray") {
            warn!(%path, name, "a log belongs to no topic; delete it unless you need its records");
        } else {
            warn!(%path, name, "ignoring an unknown entry in the data directory");
        }
    }
    if directory.has_lost_buffer() {
        error!(
            path = %path.display(),
            "the write buffer of the previous process is missing or damaged, so the newest records \
             may be lost; other replicas restore them, or `milena cluster health` reports the loss"
        );
    }
    if directory.has_damaged_journal() {
        error!(
            path = %path.display(),
            "the sync journal of the previous process is missing or damaged; if that has lost \
             records, other replicas restore them, or `milena cluster health` reports the loss"
        );
    }
    // Elsewhere it is never known, and an operator cannot change that.
    if milena_runtime::system::platform::IS_LINUX && !directory.is_kernel_known() {
        warn!(
            path = %path.display(),
            "cannot distinguish a kill from a reboot, so a start after a kill counts as one after \
             a power failure; let the node read /proc/sys and /sys (systemd: ProcSubset=all), and \
             before Linux 6.8 keep its data on ext4, XFS or Btrfs"
        );
    }
    Ok(Arc::new(directory))
}

/// Returns the incarnation id of a run that requested a registration and exited before the
/// response, provided that none of its records is lost. This run then takes over the registration
/// (`docs/decisions/0005`).
fn unconfirmed_incarnation(directories: &[Arc<LogDirectory>]) -> Option<Uuid> {
    let mut known = directories.iter().map(|directory| directory.unconfirmed_incarnation());
    let first = known.next().flatten()?;
    known.all(|other| other == Some(first)).then_some(first)
}

/// The broker epoch of the run before this one. It is marked as lossy if one directory has lost
/// records or was not part of that run, and unknown if a later registration may exist.
fn previous_epoch(directories: &[Arc<LogDirectory>]) -> Option<BrokerEpoch> {
    let witnesses = || directories.iter().filter_map(|directory| directory.previous_witness());
    let latest = witnesses().map(|witness| witness.broker_epoch).max()?;
    let is_lossless = directories.iter().all(|directory| directory.has_kept_records())
        && witnesses().all(|witness| witness.broker_epoch == latest);
    if is_lossless {
        return Some(latest);
    }
    let is_registering = witnesses().any(|witness| witness.incarnation_id.is_some());
    (!is_registering).then(|| BrokerRegistration::lossy_epoch(latest))
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn the_write_buffers_take_at_most_a_32nd_of_the_memory() {
        let setting = format!("milena.log.write.buffer.bytes={}", i64::MAX);
        let config = Config::from_settings(&[setting]).unwrap();
        assert_eq!(write_buffer_bytes(&config), MemoryPart::WriteBuffer.bytes());
    }

    #[test]
    fn a_sync_journal_has_whole_mebibytes_and_fits_into_its_memory() {
        let size = |memory_bytes| journal_bytes(WriteOptions::default(), memory_bytes);
        assert_eq!(size((32 << 20) / 3), 10 << 20);
        assert_eq!(size(usize::MAX), WriteOptions::default().journal_bytes);
    }
}
