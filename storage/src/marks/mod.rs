//! The marks of a directory's logs: recorded evidence of where each log ended.
//!
//! | file | a log's mark is stored | it holds |
//! |---|---|---|
//! | `milena-written-marks` | after every append and change of the high watermark | until the page cache is lost |
//! | `milena-durable-marks` | after every sync | always |
//!
//! A mark is stored after the bytes that it covers, and lowered before they are removed. So it may
//! be too low, but never too high, and a log that lacks anything below it is damaged. A mark says
//! nothing about how the bytes were written, so it is independent of the write buffer and the sync
//! journal.
//!
//! | module | what |
//! |---|---|
//! | `mark` | one mark and its bytes |
//! | `leader_acks` | the mark of a leader that has accepted `acks=1` |
//! | `table` | one of the two files |
//! | `store` | both files, and the slot of each log in them |

mod leader_acks;
mod mark;
mod store;
mod table;

pub(crate) use leader_acks::LeaderAcks;
pub(crate) use mark::{LogMark, StoredMarks};
pub(crate) use store::{MarkSlot, MarkStore, PageCache};
