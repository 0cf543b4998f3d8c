//! Records that a log lost when it was opened.

use std::fmt;
use std::path::PathBuf;

use milena_protocol::ids::Offset;
use milena_protocol::record::run::Batches;

/// The end of a log that could not be read, or does not continue the part before it.
///
/// Its bytes are kept beside the log, in files with the suffix `.quarantined`. Records in it may
/// have been acknowledged. Space that was never written does not count as damage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDamage {
    /// The segment that it begins in.
    pub path: PathBuf,
    /// The byte of that file where it begins.
    pub position: u64,
    /// The log ends here now.
    pub from: Offset,
    /// Where the last whole batch ended that was given up; `from` where none was whole.
    pub end: Offset,
    /// How many later segments were put aside.
    pub later_segments: usize,
    /// Whether records of it may have been acknowledged. False for a batch that was being written
    /// when the process was killed.
    pub may_be_missed: bool,
}

impl LogDamage {
    /// Notes the whole batches in bytes that are given up.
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
            write!(f, "what began at offset {from}")?;
        }
        write!(f, " and {later_segments} later segments are put aside as .quarantined")
    }
}
