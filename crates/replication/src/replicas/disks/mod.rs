//! The data directories of this broker: their logs, failures, free space and moves.

pub(crate) mod data_directories;
pub mod directory_moves;
pub(crate) mod directory_thread;
pub(crate) mod disk_failures;
pub(crate) mod full_disks;
pub(crate) mod opening_queue;
pub(crate) mod pending_changes;
pub(crate) mod removed_logs;
