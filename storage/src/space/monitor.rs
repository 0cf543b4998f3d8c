//! The one owner of a data directory's free space. It measures the disk every second, and after a
//! write has found no space.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use std::{fmt, io};

use parking_lot::Mutex;

use super::reserve::Purpose;
use super::reserve_files::ReserveFile;
use super::runway::RunwayDemand;
use super::segment_limit::{MIN_SEGMENTS, SegmentLimit};
use super::state::{self, DirectorySpace, Measurement, Shortage, SpaceState, SpaceTracker};
use crate::disk::verified_writes::is_full;
use crate::disk::{BATCH_BYTES, Disk, OpenMode};
use crate::error::StorageError;

const PROBE_FILE: &str = "reserve-probe.tmp";
/// More than all reserve files have, so that removing them does not make room for records.
const MAX_PROBE_BYTES: u64 = 8 << 20;
/// The minimum time between two probes that appends cause.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

struct SpaceListener(Box<dyn Fn(&DirectorySpace) + Send + Sync>);

impl fmt::Debug for SpaceListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SpaceListener")
    }
}

#[derive(Debug)]
pub(crate) struct SpaceMonitor {
    disk: Arc<dyn Disk>,
    root: PathBuf,
    is_full: AtomicBool,
    /// 0 if the disk does not report its size.
    total_bytes: AtomicU64,
    /// The largest segment of a compacted log that this process has seen.
    compacted_segment_bytes: AtomicU64,
    /// What the coordinators may still use below their floor: the space of their reserve file.
    coordinator_bytes: AtomicU64,
    segment_limit: SegmentLimit,
    pub(crate) runways: RunwayDemand,
    /// Held during system calls, and while the listener runs.
    measuring: Mutex<Measuring>,
    current: Mutex<DirectorySpace>,
    listener: OnceLock<SpaceListener>,
}

#[derive(Debug)]
struct Measuring {
    tracker: SpaceTracker,
    probed_at: Option<Instant>,
}

impl SpaceMonitor {
    pub(crate) fn new(disk: Arc<dyn Disk>, root: PathBuf) -> Self {
        let tracker = SpaceTracker::new(BATCH_BYTES);
        let monitor = Self {
            disk,
            root,
            is_full: AtomicBool::new(false),
            total_bytes: AtomicU64::new(0),
            compacted_segment_bytes: AtomicU64::new(0),
            coordinator_bytes: AtomicU64::new(0),
            segment_limit: SegmentLimit::new(),
            runways: RunwayDemand::default(),
            measuring: Mutex::new(Measuring { tracker, probed_at: None }),
            current: Mutex::default(),
            listener: OnceLock::new(),
        };
        monitor.measure();
        monitor
    }

    /// Sets the listener, unless there is one.
    pub(crate) fn listen(&self, listener: impl Fn(&DirectorySpace) + Send + Sync + 'static) {
        self.listener.get_or_init(|| SpaceListener(Box::new(listener)));
    }

    pub(crate) fn current(&self) -> DirectorySpace {
        *self.current.lock()
    }

    #[inline]
    pub(crate) fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    fn is_rejecting_writes(&self) -> bool {
        self.is_full() && self.current().shortage == Some(Shortage::RejectedWrites)
    }

    fn total_bytes(&self) -> u64 {
        self.total_bytes.load(Ordering::Relaxed)
    }

    /// Measures the disk and updates the state. Blocks.
    pub(crate) fn measure(&self) -> DirectorySpace {
        self.update(&mut self.measuring.lock(), Duration::ZERO);
        self.current()
    }

    fn update(&self, Measuring { tracker, probed_at }: &mut Measuring, probe_interval: Duration) {
        // The directory's health reports a disk that has failed.
        let Ok(measured) = self.read_disk() else { return };
        let now = Instant::now();
        let accepts_writes = || {
            if probed_at.is_some_and(|at| now.saturating_duration_since(at) < probe_interval) {
                return false;
            }
            *probed_at = Some(now);
            let margin = measured.disk.map(|disk| state::margin_bytes(disk.total_bytes));
            self.probe(margin.unwrap_or(u64::MAX).min(MAX_PROBE_BYTES))
        };
        self.publish(tracker.update(measured, now, accepts_writes));
    }

    fn read_disk(&self) -> io::Result<Measurement> {
        let (disk, inodes) = (self.disk.space(&self.root)?, self.disk.inodes(&self.root)?);
        let total_bytes = disk.map_or(0, |disk| disk.total_bytes);
        if self.total_bytes.swap(total_bytes, Ordering::Relaxed) != total_bytes {
            self.segment_limit.update(total_bytes);
        }
        let available = |disk| Purpose::Records.available_bytes(disk, self.compaction_bytes());
        Ok(Measurement { disk, inodes, record_bytes: disk.map_or(u64::MAX, available) })
    }

    fn publish(&self, space: DirectorySpace) {
        let previous = std::mem::replace(&mut *self.current.lock(), space);
        if previous.state != space.state {
            self.is_full.store(space.state == SpaceState::Full, Ordering::Relaxed);
            self.listener.get().inspect(|SpaceListener(listener)| listener(&space));
        }
    }

    /// Returns false if the file system has no space for a new file of `bytes`. Nothing else shows
    /// a quota, or what copy-on-write has left.
    pub(crate) fn probe(&self, bytes: u64) -> bool {
        let path = self.root.join(PROBE_FILE);
        let file = self.disk.open(&path, OpenMode::Replace);
        let made = file.and_then(|file| self.disk.allocate(&file, 0, bytes));
        let _ = self.disk.remove_if_present(&path);
        !made.is_err_and(|error| is_full(&error))
    }

    /// Makes the directory full, because a write of `bytes` has found no space.
    #[cold]
    pub(crate) fn note_rejected_write(&self, bytes: u64) {
        let mut measuring = self.measuring.lock();
        let unknown = Measurement { disk: None, inodes: None, record_bytes: u64::MAX };
        self.publish(measuring.tracker.reject(bytes, self.read_disk().unwrap_or(unknown)));
    }

    /// Fails if the directory is too full for any batch of this purpose.
    #[inline]
    pub(crate) fn admit(&self, purpose: Purpose) -> Result<(), StorageError> {
        if self.is_full() { self.admit_while_full(purpose) } else { Ok(()) }
    }

    #[cold]
    fn admit_while_full(&self, purpose: Purpose) -> Result<(), StorageError> {
        if purpose != Purpose::Records && !self.is_rejecting_writes() {
            return Ok(());
        }
        self.update(&mut self.measuring.lock(), PROBE_INTERVAL);
        if purpose == Purpose::Records && self.is_full() { Err(StorageError::Full) } else { Ok(()) }
    }

    /// Returns the bytes that a purpose may use now. A disk that does not report its space has no
    /// limit, and fails the write instead.
    pub(crate) fn available_bytes(&self, purpose: Purpose) -> io::Result<u64> {
        let is_denied = match purpose {
            Purpose::Records => self.is_full(),
            // Floors protect nothing if the free space is not what the file system reports.
            Purpose::NewLog | Purpose::Coordinators | Purpose::Transactions => {
                self.is_rejecting_writes()
            }
            Purpose::Compaction | Purpose::OptionalMetadata => false,
            // btrfs reports freed space only after its next commit, which allocating forces.
            Purpose::Metadata | Purpose::Deletion => return Ok(u64::MAX),
        };
        if is_denied {
            return Ok(0);
        }
        let available = |disk| purpose.available_bytes(disk, self.compaction_bytes());
        Ok(self.disk.space(&self.root)?.map_or(u64::MAX, available))
    }

    /// Returns whether a purpose may use `bytes`, which the caller is about to allocate.
    pub(crate) fn claim(&self, purpose: Purpose, bytes: u64) -> io::Result<bool> {
        if self.available_bytes(purpose)? >= bytes {
            return Ok(true);
        }
        let kept = match purpose {
            Purpose::Coordinators => ReserveFile::size_bytes(self.total_bytes()) / 2,
            Purpose::Transactions => 0,
            _ => return Ok(false),
        };
        let take = |left: u64| left.checked_sub(bytes).filter(|left| *left >= kept);
        Ok(self.coordinator_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, take).is_ok())
    }

    /// Lets the coordinators use again what compaction has freed in a log of this purpose, even if
    /// another program keeps the free space below their floor.
    pub(crate) fn refund(&self, purpose: Purpose, bytes: u64) {
        if matches!(purpose, Purpose::Coordinators | Purpose::Transactions) {
            let most = ReserveFile::size_bytes(self.total_bytes());
            self.coordinator_bytes.fetch_add(bytes, Ordering::Relaxed);
            self.coordinator_bytes.fetch_min(most, Ordering::Relaxed);
        }
    }

    /// Returns whether the files of a new log of this purpose may be created.
    pub(crate) fn admits_new_log(&self, purpose: Purpose) -> io::Result<bool> {
        if !self.is_full() || purpose == Purpose::Metadata {
            return Ok(true);
        }
        let inodes = self.disk.inodes(&self.root)?;
        let has_inodes = inodes.is_none_or(|it| it.free > state::reserved_inodes(it) / 2);
        let purpose = if purpose == Purpose::Records { Purpose::NewLog } else { purpose };
        Ok(has_inodes && self.available_bytes(purpose)? > 0)
    }

    /// Runs a write of about `bytes`. If it finds no space, the directory is full, and the write is
    /// repeated with the reserve files of its purpose.
    #[inline]
    pub(crate) fn write_for<T>(
        &self,
        purpose: Purpose,
        bytes: u64,
        mut write: impl FnMut() -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        loop {
            match write() {
                Err(StorageError::Full) if self.fall_back(purpose, bytes) => {}
                result => return result,
            }
        }
    }

    /// Notes a failed write, and returns whether a reserve file was removed for it.
    #[cold]
    fn fall_back(&self, purpose: Purpose, bytes: u64) -> bool {
        self.note_rejected_write(bytes);
        let release = |file: ReserveFile| file.release(&*self.disk, &self.root);
        let freed = match purpose {
            Purpose::Coordinators | Purpose::Transactions => release(ReserveFile::Coordinators)
                .inspect(|bytes| self.coordinator_bytes.store(*bytes, Ordering::Relaxed)),
            // No topic can be deleted without the metadata log.
            Purpose::Metadata => {
                release(ReserveFile::Metadata).or_else(|| release(ReserveFile::Deletion))
            }
            Purpose::Deletion => release(ReserveFile::Deletion),
            Purpose::Records | Purpose::NewLog | Purpose::Compaction => None,
            Purpose::OptionalMetadata => None,
        };
        freed.is_some()
    }

    /// Recreates the reserve files, unless the directory is full. Blocks.
    pub(crate) fn replenish(&self) {
        if !self.is_full() {
            self.coordinator_bytes.store(0, Ordering::Relaxed);
            ReserveFile::replenish_all(&*self.disk, &self.root, self.total_bytes());
        }
    }

    /// The share of the reserve in which compaction writes a segment before it removes the old one.
    pub(crate) fn compaction_bytes(&self) -> u64 {
        self.compacted_segment_bytes.load(Ordering::Relaxed).min(self.total_bytes() / MIN_SEGMENTS)
    }

    /// Keeps enough space to compact a segment of this size.
    pub(crate) fn note_compacted_segment(&self, bytes: u64) {
        self.compacted_segment_bytes.fetch_max(bytes, Ordering::Relaxed);
    }

    /// Returns the size at which segments are rolled, whatever `segment.bytes` allows.
    #[inline]
    pub(crate) fn segment_limit_bytes(&self) -> u64 {
        self.segment_limit.bytes()
    }

    /// Notes the size of a log, by its number. That of a closed log is 0.
    pub(crate) fn note_log_size(&self, log: u64, bytes: u64) {
        self.segment_limit.note_log(log, bytes, self.total_bytes());
    }
}

/// The metadata's share of a directory's reserve, for the files beside the metadata log.
#[derive(Clone, Debug)]
pub struct MetadataReserve(pub(crate) Arc<SpaceMonitor>);

impl MetadataReserve {
    /// Runs a write that the node cannot do without, and repeats it with the reserve if it finds no
    /// space.
    pub fn write<T>(&self, mut write: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        loop {
            match write() {
                Err(error) if is_full(&error) && self.0.fall_back(Purpose::Metadata, 0) => {}
                result => return result,
            }
        }
    }
}
