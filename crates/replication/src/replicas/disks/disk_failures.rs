//! Data directories and logs that are offline. Each failure is logged once, when it happens.

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_protocol::partition::TopicIdPartition;
use milena_storage::{FailureScope, LogDirectory, StorageFailure};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The failures that the open data directories do not keep track of themselves.
#[derive(Debug, Default)]
pub(crate) struct DiskFailures {
    /// Directories of `log.dirs` that could not be opened at start.
    pub(crate) unusable_directories: Vec<StorageFailure>,
    /// Logs that could not be opened in a directory that works.
    pub(crate) unopened_logs: Mutex<BTreeMap<TopicIdPartition, StorageFailure>>,
    /// Notified when an open log goes offline on its own.
    pub(crate) log_failed: Arc<Notify>,
}

impl DiskFailures {
    /// Starts to log the failures of these directories.
    pub(crate) fn watch(directories: &[Arc<LogDirectory>]) -> Self {
        let failures = Self::default();
        for directory in directories {
            let log_failed = Arc::clone(&failures.log_failed);
            directory.on_failure(move |failure| {
                log_failure(failure);
                if failure.scope == FailureScope::Log {
                    log_failed.notify_one();
                }
            });
        }
        failures
    }
}

/// Writes the one ERROR line of a failure.
pub(crate) fn log_failure(failure: &StorageFailure) {
    let StorageFailure { scope, path, operation, cause } = failure;
    let path = path.display();
    match scope {
        FailureScope::Directory => error!(
            %path,
            operation,
            cause,
            "a data directory is offline, and other replicas take over its partitions; fix the \
             cause or replace the disk, then restart the node (docs/operate/disk-failures.md)"
        ),
        FailureScope::Log => error!(
            %path,
            operation,
            cause,
            "a log is offline, and another replica takes over its partition; if it stays offline, \
             fix the cause, then restart the node (docs/operate/disk-failures.md)"
        ),
    }
}
