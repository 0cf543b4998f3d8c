//! The machines and the store that an operator works with.

use std::fmt::Display;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use milena_tier::backup::RestorePlan;
use milena_tier::store::Store;

/// The file with which a node recognises a copy of its data directory.
const WRITER_FILE: &str = "bucket-writer";

/// A violation, or why a request has failed.
pub type Failure = Box<dyn std::error::Error>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreFault {
    /// Requests take up to this many milliseconds.
    Slow(u64),
    /// This share of the requests for partitions fails, in thousandths, and with `is_total` of the
    /// others too. A failed write may take effect, at once or later.
    Outage {
        per_mille: u64,
        is_total: bool,
    },
    RejectedDeletes,
    /// A bit flips in most objects with records on their way to the store.
    CorruptPuts,
}

/// What a copy of a node can find out about itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyKind {
    /// It is in another directory than its `bucket-writer` says.
    Files,
    /// A snapshot of the blocks, which only the token in the bucket reveals.
    Blocks,
    /// It ignores the token too, as release 0.3.0 does. Only the partitions reveal it.
    Unannounced,
}

impl CopyKind {
    /// Makes a copy of the files look like this kind.
    ///
    /// # Errors
    /// If its `bucket-writer` cannot be changed.
    pub fn imitate(self, root: &Path) -> Result<(), Failure> {
        let file = root.join(WRITER_FILE);
        if self == Self::Files || !file.exists() {
            return Ok(());
        }
        let mut identity: serde_json::Value = serde_json::from_slice(&std::fs::read(&file)?)?;
        identity["path"] = root.canonicalize()?.display().to_string().into();
        identity["inode"] = root.metadata()?.ino().into();
        identity["created_at"] = serde_json::Value::Null;
        Ok(std::fs::write(file, identity.to_string())?)
    }
}

/// The wall clock of the nodes, and the log of a run.
#[derive(Clone)]
pub struct Transcript {
    /// Returns the milliseconds since the Unix epoch.
    pub now: fn() -> i64,
    pub write: Rc<dyn Fn(String)>,
}

impl Transcript {
    pub(super) fn note(&self, line: impl Display) {
        (self.write)(line.to_string());
    }
}

/// Machines that start their node again whenever it has ended, and a bucket. Nodes are numbered
/// from 0, and the first is also the controller. Faults end by themselves.
pub trait Site {
    /// The time in which a change of the metadata reaches every running broker.
    const PROPAGATION: Duration;
    /// Whether it can start a [`CopyKind::Unannounced`].
    const HIDES_TOKENS: bool;

    /// The address of the first node.
    fn bootstrap(&self) -> String;

    /// Starts a node on an empty data directory.
    fn start_new(&mut self, node: usize) -> Result<(), Failure>;

    fn kill(&mut self, node: usize, downtime: Duration);

    /// Sends SIGTERM.
    fn stop(&mut self, node: usize);

    /// Kills a node. Its next process sees an empty store instead of the bucket for this long.
    fn restart_unmounted(&mut self, node: usize, duration: Duration);

    /// Kills all nodes, and starts none of them again.
    fn destroy_cluster(&mut self);

    /// Starts a copy of the first node's data directory on another machine, and returns its
    /// address. The node is stopped for the copy, or else frozen as for a snapshot.
    fn start_copy(
        &mut self,
        stops_original: bool,
        kind: CopyKind,
    ) -> impl Future<Output = Result<String, Failure>>;

    fn destroy_copy(&mut self);

    fn inject(&mut self, fault: StoreFault, duration: Duration);

    /// Ends the faults of the store, and returns the time until it is mounted everywhere.
    fn heal(&mut self) -> Duration;

    /// The bucket without its faults.
    fn store(&self) -> Result<Arc<dyn Store>, Failure>;

    /// Runs `milena restore` for a new data directory.
    fn prepare_restore(&mut self) -> impl Future<Output = Result<RestorePlan, Failure>>;

    /// Starts the first node on that directory.
    fn start_restored(&mut self) -> Result<(), Failure>;
}
