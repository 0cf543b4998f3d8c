//! Replaces damaged ranges of sealed segments with intact batches.
//!
//! | module | what |
//! |---|---|
//! | `error` | why a repair does not go on |
//! | `fill` | batches that are made here: restored headers, and placeholders for lost records |
//! | `flipped_bit` | correcting one bit by its checksum |
//! | `gaps` | whether a log was compacted before this replica copied it |
//! | `indexed_offsets` | finding a moved batch in a segment without gap witnesses |
//! | `lost_markers` | the transaction markers among records that are given up |
//! | `lost_offsets` | covering the offsets of a lost end, so that they are not reused |
//! | `merge` | rebuilding a compacted log from several replicas that may all be damaged |
//! | `offset_comparison` | confirming the offsets of adopted batches with the other replicas |
//! | `outcomes` | what has become of the transactions whose markers may be lost |
//! | `rewrite` | the files of one repaired segment, and how they are swapped in |
//! | `rules` | the rules on which its safety rests |
//! | `scrub`, `offline_check` | finding damage in an open log, and in a closed one |
//! | `session` | which batches of another replica are accepted |

mod error;
pub(crate) mod fill;
pub(crate) mod flipped_bit;
mod gaps;
mod indexed_offsets;
mod lost_markers;
mod lost_offsets;
mod merge;
pub(crate) mod offline_check;
pub(crate) mod offset_comparison;
mod outcomes;
mod rewrite;
mod rules;
pub(crate) mod scrub;
mod session;

pub use error::RepairError;
pub use lost_markers::SkipPlan;
pub use merge::LogMerge;
pub use rules::{RepairRules, SafeRepairRules};
pub use session::LogRepair;
