//! Regular expressions that clients send.

use milena_harness::group_client::first_heartbeat;
use milena_harness::process::broker::{CLIENT_METRICS, alter, until};
use milena_protocol::api::consumer_group_heartbeat::*;
use milena_protocol::api::list_transactions::ListTransactionsRequest;
use milena_protocol::error_code::ErrorCode;

use super::capped::CappedNode;

/// Returns a 9 kB expression that takes the `regex` crate seconds to case-fold.
fn wide_classes() -> String {
    format!("(?i)t|{}", r"\p{Any}".repeat(1300))
}

fn join(member: &str, expression: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: None,
        subscribed_topic_regex: Some(expression.into()),
        ..first_heartbeat("g", member, &[])
    }
}

/// An expression with very many states, and topics that lead it through them.
const MANY_STATES: &str = "([01]*1[01]{50}){200}";

fn create_binary_topics(node: &mut CappedNode) {
    for seed in 0..300_u128 {
        let bits = |power| format!("{:0124b}", (2 * seed + 3).wrapping_pow(power) >> 4);
        node.create(&(bits(101) + &bits(103)), 1);
    }
}

#[test]
fn a_subscription_of_wide_classes_is_cheap_and_matches() {
    let mut node = CappedNode::with_coordinators();
    let response = node.request_cheaply(&join("m", &wide_classes()), 1);
    assert_eq!(response.error_code, ErrorCode::NONE);
    assert_eq!(response.assignment.unwrap().topic_partitions.len(), 1);
}

#[test]
fn a_subscription_fails_once_it_is_too_complex_for_the_topics() {
    let mut node = CappedNode::with_coordinators();
    let joined = node.ask(&join("m", MANY_STATES), 1);
    assert_eq!(joined.error_code, ErrorCode::NONE);
    create_binary_topics(&mut node);
    let mut heartbeat = ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        member_epoch: joined.member_epoch,
        ..Default::default()
    };
    until("the member is notified", || {
        let response = node.request_cheaply(&heartbeat, 1);
        heartbeat.member_epoch = response.member_epoch;
        !response.error_code.is_none()
    });
    for group in ["g", "another"] {
        let request =
            ConsumerGroupHeartbeatRequest { group_id: group.into(), ..join("m", MANY_STATES) };
        let response = node.request_cheaply(&request, 1);
        assert_eq!(response.error_code, ErrorCode::INVALID_REGULAR_EXPRESSION);
        assert!(response.error_message.unwrap().contains("too complex"));
    }
    assert_eq!(node.ask(&join("m", "t"), 1).error_code, ErrorCode::NONE);
}

#[test]
fn a_group_has_a_limited_number_of_expressions() {
    let mut node = CappedNode::with_coordinators();
    let mut code = |member: usize, topic: usize| {
        node.ask(&join(&member.to_string(), &format!("t{topic}")), 1).error_code
    };
    assert!((0..32).all(|index| code(index, index).is_none()));
    assert_eq!(code(32, 32), ErrorCode::INVALID_REGULAR_EXPRESSION);
    assert_eq!(code(32, 0), ErrorCode::NONE, "another member has this expression");
    assert_eq!(code(1, 32), ErrorCode::NONE, "it replaces the member's own");
}

#[test]
fn a_complex_pattern_for_transactional_ids_is_rejected() {
    let transactional_id_pattern = Some(wide_classes().into());
    let request = ListTransactionsRequest { transactional_id_pattern, ..Default::default() };
    let response = CappedNode::with_coordinators().request_cheaply(&request, 2);
    assert_eq!(response.error_code, ErrorCode::INVALID_REGULAR_EXPRESSION);
}

#[test]
fn a_complex_pattern_for_clients_is_rejected() {
    let pattern = format!("client_id={}", wide_classes());
    let code = CappedNode::start(&[])
        .cheaply(|node| alter(&mut node.connection, CLIENT_METRICS, "all", &[("match", &pattern)]));
    assert_eq!(code, ErrorCode::INVALID_CONFIG);
}
