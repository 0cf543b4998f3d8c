//! The decision logic of groups, transactions and share partitions. No IO, clock, entropy, hash
//! order or async.
//!
//! Each coordinator implements [`milena_cluster::coordinator::CoordinatorMachine`].

#![forbid(unsafe_code)]

pub mod group;
mod heap;
pub mod key_migration;
pub mod losses;
pub mod share;
pub mod transaction;
