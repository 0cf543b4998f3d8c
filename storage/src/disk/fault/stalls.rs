//! Latency, pauses and hangs, which block the thread that calls the disk.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use crate::disk::platform;

/// Only ends a test that hangs.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The calls that a stall affects. Each kind includes the earlier ones, and none includes reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskCalls {
    /// Syncs of files and directories.
    Syncs,
    /// All system calls that change something, as on a paused device.
    System,
    /// Also appends through a memory map, as on a frozen file system.
    All,
}

/// What a call changes.
#[derive(Clone, Copy)]
pub(super) enum CallTarget<'a> {
    Path(&'a Path),
    File(&'a File),
    /// An address in a mapped file.
    Address(usize),
}

impl CallTarget<'_> {
    fn is_below(self, directory: &Path) -> bool {
        let resolved = match self {
            Self::Path(path) => return path.starts_with(directory),
            Self::File(it) => platform::path_of(it),
            Self::Address(address) => platform::mapped_file(address),
        };
        resolved.zip(directory.canonicalize().ok()).is_some_and(|(path, it)| path.starts_with(it))
    }
}

/// How long a call waits, unless the stall is dropped first.
#[derive(Clone, Copy, Debug)]
pub(super) enum StallLength {
    Each(Duration),
    Until(Instant),
    Unlimited,
}

#[derive(Debug)]
struct Stall {
    directory: PathBuf,
    calls: DiskCalls,
    length: StallLength,
    state: Mutex<StallState>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct StallState {
    waiting: usize,
    is_over: bool,
}

impl Stall {
    fn block(&self) {
        let timeout = match self.length {
            StallLength::Each(latency) => latency,
            StallLength::Until(end) => end.saturating_duration_since(Instant::now()),
            StallLength::Unlimited => Duration::MAX,
        };
        let mut state = self.state.lock();
        state.waiting += 1;
        self.changed.notify_all();
        self.changed.wait_while_for(&mut state, |state| !state.is_over, timeout);
        state.waiting -= 1;
    }
}

/// The stalls of one disk.
#[derive(Debug, Default)]
pub(super) struct Stalls(Mutex<Vec<Arc<Stall>>>);

impl Stalls {
    pub(super) fn add(&self, directory: &Path, calls: DiskCalls, length: StallLength) -> DiskStall {
        let (directory, state, changed) = (directory.to_owned(), Mutex::default(), Condvar::new());
        let stall = Arc::new(Stall { directory, calls, length, state, changed });
        self.0.lock().push(Arc::clone(&stall));
        DiskStall(stall)
    }

    /// Blocks for each stall that affects a call. `kind` is the first that includes the call.
    pub(super) fn wait(&self, kind: DiskCalls, target: CallTarget<'_>) {
        let stalls = {
            let mut stalls = self.0.lock();
            stalls.retain(|stall| !stall.state.lock().is_over);
            stalls.clone()
        };
        for stall in stalls.iter().filter(|it| kind <= it.calls && target.is_below(&it.directory)) {
            stall.block();
        }
    }
}

/// A latency, pause or hang of a [`FaultDisk`](super::FaultDisk). Dropping it releases all calls.
#[derive(Debug)]
#[must_use]
pub struct DiskStall(Arc<Stall>);

impl DiskStall {
    /// Returns the number of threads that it blocks now.
    pub fn waiting(&self) -> usize {
        self.0.state.lock().waiting
    }

    /// Waits until it blocks at least `count` threads. Panics after a minute.
    pub fn wait_for(&self, count: usize) {
        let mut state = self.0.state.lock();
        self.0.changed.wait_while_for(&mut state, |state| state.waiting < count, TIMEOUT);
        assert!(state.waiting >= count, "{} of {count} calls reached the disk", state.waiting);
    }
}

impl Drop for DiskStall {
    fn drop(&mut self) {
        self.0.state.lock().is_over = true;
        self.0.changed.notify_all();
    }
}
