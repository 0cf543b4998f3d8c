//! The write buffer: a mapped file that takes the appends of busy logs instead of the page cache.
//!
//! Most of the cost of a write through the page cache is that of new pages. The buffer reuses its
//! pages, and a thread moves them to the segments with direct writes. Its file is in the kernel's
//! memory too, so an append survives the process as before. See
//! `docs/decisions/0014-write-buffer-and-sync-journal.md`.
//!
//! | module | what |
//! |---|---|
//! | `files` | the two files, and what a later process reads from them |
//! | `chunk` | one window of one segment |
//! | `pool` | all chunks of a data directory, and the thread that writes them |
//! | `pacing` | how long producers wait while the disk is behind |
//! | `read_activity` | whether a log's written chunks are kept |

mod chunk;
pub(crate) mod files;
mod pacing;
mod pool;
mod read_activity;

pub(crate) use chunk::{BufferedSegment, Chunk};
pub(crate) use pool::WriteBuffer;
pub(crate) use read_activity::ReadActivity;
