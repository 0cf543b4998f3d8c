//! A file system for one data directory, which can fill up, freeze, fail and lose its page cache.
//!
//! The mounts are in this process's namespace, and a loop device detaches at its last close. So
//! however the process ends, only the images remain, beside the data directories.

mod device;
mod keeper;
mod mounted;
pub mod space;
mod spec;

pub use mounted::{FrozenVolume, Volume, empty_directory};
pub use spec::{DeviceKind, FileSystem, VolumeSpec};
