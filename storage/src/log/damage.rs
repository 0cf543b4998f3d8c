//! Records that a log lost when it was opened.

use std::fmt;
use std::path::PathBuf;

use milena_protocol::ids::Offset;
use milena_protocol::record::run::Batches;

/// A log tail that could not be read, or does not continue the part before it.
///
/// Its bytes are kept beside the log, in files with the suffix `.quarantined`. Records in it may
/// have been acknowledged. Space that was never written does not count as damage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDamage {
    /// The segment file in which the damage starts.
    pub path: PathBuf,
    /// The byte position of the damage in that file.
    pub position: u64,
    /// The new log end offset.
    pub from: Offset,
    /// The end offset of the last intact batch that was discarded, or `from` if there was none.
    pub end: Offset,
    /// The number of later segments that were quarantined.
    pub later_segments: usize,
    /// Whether records of it may have been acknowledged. False for a batch that was being written
    /// when the process was killed.
    pub may_be_missed: bool,
}

impl LogDamage {
    /// Accounts for the intact batches in discarded bytes.
    pub(crate) fn observe(&mut self, bytes: &[u8]) {
        let whole = Batches::new(bytes).filter(|batch| batch.verify_crc().is_ok());
        self.end = whole.map(|batch| batch.next_offset()).fold(self.end, Offset::max);
    }
}

impl fmt::Display for LogDamage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { path, position, from, end, later_segments, .. } = self;
        write!(f, "{} cannot be read from byte {position} on: ", path.display())?;
        if end > from {
            write!(f, "offsets {from} to {end}")?;
        } else {
            write!(f, "the records from offset {from}")?;
        }
        write!(f, " and {later_segments} later segments were renamed to .quarantined")
    }
}
