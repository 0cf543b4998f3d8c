//! Shared reads of a log by offset, timestamp or epoch, without the partition's lock.
//!
//! | module | what |
//! |---|---|
//! | `handle` | the reader, and what it reports without a search |
//! | `by_offset`, `slice` | reading batches, with or without blocking |
//! | `recent` | the short path for the newest batches |
//! | `segment_read`, `records` | the general path, and skipping empty batches |
//! | `by_time`, `by_epoch` | finding offsets |
//! | `aborted` | the aborted transactions of a read |

mod aborted;
mod by_epoch;
mod by_offset;
mod by_time;
mod handle;
mod recent;
pub(super) mod records;
mod segment_read;
mod slice;

pub use by_time::FoundOffset;
pub(super) use by_time::first_record;
pub use handle::{LogOffsets, LogReader};
pub use slice::{ReadLimit, ReadSlice};
