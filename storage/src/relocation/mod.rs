//! Moving a log to another directory of the same node, while it is written to and read.
//!
//! | step | in the new directory | in the old one | after a crash here |
//! |---|---|---|---|
//! | copy | `<topic>-<n>.<hex>-future` with `moving-from`: closed segments as files, then the tail as records | the log | the copy goes on from its last whole segment |
//! | settle | the copy has the log's name, and `moving-from` | the log | as before |
//! | take over | `moving-from` becomes `moved-from`: the log | outdated | the old one is deleted |
//! | finish | `moved-from` is removed | deleted | |
//!
//! Only the last records are copied under the partition's lock. Readers and handles follow the log
//! through its `place`. Retention, compaction and truncation continue meanwhile; after each segment
//! the copy checks that it still matches the log.

mod error;
mod locate;
mod relocate;
mod segments;
mod side_files;
mod tail;
mod take_over;

pub use error::MoveError;
pub use locate::{LogLocation, locate_log};
pub use relocate::LogRelocation;
