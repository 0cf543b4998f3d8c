//! The sync journal: one write and one sync make the appends of many logs durable.
//!
//! A log whose sync is awaited copies its unsynced bytes here instead of syncing its segment.
//! The journal's blocks are written in advance, so a sync changes no metadata of the file system.
//! Segments are synced later, and the next process copies back what they lack. See
//! `docs/decisions/0014-write-buffer-and-sync-journal.md`.
//!
//! The periodic sync of many slow logs uses the same journal. While no sync is awaited, the file
//! has a cheaper form. See `docs/decisions/0023-slow-logs-share-the-sync-journal.md`.
//!
//! | module | what |
//! |---|---|
//! | `copies` | restores a group from two damaged copies |
//! | `demand` | which form the file has, if any |
//! | `file` | the file, and what a later process reads from it |
//! | `inherited` | checks the segments of a journal that a killed process has left |
//! | `old_sectors` | tells an interrupted write from a destroyed one |
//! | `progress` | a record outside the file of how far it was written |
//! | `segments` | the segments that a generation has bytes of |
//! | `writer` | writes groups of entries, and frees the file's space |

mod copies;
mod demand;
pub(crate) mod file;
mod inherited;
mod old_sectors;
pub(crate) mod progress;
mod segments;
mod writer;

pub(crate) use file::JournalUse;
pub(crate) use segments::JournaledSegment;
pub(crate) use writer::{JournalGroup, SyncJournal};
