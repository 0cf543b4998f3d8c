//! The memory of transactional ids, and the requests that are rejected when there is no more.

use milena_cluster::client_state::ClientState::Transactions;
use milena_cluster::coordinator::CoordinatorMachine as _;
use milena_protocol::error_code::ErrorCode;

use crate::gate::Gate;
use crate::transaction::node::{TransactionFixture, add, end, init};

#[test]
fn a_new_id_is_rejected_at_the_limit() {
    let mut node = TransactionFixture::new();
    node.gate = Gate::Full(Transactions);
    assert_eq!(node.immediate_response(5, init(None)), Err(ErrorCode::THROTTLING_QUOTA_EXCEEDED));
    assert!(node.log.is_empty());
}

#[test]
fn a_known_id_goes_on_and_its_transaction_always_ends() {
    let (mut node, _) = TransactionFixture::initialized();
    let idle_bytes = node.machine.held_bytes(Transactions);
    node.gate = Gate::Full(Transactions);
    let holder = node.immediate_response(5, init(None)).unwrap();
    node.open(holder, 0);
    assert!(node.machine.held_bytes(Transactions) > idle_bytes);
    node.gate = Gate::Exhausted(Transactions);
    node.open(holder, 0);
    let more = node.immediate_response(5, add(holder, &[1]));
    assert_eq!(more, Err(ErrorCode::CONCURRENT_TRANSACTIONS));
    assert!(node.immediate_response(5, end(holder, false)).is_ok());
    node.write_markers();
    assert_eq!(node.machine.held_bytes(Transactions), idle_bytes);
}
