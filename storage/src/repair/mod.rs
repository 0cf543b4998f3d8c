//! Replaces damaged ranges of sealed segments with intact batches.
//!
//! | module | what |
//! |---|---|
//! | `error` | why a repair does not go on |
//! | `fill` | batches that are made here: restored headers, and placeholders for lost records |
//! | `rewrite` | the files of one repaired segment, and how they are swapped in |
//! | `session` | which batches of another replica are accepted |

mod error;
mod fill;
mod rewrite;
mod session;

pub use error::RepairError;
pub use session::LogRepair;
