//! What a coordinator reports of a transaction that is open in a partition.

use milena_cluster::coordinator::ProducerIdentity;
use milena_coordinators::transaction::TransactionFate::{Committed, Open, Uncommitted, Unknown};
use milena_coordinators::transaction::{
    OpenTransaction, TransactionFate, TransactionRequest, TransactionResponse,
};

use crate::transaction::node::{TransactionFixture, end, partition, producer};

fn fate(node: &mut TransactionFixture, producer: ProducerIdentity, index: i32) -> TransactionFate {
    let open = OpenTransaction { producer, partition: partition("t", index) };
    let ticket = node.request(TransactionRequest::Resolve(vec![open]));
    let TransactionResponse::Resolved(fates) = &node.responses[&ticket] else { panic!() };
    fates[0]
}

/// Runs a transaction of version 2, and returns the producer of the next one.
fn run(node: &mut TransactionFixture, holder: ProducerIdentity, commits: bool) -> ProducerIdentity {
    node.open(holder, 0);
    let next = node.immediate_response(5, end(holder, commits)).unwrap();
    node.write_markers();
    next
}

#[test]
fn a_transaction_is_open_in_its_partitions_until_its_markers_are_written() {
    let (mut node, holder) = TransactionFixture::opened();
    assert_eq!([0, 1].map(|index| fate(&mut node, holder, index)), [Open, Uncommitted]);
    assert_eq!(fate(&mut node, producer(holder.id.0 + 1, 0), 0), Unknown);
    node.immediate_response(5, end(holder, true)).unwrap();
    assert_eq!(fate(&mut node, holder, 0), Open);
    node.write_markers();
    assert_eq!(fate(&mut node, holder, 0), Committed);
}

#[test]
fn commits_are_known_after_later_transactions_and_a_restart() {
    let (mut node, first) = TransactionFixture::initialized();
    let mut holders = vec![first];
    for commits in [true, true, false, true] {
        holders.push(run(&mut node, holders[holders.len() - 1], commits));
    }
    node.open(holders[4], 0);
    node.restart();
    let fates: Vec<_> = holders.iter().map(|holder| fate(&mut node, *holder, 0)).collect();
    assert_eq!(fates, [Committed, Committed, Uncommitted, Committed, Open]);
}

/// The open transaction may be a later one with the same epoch, which an earlier release forgot.
#[test]
fn a_commit_of_version_1_proves_nothing() {
    let (mut node, holder) = TransactionFixture::initialized();
    node.decide_with_version_1(holder, true);
    node.write_markers();
    assert_eq!(fate(&mut node, holder, 0), Uncommitted);
}

#[test]
fn an_outcome_that_compaction_has_removed_is_unknown() {
    let (mut node, first) = TransactionFixture::initialized();
    let second = run(&mut node, first, true);
    run(&mut node, second, true);
    node.log.drain(..node.log.len() - 1);
    node.restart();
    assert_eq!([first, second].map(|holder| fate(&mut node, holder, 0)), [Unknown, Committed]);
}

#[test]
fn the_history_is_bounded_and_says_where_it_begins() {
    let (mut node, first) = TransactionFixture::initialized();
    let mut holder = first;
    for number in 0..200 {
        holder = run(&mut node, holder, number % 2 == 0);
    }
    assert_eq!(fate(&mut node, first, 0), Unknown);
    assert_eq!(fate(&mut node, producer(first.id.0, holder.epoch.0 - 2), 0), Committed);
}
