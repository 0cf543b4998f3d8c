//! Tracks how far a share partition knows the keys and delivery times of its records.

use milena_cluster::time::ClockReading;
use milena_protocol::ids::{Offset, Timestamp};

/// The number of blocked records at which a scan stops.
pub const MAX_LOOK_AHEAD: i64 = 100_000;

#[derive(Clone, Debug, Default)]
pub(super) struct ScanProgress {
    /// All unfinished records before this offset are scanned.
    pub(super) end: Offset,
    /// How often the scan has started again.
    pub(super) generation: u64,
    pub(super) look_ahead: i64,
    /// The scan waits until this write or a later one has succeeded. It would otherwise pass over
    /// a record at its delivery limit, which looks finished before that is stored.
    pub(super) awaited_write: Option<u64>,
    /// The last reading of the wall clock.
    pub(super) clock: ClockReading,
    /// The latest delivery time that an available or blocked record can have.
    pub(super) latest_due: Option<Timestamp>,
}
