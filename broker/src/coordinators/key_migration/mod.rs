//! Drives the migration of groups and transactional ids from the partitions where Milena 0.1.0 kept
//! them. The rules are in [`milena_coordinators::key_migration`].

mod copy;
mod follow_up;
mod partition_reader;

pub(super) use copy::{KeyMigration, PartitionMigration};
pub(super) use follow_up::spawn_follow_up;
