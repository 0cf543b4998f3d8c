//! Damage to the files of stopped nodes.

mod faults;
mod files;

pub use faults::{declare, end_one, kill_all, stop_all};
