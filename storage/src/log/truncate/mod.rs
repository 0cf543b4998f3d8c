//! Removing the end of a log, or all of it.
//!
//! A published byte never changes, so a segment's file is truncated only when no reader has a view
//! of it. New readers get the shorter segment first, and existing readers get a brief grace period.
//! If they keep their views, the retained part is written to a new file with the old name, and they
//! keep the old file. The space for that is checked before anything changes. The log can be opened
//! after every step: first the checkpoints drop offsets past the truncation point, then the indexes
//! do, then later segments are removed, last one first, and then the segment is truncated or
//! replaced. From there on the truncation cannot be undone, and a failure takes the directory
//! offline.

mod files;
mod point;
mod steps;
mod waiting;

pub(super) use point::find_truncation_point;
pub(super) use steps::{LogSeed, Truncation};
