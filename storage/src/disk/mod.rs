//! The disk as storage sees it: a trait, the real disk and one that fails on purpose; mapped files,
//! small files and open descriptors.

pub(crate) mod aligned;
pub mod checkpoint;
pub(crate) mod descriptors;
mod fault;
pub(crate) mod file_window;
#[allow(unsafe_code, reason = "mapping files is unsafe; the module's head says why it holds")]
pub(crate) mod map;
mod mount_identity;
mod operations;
pub(crate) mod paths;
pub(crate) mod platform;
mod real;
pub(crate) mod small_file;
pub mod state_file;
mod test_host;
mod unsupported;
pub(crate) mod verified_writes;

pub use fault::{DiskCalls, DiskStall, FaultDisk, InjectedFault};
pub use mount_identity::MountIdentity;
pub(crate) use operations::BATCH_BYTES;
pub use operations::{DirectoryEntry, Disk, DiskInodes, DiskSpace, OpenMode};
pub(crate) use real::allocates_by_writing;
pub use real::{RealDisk, create_data_directory};
pub(crate) use unsupported::is_unsupported;
