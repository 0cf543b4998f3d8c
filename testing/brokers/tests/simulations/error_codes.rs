//! The check that clients get only error codes that they handle.

use milena_brokers::error_codes::{assert_handled, is_handled, validate_table};
use milena_protocol::api::create_topics::{
    CreateTopicsRequest, CreateTopicsResponse, CreateTopicsTopicResult,
};
use milena_protocol::error_code::ErrorCode;
use milena_runtime::request::simulated_responses::{install, observe};

#[test]
fn every_api_declares_the_codes_that_its_clients_handle() {
    assert_eq!(validate_table(), Ok(()));
    assert!(is_handled("InitProducerId", ErrorCode::COORDINATOR_LOAD_IN_PROGRESS));
    assert!(!is_handled("InitProducerId", ErrorCode::BROKER_NOT_AVAILABLE));
}

#[test]
#[should_panic(expected = "clients do not handle BROKER_NOT_AVAILABLE")]
fn an_unhandled_code_is_found_in_any_part_of_a_response() {
    let topics = [ErrorCode::TOPIC_ALREADY_EXISTS, ErrorCode::BROKER_NOT_AVAILABLE]
        .map(|error_code| CreateTopicsTopicResult { error_code, ..Default::default() });
    let response = CreateTopicsResponse { topics: topics.into(), ..Default::default() };
    install(assert_handled);
    observe::<CreateTopicsRequest>(&response, 7);
}
