//! Replaces damaged ranges of sealed segments with intact batches.
//!
//! | module | what |
//! |---|---|
//! | `error` | why a repair does not go on |
//! | `fill` | batches that are made here: restored headers, and placeholders for lost records |
//! | `rewrite` | the files of one repaired segment, and how they are swapped in |
//! | `rules` | the rules on which its safety rests |
//! | `session` | which batches of another replica are accepted |

mod error;
mod fill;
mod rewrite;
mod rules;
mod session;

pub use error::RepairError;
pub use rules::{RepairRules, SafeRepairRules};
pub use session::LogRepair;
