//! The marker file that distinguishes a log from its copy in another directory while both exist.
//!
//! | name | meaning for the directory that contains it |
//! |---|---|
//! | `moving-from` | it is a copy of the log in the directory with this id, complete up to an offset |
//! | `moved-from` | it is the log, and replaced the one in the directory with this id |
//!
//! Both have the lines `version: 0`, `directory_id:` and `whole_until:`. The first is renamed to
//! the second when the copy becomes the log, so that there is one log at every instant.

use std::io;
use std::path::Path;

use milena_protocol::ids::{Offset, Uuid};

use crate::disk::Disk;
use crate::state_files::{MOVED_FROM, MOVING_FROM, StateFile};

/// The role of a log's directory in a move. The other directory is [`Uuid::ZERO`] if the mark is
/// damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MoveMark {
    /// It is a copy of the log in another directory.
    CopyOf(Uuid),
    /// It is the log; the one in another directory is outdated.
    SuccessorOf(Uuid),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CopyMark {
    /// The directory that has the log.
    pub(crate) source: Uuid,
    /// The offset below which all segments are completely copied.
    pub(crate) whole_until: Offset,
}

impl CopyMark {
    /// Reads the mark. Without a valid one, the copy starts again.
    pub(crate) fn read(disk: &dyn Disk, log: &Path) -> Option<Self> {
        MOVING_FROM.read(disk, log, parse).ok()?
    }

    /// Writes the mark and syncs the directory.
    pub(crate) fn write(self, disk: &dyn Disk, log: &Path) -> io::Result<()> {
        let Self { source, whole_until } = self;
        let text = format!("version: 0\ndirectory_id: {source}\nwhole_until: {whole_until}\n");
        MOVING_FROM.replace(disk, log, &text)
    }
}

fn parse(text: &str) -> Option<CopyMark> {
    let field = |name: &str| text.lines().find_map(|line| Some(line.strip_prefix(name)?.trim()));
    Some(CopyMark {
        source: Uuid::parse(field("directory_id:")?)?,
        whole_until: Offset(field("whole_until:")?.parse().ok()?),
    })
}

/// Reads the move mark of a log's directory, or returns `None` if it has not moved.
pub(crate) fn read_mark(disk: &dyn Disk, log: &Path) -> Option<MoveMark> {
    // The name of a damaged mark still gives the directory's role.
    let source = |file: StateFile| match file.read(disk, log, parse) {
        Ok(mark) => mark.map(|mark| mark.source),
        Err(_) => file.path(log).exists().then_some(Uuid::ZERO),
    };
    source(MOVING_FROM)
        .map(MoveMark::CopyOf)
        .or_else(|| source(MOVED_FROM).map(MoveMark::SuccessorOf))
}

/// Promotes a copy to the log. This single step decides which of the two directories has it.
pub(crate) fn make_successor(disk: &dyn Disk, log: &Path) -> io::Result<()> {
    disk.rename(&MOVING_FROM.path(log), &MOVED_FROM.path(log))
}

/// Removes the move marks, once the other log is gone.
pub(crate) fn remove_marks(disk: &dyn Disk, log: &Path) -> io::Result<()> {
    [MOVING_FROM, MOVED_FROM]
        .into_iter()
        .try_for_each(|file| disk.remove_if_present(&file.path(log)))
}
