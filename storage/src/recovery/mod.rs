//! Log recovery: determines what a log holds while reading as little as possible.
//!
//! Where reading starts:
//!
//! * After the tail mark, if the log can continue there, and either this kernel wrote it or the
//!   log's durable mark proves what precedes it.
//! * Otherwise at the start of the segment that holds the recovery point: everything before that
//!   was synced.
//!
//! From there on every batch must parse, follow the previous one and match its checksum. The log's
//! marks decide whether one that does not is damage, which stays in place to be repaired, or the
//! torn end of the log (`damage`). What follows the end is kept in files with the suffix
//! `.quarantined`. Indexes, epochs and producer state are rebuilt from the batches that are read.
//!
//! | step | modules |
//! |---|---|
//! | gather the evidence | `listing`, `files` and `misnamed` for the files; `gather`, `scan_start` and `scan` for the batches |
//! | decide | `verdict` for the log, without IO; `damage` for each batch |
//! | apply the verdict | `open` builds the log's state, and `assess` records a loss |

mod assess;
mod damage;
mod files;
mod gather;
mod headers;
mod indexes;
mod listing;
mod misnamed;
mod open;
mod rules;
mod scan;
mod scan_start;
mod target;
#[cfg(test)]
mod tests;
mod verdict;

pub(crate) use files::holds_records;
pub(crate) use open::recover;
pub use rules::{RecoveryRules, SafeRecoveryRules};
pub(crate) use target::RecoveryTarget;
