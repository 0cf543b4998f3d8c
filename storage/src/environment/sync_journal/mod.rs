//! The sync journal: one write and one sync make the appends of many logs durable.
//!
//! A log with `flush.messages=1` copies its unsynced bytes here instead of syncing its segment.
//! The journal's blocks are written in advance, so a sync changes no metadata of the file system.
//! Segments are still synced every second, and the next process copies back what they lack. See
//! `docs/decisions/0014-write-buffer-and-sync-journal.md`.
//!
//! | module | what |
//! |---|---|
//! | `copies` | restores a group from two damaged copies |
//! | `file` | the file, and what a later process reads from it |
//! | `old_sectors` | tells an interrupted write from a destroyed one |
//! | `progress` | a record outside the file of how far it was written |
//! | `writer` | writes groups of entries, and frees the file's space |

mod copies;
pub(crate) mod file;
mod old_sectors;
pub(crate) mod progress;
mod writer;

pub(crate) use writer::{JournalGroup, JournaledSegment, SyncJournal};
