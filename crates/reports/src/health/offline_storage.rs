//! Data directories and logs that are offline.

use std::collections::BTreeMap;

use milena_protocol::ids::NodeId;
use milena_storage::{FailureScope, StorageFailure};
use serde::{Deserialize, Serialize};

use super::catalog::{OFFLINE_DIRECTORIES, OFFLINE_LOGS};
use super::finding::{AffectedItems, Finding};

/// The offline storage of one node: causes by path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OfflineStorage {
    /// Data directories.
    pub directories: BTreeMap<String, String>,
    /// Logs in directories that are online, by the file or directory that failed.
    pub logs: BTreeMap<String, String>,
}

impl FromIterator<StorageFailure> for OfflineStorage {
    fn from_iter<I: IntoIterator<Item = StorageFailure>>(failures: I) -> Self {
        let mut offline = Self::default();
        for StorageFailure { scope, path, operation, cause } in failures {
            let causes = match scope {
                FailureScope::Directory => &mut offline.directories,
                FailureScope::Log => &mut offline.logs,
            };
            causes.insert(path.display().to_string(), format!("{operation}: {cause}"));
        }
        offline
    }
}

#[derive(Debug, Default)]
pub(super) struct OfflineStorageCheck {
    /// Causes by node and path. Apache Kafka reports no cause.
    directories: BTreeMap<(NodeId, String), Option<String>>,
    logs: AffectedItems,
}

impl OfflineStorageCheck {
    pub(super) fn note_directory(&mut self, node: NodeId, path: &str) {
        self.directories.entry((node, path.to_owned())).or_default();
    }

    pub(super) fn note(
        &mut self,
        node: NodeId,
        offline: &OfflineStorage,
        may_describe_topic: impl Fn(&str) -> bool,
    ) {
        for (path, cause) in &offline.directories {
            let inside = cause.rsplit_once(path.as_str()).map_or("", |(_, inside)| inside);
            let cause = topic_in(inside).is_none_or(&may_describe_topic).then(|| cause.clone());
            self.directories.insert((node, path.clone()), cause);
        }
        for (path, cause) in &offline.logs {
            let is_visible = topic_in(path).is_none_or(&may_describe_topic);
            self.logs.add(is_visible.then(|| format!("{path} of node {node} ({cause})")));
        }
    }

    pub(super) fn findings(self) -> [Finding; 2] {
        let directories = self.directories.into_iter().map(|((node, path), cause)| {
            format!("{path} of node {node} ({})", cause.as_deref().unwrap_or("see the node's log"))
        });
        [
            Finding::new(&OFFLINE_DIRECTORIES, directories.collect()),
            self.logs.into_finding(&OFFLINE_LOGS),
        ]
    }
}

/// Extracts the topic from the last path component that is named like a log, `TOPIC-PARTITION`.
fn topic_in(path: &str) -> Option<&str> {
    path.rsplit(['/', ':']).find_map(|component| {
        let (topic, partition) = component.rsplit_once('-')?;
        partition.parse::<u32>().is_ok().then_some(topic)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_that_the_caller_may_not_describe_are_not_named() {
        let failure = |scope, path: &str, cause: &str| StorageFailure {
            scope,
            path: path.into(),
            operation: "read",
            cause: cause.to_owned(),
        };
        let offline = OfflineStorage::from_iter([
            failure(FailureScope::Directory, "/disk-1", "/disk-1/secret-0/0.log: I/O error"),
            failure(FailureScope::Directory, "/disk-2", "/disk-2/.lock: denied"),
            failure(FailureScope::Log, "/disk-3/secret-0/0.log", "truncated"),
            failure(FailureScope::Log, "/disk-3/public-0/0.log", "truncated"),
        ]);
        let mut check = OfflineStorageCheck::default();
        check.note(NodeId(2), &offline, |topic| topic == "public");
        check.note_directory(NodeId(2), "/disk-2");
        let [directories, logs] = check.findings();
        assert_eq!(
            directories.which,
            [
                "/disk-1 of node 2 (see the node's log)",
                "/disk-2 of node 2 (read: /disk-2/.lock: denied)"
            ]
        );
        assert_eq!(logs.which, ["/disk-3/public-0/0.log of node 2 (read: truncated)"]);
        assert_eq!(logs.count, 2);
    }
}
