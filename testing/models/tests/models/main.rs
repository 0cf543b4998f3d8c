//! Checks that each model holds for the correct design and finds the bugs in the faulty ones.

mod consensus;
mod election;
mod replication;
mod restart;
mod tier;
mod transaction;
