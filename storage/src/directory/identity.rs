//! Whose data directory this is: `meta.properties`, the lock, and new ids.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::path::{Path, PathBuf};

use milena_protocol::ids::{NodeId, Uuid};
use rustix::fs::{FlockOperation, fcntl_lock, flock};
use rustix::io::Errno;

use crate::disk::Disk;
use crate::disk::checkpoint::{DurabilityLevel, replace_atomically};
use crate::disk::state_file::{is_same_id, keep_damaged};
use crate::error::OpenDirectoryError;
use crate::meta_guards::{META, is_guard_version, update_guards, with_lock, without_guards};
use crate::state_files::{self, StateFile};

/// The ids again, with a checksum. `meta.properties` is Kafka's and has none.
const COPY: StateFile = state_files::IDENTITY;
const ID_KEYS: [&str; 3] = ["node.id", "directory.id", "cluster.id"];

/// The content of `meta.properties`.
pub(super) struct MetaProperties {
    pub(super) cluster_id: Option<String>,
    pub(super) directory_id: Uuid,
}

impl MetaProperties {
    pub(super) fn open(
        root: &Path,
        node_id: NodeId,
        expected_cluster: Option<&str>,
        disk: &dyn Disk,
    ) -> Result<Self, OpenDirectoryError> {
        let copy = restore(disk, root, (Some(node_id), expected_cluster));
        let path = root.join(META);
        let io = |error| OpenDirectoryError::Io { path: path.clone(), error };
        let text = match std::fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            Err(error) => return Err(io(error)),
        };
        let properties = parse(&text);
        if properties.get("version").is_some_and(|version| *version != "1") {
            let reason = "only version 1 is supported".to_owned();
            return Err(OpenDirectoryError::Malformed { path, reason });
        }
        let node_id = node_id.to_string();
        let foreign = |key, found: &str, expected: &str| OpenDirectoryError::Foreign {
            path: root.to_owned(),
            key,
            found: found.to_owned(),
            expected: expected.to_owned(),
        };
        if let Some(found) = properties.get("node.id").filter(|found| **found != node_id) {
            return Err(foreign("node.id", found, &node_id));
        }
        let found = properties.get("cluster.id").copied();
        if let (Some(found), Some(expected)) = (found, expected_cluster)
            && found != expected
        {
            return Err(foreign("cluster.id", found, expected));
        }
        let cluster_id = expected_cluster.or(found).map(str::to_owned);
        let directory_id = match properties.get("directory.id") {
            None => new_uuid(),
            Some(text) => Uuid::parse(text).ok_or_else(|| OpenDirectoryError::Malformed {
                path: path.clone(),
                reason: format!("directory.id {text} is not a valid id"),
            })?,
        };
        let keys: BTreeSet<&str> = properties.keys().copied().collect();
        let is_complete = ["version", "node.id", "directory.id"].iter().all(|k| keys.contains(k))
            && (cluster_id.is_none() || keys.contains("cluster.id"));
        let mut ids = format!("node.id={node_id}\ndirectory.id={directory_id}\n");
        ids.extend(cluster_id.iter().map(|id| format!("cluster.id={id}\n")));
        if !is_complete {
            write(disk, root, &ids).map_err(io)?;
        }
        if copy.as_ref() != Some(&ids) {
            // On a full disk, the next start tries again.
            let _ = COPY.replace(disk, root, &ids);
        }
        Ok(Self { cluster_id, directory_id })
    }
}

/// A data directory that no node uses, and that is locked without being recovered.
#[derive(Debug)]
pub struct StoppedDirectory {
    root: PathBuf,
    /// The content of `meta.properties`.
    text: String,
    cluster_id: String,
    _lock: File,
}

impl StoppedDirectory {
    /// Locks a directory, and reads its ids.
    ///
    /// # Errors
    /// When a node uses it, or it belongs to no cluster.
    pub fn lock(root: &Path) -> Result<Self, OpenDirectoryError> {
        let path = root.join(META);
        let text = std::fs::read_to_string(&path)
            .map_err(|error| OpenDirectoryError::Io { path: path.clone(), error })?;
        let Some(cluster_id) = parse(&text).get("cluster.id").map(|id| (*id).to_owned()) else {
            let reason = "it has no cluster.id".to_owned();
            return Err(OpenDirectoryError::Malformed { path, reason });
        };
        Ok(Self { _lock: lock(root)?, root: root.to_owned(), text, cluster_id })
    }

    /// The id of the cluster that it belongs to.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// Gives the directory to another cluster, durably.
    ///
    /// # Errors
    /// When a write fails. The call can then be repeated.
    pub fn set_cluster_id(self, disk: &dyn Disk, cluster_id: &str) -> io::Result<()> {
        let changed = |text: &str| -> String {
            let is_id = |line: &str| line.split('=').next().map(str::trim) == Some("cluster.id");
            let id = format!("cluster.id={cluster_id}\n");
            let lines = text.split_inclusive('\n');
            lines.map(|line| if is_id(line) { id.as_str() } else { line }).collect()
        };
        // The copy comes first, because a start restores `meta.properties` from it.
        if let Some(copy) = read_copy(disk, &self.root) {
            COPY.replace(disk, &self.root, &changed(&copy))?;
        }
        let (path, text) = (self.root.join(META), changed(&self.text));
        replace_atomically(disk, &path, text.as_bytes(), DurabilityLevel::PowerLoss)
    }
}

fn parse(text: &str) -> BTreeMap<&str, &str> {
    let lines = without_guards(text).lines().filter(|line| !line.starts_with('#'));
    let pairs = lines.filter_map(|line| line.split_once('='));
    pairs.map(|(key, value)| (key.trim(), value.trim())).collect()
}

fn write(disk: &dyn Disk, root: &Path, ids: &str) -> io::Result<()> {
    let text = with_lock(&format!("version=1\n{ids}"));
    replace_atomically(disk, &root.join(META), text.as_bytes(), DurabilityLevel::PowerLoss)
}

/// Restores a missing or damaged `meta.properties` of a data directory from its copy, unless the
/// configured node id or cluster id is another one. Call it before the file is read. Returns
/// whether the file was restored; any error recurs when the directory is opened.
pub fn restore_identity(
    disk: &dyn Disk,
    root: &Path,
    configured: (Option<NodeId>, Option<&str>),
) -> bool {
    let is_needed = || read_copy(disk, root).filter(|copy| is_damaged(root, copy, configured));
    // The lock is only taken if there is something to do.
    let Some(_lock) = is_needed().and_then(|_| lock(root).ok()) else { return false };
    restore(disk, root, configured);
    is_needed().is_none()
}

/// Does the same under the directory's lock, and returns the copy.
fn restore(
    disk: &dyn Disk,
    root: &Path,
    configured: (Option<NodeId>, Option<&str>),
) -> Option<String> {
    let (copy, path) = (read_copy(disk, root)?, root.join(META));
    if is_damaged(root, &copy, configured) {
        std::fs::read(&path).iter().for_each(|bytes| drop(keep_damaged(disk, &path, bytes)));
        let _ = write(disk, root, &copy).and_then(|()| update_guards(disk, root, false));
    }
    Some(copy)
}

fn read_copy(disk: &dyn Disk, root: &Path) -> Option<String> {
    COPY.read(disk, root, |text| Some(text.to_owned())).ok()?
}

/// Whether `meta.properties` differs from its copy, and neither the settings nor another program
/// have given the directory a new identity.
fn is_damaged(root: &Path, copy: &str, (node, cluster): (Option<NodeId>, Option<&str>)) -> bool {
    let bytes = match std::fs::read(root.join(META)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return false,
        read => read.unwrap_or_default(),
    };
    let text = String::from_utf8_lossy(&bytes);
    let (found, copy) = (parse(&text), parse(copy));
    let differs = |key, value: Option<&str>| value.zip(copy.get(key)).is_some_and(|(a, b)| a != *b);
    let node = node.map(|id| id.to_string());
    let is_reconfigured = differs("node.id", node.as_deref()) || differs("cluster.id", cluster);
    let is_reformatted =
        found.get("directory.id").zip(copy.get("directory.id")).is_some_and(|(id, known)| {
            Uuid::parse(id).is_some() && !is_same_id(id.as_bytes(), known.as_bytes())
        });
    let is_restorable = match found.get("version").copied() {
        Some("1") => {
            ID_KEYS.iter().any(|key| copy.contains_key(key) && found.get(key) != copy.get(key))
                || std::str::from_utf8(&bytes).is_err()
        }
        // Any other version may be that of a later release.
        version => version.is_none_or(is_guard_version),
    };
    is_restorable && !is_reconfigured && !is_reformatted
}

/// Locks a directory until the file is closed: with `flock` against other nodes, also in this
/// process, and with `fcntl` against Apache Kafka. Neither kind of lock sees the other.
pub(super) fn lock(root: &Path) -> Result<File, OpenDirectoryError> {
    let path = root.join(".lock");
    let open = File::options().create(true).truncate(false).read(true).write(true).open(&path);
    let file = open.map_err(|error| OpenDirectoryError::Io { path: path.clone(), error })?;
    let exclusive = FlockOperation::NonBlockingLockExclusive;
    // Apache Kafka cannot run where this kind of lock is not supported.
    if let Err(Errno::AGAIN | Errno::ACCESS) = fcntl_lock(&file, exclusive) {
        return Err(OpenDirectoryError::InUse { path: root.to_owned() });
    }
    let locked = flock(&file, exclusive).or_else(|_| {
        // NFS and SMB have only one kind, so the first lock may be in the way.
        let _ = fcntl_lock(&file, FlockOperation::NonBlockingUnlock);
        flock(&file, exclusive)
    });
    match locked {
        Ok(()) => Ok(file),
        Err(Errno::WOULDBLOCK) => Err(OpenDirectoryError::InUse { path: root.to_owned() }),
        Err(error) => Err(OpenDirectoryError::Io { path, error: error.into() }),
    }
}

/// Whether a locked directory ignores case. Opening `.lock` again would release one of its locks.
pub(super) fn ignores_case(root: &Path) -> bool {
    root.join(".LOCK").exists()
}

/// Returns a number for a unique name or id; not for secrets. The entropy comes from the keys of
/// the standard hasher, which a simulation seeds.
pub(super) fn random() -> u128 {
    let keys = RandomState::new();
    (u128::from(keys.hash_one(0_u8)) << 64) | u128::from(keys.hash_one(1_u8))
}

pub(super) fn new_uuid() -> Uuid {
    loop {
        if let Some(id) = Uuid::from_random(random().to_be_bytes()) {
            return id;
        }
    }
}
