//! Whose data directory this is: `meta.properties`, the lock, and new ids.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::path::Path;

use milena_protocol::ids::{NodeId, Uuid};
use rustix::fs::FlockOperation;

use crate::disk::Disk;
use crate::disk::checkpoint::{self, DurabilityLevel};
use crate::environment::file_witness::without_guard;
use crate::error::OpenDirectoryError;

const META: &str = "meta.properties";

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
        let path = root.join(META);
        let io = |error| OpenDirectoryError::Io { path: path.clone(), error };
        let text = match std::fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            Err(error) => return Err(io(error)),
        };
        let properties: BTreeMap<&str, &str> = without_guard(&text)
            .lines()
            .filter(|line| !line.starts_with('#'))
            .filter_map(|line| line.split_once('='))
            .map(|(key, value)| (key.trim(), value.trim()))
            .collect();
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
        if !is_complete {
            let mut text = format!("version=1\nnode.id={node_id}\ndirectory.id={directory_id}\n");
            if let Some(cluster_id) = &cluster_id {
                text.push_str(&format!("cluster.id={cluster_id}\n"));
            }
            checkpoint::replace_atomically(
                disk,
                &path,
                text.as_bytes(),
                DurabilityLevel::PowerLoss,
            )
            .map_err(io)?;
        }
        Ok(Self { cluster_id, directory_id })
    }
}

pub(super) fn lock(root: &Path) -> Result<File, OpenDirectoryError> {
    let path = root.join(".lock");
    let open = File::options().create(true).truncate(false).write(true).open(&path);
    let file = open.map_err(|error| OpenDirectoryError::Io { path: path.clone(), error })?;
    match rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(file),
        Err(rustix::io::Errno::WOULDBLOCK) => {
            Err(OpenDirectoryError::InUse { path: root.to_owned() })
        }
        Err(error) => Err(OpenDirectoryError::Io { path, error: error.into() }),
    }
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
