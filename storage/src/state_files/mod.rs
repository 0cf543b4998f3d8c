//! Milena's own files with a fixed name, in a data directory or in a log's directory.
//!
//! Their owners, moves between directories, the tests of damage and the format page all use one
//! table. The files stay separate, because they witness each other's loss.

mod declaration;
mod removal;
mod table;

pub use declaration::{FileScope, OnMove, StateFile};
pub(crate) use removal::{remove_durably, remove_from_logs};
pub use table::*;
