//! A node's environment: a disk, threads, and a way to exit the process. Simulations replace it.

use std::fmt;
use std::sync::Arc;

use milena_storage::{Disk, RealDisk, WriteOptions};

use super::watched_disk::WatchedDisk;
use super::{blocking, log_output};

/// Where work runs that must not wait for tasks of the runtime.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ThreadingMode {
    /// On threads of its own: the controller, publishing of metadata, and maintenance of
    /// directories.
    Own,
    /// In tasks of the runtime, so that a node is one thread and follows the runtime's clock.
    None,
}

/// The environment in which a node runs.
#[derive(Clone)]
pub struct NodeEnvironment {
    /// The disk that holds its directories.
    pub disk: Arc<dyn Disk>,
    /// The sizes and thresholds of fast writes. The buffer's size comes from the settings instead.
    pub writes: WriteOptions,
    /// Whether it starts threads.
    pub threads: ThreadingMode,
    /// Exits the process when the disk no longer matches the node's state.
    pub end: Arc<dyn Fn() + Send + Sync>,
}

impl fmt::Debug for NodeEnvironment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { disk, threads, .. } = self;
        f.debug_struct("NodeEnvironment").field("disk", disk).field("threads", threads).finish()
    }
}

impl NodeEnvironment {
    /// Returns the real operating system environment.
    pub fn real() -> Self {
        milena_storage::release_maps_with(|map| {
            if !blocking::may_block() {
                drop(blocking::spawn(move || drop(map)));
            }
        });
        Self {
            disk: Arc::new(WatchedDisk(RealDisk)),
            writes: WriteOptions::default(),
            threads: ThreadingMode::Own,
            // A failed disk is not a bug, so no core dump.
            end: Arc::new(|| {
                log_output::flush();
                std::process::exit(1)
            }),
        }
    }
}
