//! The migration of groups and transactional ids from the partitions where Milena 0.1.0 kept them.
//!
//! A key moves from its *source* partition to its *target* partition. Each leader writes only its
//! own partition and reads the other:
//!
//! 1. Before the target serves, it appends what [`plan_copy`] returns, then [`completion_record`].
//!    From then on the source is never copied again.
//! 2. Offsets of transactions that are open in the source are copied as open transactions too. The
//!    target ends each when [`SourceOutcome`] has seen its marker in the source.
//! 3. When the target's [`CopyProgress`] is complete, the source appends [`plan_cleanup`].
//!
//! Every step can be repeated after a crash. See
//! `docs/decisions/0009-placement-of-groups-and-transactional-ids.md`.

mod entry;
mod plan;
mod progress;
mod view;

pub use entry::{LogEntry, MigrationRecord};
pub use plan::{StateKind, plan_cleanup, plan_copy};
pub use progress::{CopyProgress, SourceOutcome, completion_record, is_copy};
pub use view::MovedKeys;

#[cfg(test)]
mod tests;
