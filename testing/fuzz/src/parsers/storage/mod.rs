//! The files of a log directory. An input replaces a part of one file in a copy of a small
//! directory, which is then opened, read and appended to.
//!
//! A directory has random ids, so these targets do not repeat exactly for the same seed.

mod checksums;
mod directories;
mod disk;
mod image;
mod targets;

pub use directories::open_directory;
pub use targets::{
    file_names, index_files, log_files, state_files, sync_journal, undelivered, write_buffer,
};
