//! How long the disk of a simulated node takes, in virtual time.

use std::time::Duration;

use milena_runtime::system::simulated_waits::DiskWork;

/// The extension of a metadata directory that is on a disk of its own, which is always fast.
pub(crate) const METADATA_DISK: &str = "metadata";
/// Longer than a tick, so that a hang is older than all work that waits for it.
const HANG_MARGIN: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DiskSpeed {
    #[default]
    Normal,
    /// Each sync takes this many milliseconds.
    SlowSyncs(u64),
    /// Appends and syncs wait until the speed changes.
    Hung,
    /// The node measures a hang although its disk works, so that any verdict is wrong.
    SeemsHung,
}

impl DiskSpeed {
    /// Returns how long work takes on a disk that has had this speed for `age`.
    pub(crate) fn duration(self, work: DiskWork, age: Duration) -> Duration {
        match (self, work) {
            (Self::Hung, _) | (Self::SeemsHung, DiskWork::Check) => age + HANG_MARGIN,
            (Self::Normal | Self::SeemsHung, _) | (_, DiskWork::Append) => Duration::ZERO,
            (Self::SlowSyncs(millis), _) => Duration::from_millis(millis),
        }
    }
}
