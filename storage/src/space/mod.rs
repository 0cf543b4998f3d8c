//! The free space of a data directory: whether it is running out, and who may use what is left.
//!
//! | module | what |
//! |---|---|
//! | `state` | fine, low or full, and the time until full |
//! | `reserve` | the free space that each purpose must leave to the others |
//! | `reserve_files` | space that other programs cannot take |
//! | `runway` | each log's share of the space that is allocated ahead |
//! | `segment_limit` | the segment size at which retention can free space |
//! | `monitor` | the owner of all that, which measures the disk |

mod monitor;
mod reserve;
mod reserve_files;
mod runway;
mod segment_limit;
mod state;

pub use monitor::MetadataReserve;
pub(crate) use monitor::SpaceMonitor;
pub(crate) use reserve::Purpose;
pub(crate) use reserve_files::ReserveFile;
pub use reserve_files::omit_reserve_files;
pub(crate) use runway::RunwayClaim;
pub use state::{DirectorySpace, Shortage, SpaceState};
