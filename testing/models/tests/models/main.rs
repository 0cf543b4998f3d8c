//! Each model holds for the right design, and finds the bugs of the wrong ones.

mod consensus;
mod election;
mod replication;
mod transaction;
