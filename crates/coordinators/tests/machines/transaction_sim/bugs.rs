//! Planted bugs, which show that the checkers work.
//!
//! Each overrides one rule, or makes the leaders of partitions do one thing wrong. The released
//! code contains none of them.

use milena_coordinators::transaction::{MarkerAttempt, TransactionRules};
use milena_protocol::ids::ProducerEpoch;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PartitionBug {
    #[default]
    None,
    /// They report a marker as written before any follower has it.
    UnreplicatedMarkers,
    /// They accept a duplicate of a marker as a new one, which ends the next transaction.
    MarkerTwice,
    /// They do not verify a transaction with the coordinator before a producer writes in it
    /// (KIP-890).
    UnverifiedTransactions,
}

/// Fencing a producer does not increase its epoch.
#[derive(Debug)]
pub enum FenceKeepsEpoch {}

impl TransactionRules for FenceKeepsEpoch {
    fn fenced(epoch: ProducerEpoch) -> ProducerEpoch {
        epoch
    }
}

/// The end of a transaction with version 2 does not increase the epoch.
#[derive(Debug)]
pub enum EndKeepsEpoch {}

impl TransactionRules for EndKeepsEpoch {
    fn ended(epoch: ProducerEpoch) -> ProducerEpoch {
        epoch
    }
}

/// The holder of the previous epoch gets the epoch of another producer.
#[derive(Debug)]
pub enum AnyProducerRetries {}

impl TransactionRules for AnyProducerRetries {
    fn may_retry(_: bool) -> bool {
        true
    }
}

/// A report counts for any markers in progress.
#[derive(Debug)]
pub enum AnyReport {}

impl TransactionRules for AnyReport {
    fn is_report_of(_: MarkerAttempt, _: MarkerAttempt) -> bool {
        true
    }
}

/// A transaction completes while one partition still lacks its marker.
#[derive(Debug)]
pub enum AlmostComplete {}

impl TransactionRules for AlmostComplete {
    fn is_complete(without_marker: usize) -> bool {
        without_marker <= 1
    }
}

/// A new coordinator does not complete the decisions of its predecessor.
#[derive(Debug)]
pub enum NeverResumes {}

impl TransactionRules for NeverResumes {
    fn resumes() -> bool {
        false
    }
}
