//! The disk as storage sees it: a trait, the real disk, and one that fails on purpose.

mod fault;
mod operations;
pub(crate) mod paths;
mod real;
mod refusal;

pub use fault::{FaultDisk, InjectedFault};
pub use operations::{DirectoryEntry, Disk, DiskSpace, OpenMode};
pub use real::{RealDisk, create_data_directory};
pub(crate) use refusal::is_unsupported;
