//! The write buffer: a mapped file that takes the appends of busy logs instead of the page cache.
//!
//! Most of the cost of a write through the page cache is that of new pages. The buffer reuses its
//! pages, and threads move them to the segments with direct writes. Its file is in the kernel's
//! memory too, so an append survives the process as before. See
//! `docs/decisions/0014-write-buffer-and-sync-journal.md`.
//!
//! | module | what |
//! |---|---|
//! | `files` | the two files, and what a later process reads from them |
//! | `chunk` | one window of one segment |
//! | `span` | the chunks that share a mapping |
//! | `free_slots` | which slots a span gets |
//! | `pool` | all spans of a data directory, and the threads that write them |
//! | `pacing` | how long producers wait while the disk is behind |
//! | `read_activity` | whether a log's written chunks are kept |
//! | `reader_positions` | whether its readers need the page cache instead |

mod chunk;
pub(crate) mod files;
mod free_slots;
mod pacing;
mod pool;
mod read_activity;
mod reader_positions;
mod span;

pub(crate) use chunk::BufferedSegment;
pub(crate) use pool::WriteBuffer;
pub(crate) use read_activity::ReadActivity;
pub(crate) use reader_positions::LogSample;
pub use reader_positions::ReaderId;
pub(crate) use span::Span;
