//! The evidence of lost records in a log's own files. `recovery/verdict` draws the conclusions.
//!
//! | file in the log's directory | content |
//! |---|---|
//! | `reached-offset` | an end offset that the log has reached, in decimal; followed by `+` if it was being written to. The second line repeats the topic id |
//! | `incomplete` | the log may lack records; the end offset that it had, if that is known, or `tail` |
//! | `lost-unsynced` | the offsets that a power cut has taken, if none of them was synced |
//! | `reserved-offsets` | the end of the offsets that the log's leader has lost |
//! | `lost-records` | one line for each loss of records, until an operator deletes the file |

use std::fmt;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use milena_protocol::ids::{Offset, Uuid};
use milena_protocol::record::batch::LOG_OVERHEAD_BYTES;

use crate::disk::state_file::{self, DamagedFile};
use crate::disk::{DirectoryEntry, Disk, OpenMode};
use crate::health::is_exhaustion;
use crate::state_files::{INCOMPLETE, LOST_RECORDS, REACHED_OFFSET, RESERVED_OFFSETS};

/// The content of `incomplete` for [`IncompleteLog::is_tail_lost`].
const LOST_TAIL: &str = "tail\n";

/// Zero bytes that count as space that was never written. Only the batch at offset 0 begins with
/// as many.
const UNWRITTEN_BYTES: usize = 8;

/// A log that may lack records that it had before it was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IncompleteLog {
    /// A lower bound of its former end offset. `None` if a loss is possible but not proven.
    pub expected_end: Option<Offset>,
    /// The first offset of a segment that is missing or empty, before the log's end.
    pub gap: Option<Offset>,
    /// Whether the index of a missing first segment is left, which retention would have removed.
    pub is_start_lost: bool,
    /// Whether a write buffer or sync journal that may have had its newest records is damaged, or
    /// the files that held its former end offset.
    pub is_tail_lost: bool,
}

impl IncompleteLog {
    /// Reads the mark of the log in `directory`. A damaged one stands for a loss of unknown size.
    /// Fails without a free descriptor.
    pub(crate) fn read(disk: &dyn Disk, directory: &Path) -> io::Result<Option<Self>> {
        let lost_tail = Self { is_tail_lost: true, ..Self::default() };
        let parse = |text: &str| match text {
            "" => Some(Self::default()),
            LOST_TAIL => Some(lost_tail),
            _ => {
                let expected_end = Some(Offset(text.strip_suffix('\n')?.parse().ok()?));
                Some(Self { expected_end, ..Self::default() })
            }
        };
        match INCOMPLETE.read(disk, directory, parse) {
            Err(file) if is_exhaustion(&file.cause) => Err(file.cause),
            read => Ok(read.unwrap_or(Some(lost_tail))),
        }
    }

    /// Writes the mark, durably if it has an offset. Without one it needs no checksum, and replaces
    /// no checkpoint. An empty disk has such a mark for every log.
    pub(crate) fn write(self, disk: &dyn Disk, directory: &Path) -> io::Result<()> {
        let tail = if self.is_tail_lost { LOST_TAIL } else { "" };
        let Some(end) = self.expected_end else {
            return write_mark_in_place(disk, directory, tail).map(drop);
        };
        // The file holds only one of the two, and a lost tail implies more.
        let text = if self.is_tail_lost { tail.to_owned() } else { format!("{end}\n") };
        INCOMPLETE.replace(disk, directory, &text)
    }

    /// Marks a closed log as having lost its tail. Returns the file if it is not synced yet.
    pub(crate) fn mark_lost_tail(disk: &dyn Disk, directory: &Path) -> io::Result<Option<File>> {
        match Self::read(disk, directory)?.filter(|it| it.expected_end.is_some()) {
            Some(mark) => Self { is_tail_lost: true, ..mark }.write(disk, directory).map(|()| None),
            None => write_mark_in_place(disk, directory, LOST_TAIL).map(Some),
        }
    }

    /// Removes the mark, if there is one.
    pub(crate) fn remove(disk: &dyn Disk, directory: &Path) -> io::Result<()> {
        let path = INCOMPLETE.path(directory);
        state_file::remove_trailer(disk, &path)?;
        disk.remove_if_present(&path)
    }
}

fn write_mark_in_place(disk: &dyn Disk, directory: &Path, text: &str) -> io::Result<File> {
    let path = INCOMPLETE.path(directory);
    state_file::remove_trailer(disk, &path)?;
    let file = disk.open(&path, OpenMode::Replace)?;
    if !text.is_empty() {
        disk.write_at(&file, text.as_bytes(), 0)?;
    }
    Ok(file)
}

impl fmt::Display for IncompleteLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.expected_end, self.gap) {
            (Some(end), _) => write!(f, "it had reached offset {end}"),
            (None, Some(gap)) => write!(f, "the segment at offset {gap} is missing or empty"),
            (None, None) if self.is_tail_lost => {
                f.write_str("its disk, write buffer, sync journal or record of its end is lost")
            }
            (None, None) => f.write_str("its files or checkpoints are missing or truncated"),
        }
    }
}

/// How the last segment's file ended when the log was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum FileEnding {
    /// With its last batch.
    #[default]
    Exact,
    /// In allocated space, or in a batch that was being written into it.
    Unwritten,
    /// In bytes that are not a valid batch, or there was no segment at all.
    Broken,
}

impl FileEnding {
    /// Examines a file of `size` bytes whose valid batches end at byte `end`.
    pub(crate) fn of(path: &Path, end: u64, size: u64) -> io::Result<Self> {
        if end == size {
            return Ok(Self::Exact);
        }
        let file = File::open(path)?;
        let is_unwritten = |position: u64| -> io::Result<bool> {
            let mut bytes = [1; UNWRITTEN_BYTES];
            if position + UNWRITTEN_BYTES as u64 <= size {
                file.read_exact_at(&mut bytes, position)?;
            }
            Ok(bytes == [0; UNWRITTEN_BYTES])
        };
        let mut head = [0; LOG_OVERHEAD_BYTES];
        if size - end < LOG_OVERHEAD_BYTES as u64 {
            return Ok(if is_unwritten(end)? { Self::Unwritten } else { Self::Broken });
        }
        file.read_exact_at(&mut head, end)?;
        let [.., a, b, c, d] = head;
        let length = u64::from(u32::from_be_bytes([a, b, c, d]));
        // After a kill, the end of a partly copied batch is still zero-filled.
        let batch_end = end + LOG_OVERHEAD_BYTES as u64 + length;
        let is_torn = length == 0 || is_unwritten(batch_end - UNWRITTEN_BYTES as u64)?;
        Ok(if is_torn { Self::Unwritten } else { Self::Broken })
    }
}

/// Recovery's observations about a log's files.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RecoveryEvidence {
    pub(crate) ending: FileEnding,
    /// Whether recovery has trimmed the space after the last batch.
    pub(crate) is_trimmed: bool,
    /// The first offset that is missing between the scanned segments.
    pub(crate) gap: Option<Offset>,
    pub(crate) has_reached_offset: bool,
    /// Whether there are segments that retention has removed and that are not unlinked yet.
    pub(crate) has_deleted_segments: bool,
    pub(crate) is_marked_incomplete: bool,
    pub(crate) has_loss_report: bool,
    pub(crate) has_reserved_offsets: bool,
    /// Whether the directory or one of its files is a symbolic link, and so may be on another file
    /// system than the data directory.
    pub(crate) is_linked: bool,
}

impl RecoveryEvidence {
    pub(crate) fn note_entry(&mut self, entry: &DirectoryEntry) {
        self.is_linked |= entry.is_link;
        let name = entry.name.as_str();
        self.has_reached_offset |= name == REACHED_OFFSET.name;
        self.is_marked_incomplete |= name == INCOMPLETE.name;
        self.has_loss_report |= name == LOST_RECORDS.name;
        self.has_reserved_offsets |= name == RESERVED_OFFSETS.name;
        self.has_deleted_segments |= name.ends_with(".log.deleted");
    }

    /// Notes that records are missing from `offset` on, before the log's end.
    pub(crate) fn note_gap(&mut self, offset: Offset) {
        self.gap = Some(self.gap.map_or(offset, |known| known.min(offset)));
    }
}

/// The content of `reached-offset`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ReachedOffset {
    /// The log's file was trimmed to end here.
    Exactly(Offset),
    /// The log was being written to, so a file that ends here was truncated externally.
    AtLeast(Offset),
}

impl ReachedOffset {
    /// Reads the file of the log in `directory`, with the topic id if it has one.
    pub(crate) fn read(
        disk: &dyn Disk,
        directory: &Path,
    ) -> Result<Option<(Self, Option<Uuid>)>, DamagedFile> {
        let path = REACHED_OFFSET.path(directory);
        // It is written in place and not synced, so a crash may leave it empty.
        if path.metadata().is_ok_and(|file| file.len() == 0) {
            return Ok(None);
        }
        REACHED_OFFSET.frame.read(disk, &path, |text| {
            let (line, rest) = text.split_once('\n')?;
            let reached = match line.strip_suffix('+') {
                Some(number) => Self::AtLeast(Offset(number.parse().ok()?)),
                None => Self::Exactly(Offset(line.parse().ok()?)),
            };
            let topic_id = Uuid::parse(rest.trim_end());
            (topic_id.is_some() || rest.is_empty()).then_some((reached, topic_id))
        })
    }

    /// Writes the file of the log in `directory`, in place.
    pub(crate) fn write(
        self,
        disk: &dyn Disk,
        directory: &Path,
        topic_id: Uuid,
    ) -> io::Result<File> {
        let path = REACHED_OFFSET.path(directory);
        let text = REACHED_OFFSET.frame.encode(&format!("{self}\n{topic_id}\n"));
        // A log's first append waits for this, and freeing the file's block would take longest.
        let is_covered = |it: std::fs::Metadata| it.len() <= text.len() as u64;
        let mode = match std::fs::metadata(&path).is_ok_and(is_covered) {
            true => OpenMode::Write,
            false => OpenMode::Replace,
        };
        let file = disk.open(&path, mode)?;
        disk.write_at(&file, text.as_bytes(), 0).map(|()| file)
    }

    /// The topic id in the file of the log in `directory`.
    pub(crate) fn topic_id(disk: &dyn Disk, directory: &Path) -> Option<Uuid> {
        Self::read(disk, directory).ok()??.1
    }

    pub(crate) fn offset(self) -> Offset {
        let (Self::Exactly(offset) | Self::AtLeast(offset)) = self;
        offset
    }
}

impl fmt::Display for ReachedOffset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exactly(offset) => write!(f, "{offset}"),
            Self::AtLeast(offset) => write!(f, "{offset}+"),
        }
    }
}
