//! The state of one log, shared by its writer, its readers and the directory's threads.
//!
//! | type | locks | invariant |
//! |---|---|---|
//! | `TailLock` | `tail`, `resizing` | A change of the active file's length begins under `tail`. |
//! | `LogSegments` | `replacing`, `compacting` | The list is never empty, and only a roll changes it without `replacing`. |
//! | `Durability` | `sync`, `journaling`, `durable_bytes` | The recovery point is within the log, and falls only while nothing is synced. |
//! | `LogMarks` | `durable` | Only a truncation lowers the durable mark. |
//! | `SharedEpochs` | `history`, `file` | The published epoch is the latest one. |
//! | `SavedSnapshots`, `UnsavedBytes` | `saving` | No more bytes are saved than were appended. |
//!
//! * The writer (`Log`) holds `tail` while it appends, rolls or truncates.
//! * Readers take no lock that a writer holds while it works: they load the end offset, then the
//!   segment list, then a map's published length, each published after the data it covers.
//!   Those of the newest batches find the writer's map directly (`published`).
//! * Background threads take `tail` briefly, to capture what to save or to release the resources of
//!   an idle log.
//! * Work of several steps is a type that holds its locks: `Truncation`, `LogSync`, `StagedEntry`,
//!   `LogSave` and `StartChange`.
//!
//! Order of publication in an append: bytes in the map → published length → index entry → size of
//! the segment → written mark → log end offset. Order of locks: `replacing` → `sync` →
//! `journaling` → `saving` → `tail` → everything else; `log_start_lock` comes before `tail`, and
//! never together with the others. No thread waits for `compacting`.

mod durability;
mod epochs;
mod marks;
mod saves;
mod segments;
mod shared;
mod tail;

pub(crate) use durability::{InheritedSegment, SegmentSync};
pub(crate) use saves::{SavedSnapshots, URGENT_BYTES};
pub(crate) use segments::SegmentList;
pub(crate) use shared::{ExclusiveLocks, InitialLogState, LogState, PARTITION_METADATA};
pub(crate) use tail::{ActiveSegment, LogTail};
