//! Log compaction: retains the latest record of each key, at its original offset.
//!
//! | module | purpose |
//! |---|---|
//! | `plan` | whether and how far to compact a log, as a pure function |
//! | `budget` | memory and IO limits of a pass |
//! | `offsets` | the latest offset of each key |
//! | `offset_set` | the offsets of the records that are known to be superseded |
//! | `transactions` | the transaction outcome of the current batch |
//! | `expiry` | which tombstones and markers may be removed |
//! | `selection` | which records of a batch are retained |
//! | `filter` | what is retained of one batch |
//! | `walk` | reads and checks the batches of a segment within the budget |
//! | `output` | the files of a new segment |
//! | `pass` | one pass over a log: map the keys, write new segments, swap them in |
//! | `detached` | one pass over batches that are in no local log |
//! | `run` | the handle through which a log is compacted |

mod budget;
mod detached;
mod expiry;
mod filter;
mod offset_set;
mod offsets;
mod output;
mod pass;
mod plan;
mod run;
mod selection;
mod transactions;
mod walk;

pub use budget::{CompactionBudget, IoThrottle};
pub use detached::{DetachedCompaction, DetachedPass, FilteredBatches};
pub use pass::CompactionStats;
pub use plan::CompactionAssessment;
pub use run::CompactionHandle;
