//! The background work on logs: retention, compaction, scrubbing, repair, and moves between disks.

pub mod directory_moves;
pub mod log_cleaner;
pub mod log_directories;
pub mod log_repair;
pub mod retention;
pub mod scrubber;
